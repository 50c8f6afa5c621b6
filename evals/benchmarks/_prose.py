"""Measures for answers in prose, which no rule can mark right or wrong. Neither is an accuracy.

similarity   the cosine between the sentence embeddings of the model's greedy answer and the reference
loss         the reference's cross-entropy under the model, in bits per byte, so that tokenizers do not matter; the
             mean over items, and lower is better
"""

import math
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

from evals.benchmarks._files import Rows
from evals.benchmarks._tasks import Task, written
from refinery.models import encoder
from refinery.spec.sections import EvaluateSpec
from refinery.text.words import FOREIGN

MEASURES = ("similarity", "loss")


def measure_prose(name: str, measure: str, items: Rows, settings: EvaluateSpec) -> Task:
    """Build the task of one of MEASURES. `items`: as for `written`."""
    if measure == "similarity":
        foreign = sum(FOREIGN.search(item["reference"]) is not None for item in items) > len(items) / 10
        named = [{**item, "encoder": encoder.MULTILINGUAL if foreign else encoder.DEFAULT} for item in items]
        return written(name, named, score_similarity, ("similarity",), settings)
    task = written(name, items, score_similarity, ("bits_per_byte",), settings)
    del task["generation_kwargs"]
    task["metric_list"][0]["higher_is_better"] = False
    return task | {"output_type": "loglikelihood", "process_results": score_loss}


def score_similarity(item: Mapping[str, Any], text: str) -> dict[str, float]:
    answer, reference = _open_encoder(item["encoder"]).encode([text, item["reference"]])
    return {"similarity": min(1.0, max(0.0, float(answer @ reference)))}


def score_loss(item: Mapping[str, Any], results: Sequence[tuple[float, bool]]) -> dict[str, float]:
    return {"bits_per_byte": -results[0][0] / math.log(2) / len(item["reference"].encode())}


@cache
def _open_encoder(name: str) -> encoder.Encoder:
    return encoder.Encoder(name, device="cpu")  # the evaluated model has the GPU
