"""lm-eval's result dictionaries as `Score` and `Sample` rows, so that its layout is known in one place.

The layout: `results[task]["acc,none"]` is keyed by metric and filter, `samples[task]` holds one row for each item and
filter, and each row has its metric values under the metrics' names.
"""

import math
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import numpy as np

from evals import stats
from evals.compare.items import clusters
from evals.harness.parts import STAGED
from evals.stats import Block
from refinery.records import Sample, Score
from refinery.store.store import Store

SCORING_VERSION = 1
"""Stored with each score, outside its fingerprint. Raise it when stored scores turn out to be wrong: they are then
still shown, but computed again by the next evaluation. Up to release 0.4.0 scores have none, and some are wrong: those
of Granite's adapters, gpt-oss and math500, and of adapters that were merged in 16 bits."""


def rows(
    found: Mapping[str, Any],
    checkpoint: str,
    benchmark: str,
    fingerprint: str,
    settings: Mapping[str, Any],
) -> tuple[list[Score], list[Sample]]:
    """Return a benchmark's scores for every metric, and their per-item samples.

    A multi-task benchmark (mmlu) is one list of items, with ids prefixed by task and `parts` in its settings. Only the
    primary metric's samples store prompt, target and response; the other metrics' samples cover the same items and hold
    just values. A metric that is not a mean over items (a perplexity, an F1) has lm-eval's value, a NaN interval and no
    samples.
    """
    collected: dict[str, list[tuple[str, Mapping[str, Any], Any]]] = {}
    parts = len(found["samples"]) > 1
    for task, samples in found["samples"].items():
        task_part = f"{task}/" if parts else ""
        for item, sample in zip(_item_ids(samples), samples, strict=True):
            own = task_part + _cluster(sample)
            if settings.get(STAGED):  # so that ids sort in the order of asking
                item = f"{sample['doc_id']:04}-{sample['doc_hash'][:24]}"
            for metric in sample["metrics"]:
                collected.setdefault(label(metric, sample["filter"]), []).append((own + item, sample, sample[metric]))
    scores, kept = [], []
    for metric, each in collected.items():
        labels = clusters(tuple(item for item, _, _ in each), parts)
        score, plain = _score(found, metric, [value for _, _, value in each], labels)
        known = {**settings, "chance": _chance(metric, each), "scoring": SCORING_VERSION}
        if parts:
            known["parts"] = True
        scores.append(
            Score(checkpoint, benchmark, metric, *score, len(each), fingerprint, _rises(found, metric), known)
        )
        primary = metric == settings["primary_metric"]
        for item, sample, value in each if plain else []:
            prompt = str(sample["arguments"][0][0])
            texts = (prompt, _target(sample), _response(sample)) if primary else ("", "", "")
            kept.append(Sample(checkpoint, benchmark, metric, item, float(value), *texts, fingerprint))
    return scores, kept


def label(metric: str, filtered_by: str) -> str:
    """The metric's name in the store: lm-eval's, with the filter where it has one."""
    return metric if filtered_by == "none" else f"{metric},{filtered_by}"


def standing(store: Store, checkpoint: str) -> list[Score]:
    """Return those of a checkpoint's scores that may be reused."""
    return [score for score in store.scores(checkpoint) if score.settings.get("scoring") == SCORING_VERSION]


def replace_scores(store: Store, scores: Sequence[Score], samples: Sequence[Sample]) -> None:
    """Store whole evaluations. An earlier one with the same fingerprint may have had more items."""
    sql = "DELETE FROM samples WHERE checkpoint = ? AND benchmark = ? AND fingerprint = ?"
    with store.together():
        for key in {(sample.checkpoint, sample.benchmark, sample.fingerprint) for sample in samples}:
            store.execute(sql, list(key))
        store.add_samples(samples)
        store.add_scores(scores)


def _item_ids(samples: Sequence[Mapping[str, Any]]) -> list[str]:
    """A hash that joins an item across checkpoints, with the item's number where hashes are equal."""
    times = Counter((sample["filter"], sample["doc_hash"]) for sample in samples)
    return [
        sample["doc_hash"][:24] + (f"-{sample['doc_id']}" if times[sample["filter"], sample["doc_hash"]] > 1 else "")
        for sample in samples
    ]


def _cluster(sample: Mapping[str, Any]) -> str:
    """Return the id prefix from the row's `cluster` column (the document it asks about), or ""."""
    doc = sample.get("doc")
    cluster = doc.get("cluster") if isinstance(doc, Mapping) else None
    return "" if cluster is None else str(cluster).replace("/", "_") + "/"


def _chance(metric: str, each: Sequence[tuple[str, Mapping[str, Any], Any]]) -> float | None:
    """The score of guessing: one over the number of choices, 0 for generated text, None otherwise."""
    samples = [sample for _, sample, _ in each]
    if not any(_ranked(sample) for sample in samples):
        return 0.0
    right_or_wrong = all(isinstance(value, (int, float, np.bool_)) and value in (0, 1) for _, _, value in each)
    if metric not in ("acc", "acc_norm") or not right_or_wrong or not all(map(_ranked, samples)):
        return None
    return math.fsum(1 / len(sample["arguments"]) for sample in samples) / len(samples)


def _score(
    found: Mapping[str, Any], metric: str, values: Sequence[Any], labels: Sequence[str] | None
) -> tuple[tuple[float, float, float], bool]:
    """((value, low, high), is it the mean of one number per item?)"""
    cell = metric if "," in metric else f"{metric},none"
    reported = [float(cells[cell]) for cells in found["results"].values() if isinstance(cells.get(cell), (int, float))]
    if not all(isinstance(value, (int, float, np.bool_, np.number)) for value in values):
        return (reported[0] if len(reported) == 1 else math.nan, math.nan, math.nan), False
    numbers = [float(value) for value in values]
    mean = math.fsum(numbers) / len(numbers)
    if len(reported) == 1 and not math.isclose(mean, reported[0], abs_tol=1e-9):
        return (reported[0], math.nan, math.nan), False
    return (mean, *interval(numbers, labels)), True


def interval(numbers: Sequence[float], labels: Sequence[str] | None = None) -> tuple[float, float]:
    """The 95% interval of the mean; NaN where it has none."""
    if labels is None and set(numbers) <= {0.0, 1.0}:
        return stats.wilson(sum(numbers), len(numbers))
    found = stats.t_mean(numbers) if labels is None else stats.crossed([Block(np.array([numbers]), clusters=labels)])
    return (found.low, found.high) if math.isfinite(found.low) else (math.nan, math.nan)


def _rises(found: Mapping[str, Any], metric: str) -> bool:
    name = metric.partition(",")[0]
    return all(directions.get(name, True) is not False for directions in found["higher_is_better"].values())


def _target(sample: Mapping[str, Any]) -> str:
    target = sample["target"]
    if _ranked(sample) and isinstance(target, int) and 0 <= target < len(sample["arguments"]):
        return str(sample["arguments"][target][1])
    return str(target)


def _response(sample: Mapping[str, Any]) -> str:
    """Return the generated text, or the most likely choice."""
    if _ranked(sample):
        likelihoods = [answer[0] for answer in sample["filtered_resps"]]
        return str(sample["arguments"][likelihoods.index(max(likelihoods))][1])
    return str(sample["resps"][0][0])


def _ranked(sample: Mapping[str, Any]) -> bool:
    return len(sample["arguments"]) > 1 and isinstance(sample["filtered_resps"][0], (tuple, list))


class Writer:
    """Buffers rows and writes them every SECONDS, because opening the store costs as much as a small benchmark."""

    SECONDS = 2.0

    def __init__(self, store: Store):
        self._store, self._last = store, time.monotonic()
        self._scores: list[Score] = []
        self._samples: list[Sample] = []
        self._notes: list[Path] = []

    def __enter__(self) -> Writer:
        return self

    def __exit__(self, *_: object) -> None:
        self._flush()

    def add(self, scores: Sequence[Score], samples: Sequence[Sample], notes: Path) -> None:
        """Buffer the rows. The resume file `notes` is deleted once they are stored."""
        self._scores += scores
        self._samples += samples
        self._notes.append(notes)
        if time.monotonic() - self._last > self.SECONDS:
            self._flush()

    def _flush(self) -> None:
        if self._scores:
            replace_scores(self._store, self._scores, self._samples)
        for notes in self._notes:
            notes.unlink(missing_ok=True)
            with suppress(OSError):  # the folder is not empty
                notes.parent.rmdir()
        self._scores, self._samples, self._notes, self._last = [], [], [], time.monotonic()
