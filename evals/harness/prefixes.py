"""Extend a staged skill's score to more items without generating an answer twice.

All prefixes of a skill share one fingerprint, and a longer one replaces the shorter one's score. Its resume file is
begun with the answers in the store, so each answer's length and truncation are stored too.

An engine takes longer to start than to answer, so while one runs it is also asked the items that a later stage may
need. These answers wait in files of their own, and enter no score until a stage asks for them.
"""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from evals.compare.items import ANSWERS
from evals.harness.resume import Memory
from evals.harness.together import KIND
from refinery.records import Sample, Score, digest
from refinery.store.store import Store


def list_lengths(samples: Sequence[Sample], requests: Sequence[Any], memory: Memory) -> Iterator[Sample]:
    """Yield the rows `cut` and `tokens` of each answer, where the model reported them. `requests`: one per item."""
    for sample, request in zip(_sort_answers(samples), requests, strict=True):
        blank = replace(sample, benchmark=f"{ANSWERS}/{sample.benchmark}", prompt="", target="", response="")
        for metric, value in zip(("cut", "tokens"), memory.about(request.args, sample.response), strict=True):
            if value is not None:
                yield replace(blank, metric=metric, value=float(value))


def restore_prefix(store: Store, score: Score, requests: Sequence[Any], memory: Memory) -> None:
    """Save the answers behind `score` that `memory` lacks. `requests`: one per item of the longer prefix."""

    def read(table: Any, benchmark: str) -> list[Any]:
        return [row for row in table(score.checkpoint, benchmark) if row.fingerprint == score.fingerprint]

    form = f"{ANSWERS}/{score.benchmark}"
    answers = _sort_answers(read(store.samples, score.benchmark))
    lengths = {(row.item, row.metric): int(row.value) for row in read(store.samples, form)}
    seconds = sum(row.value / row.n for row in read(store.scores, form) if row.metric == "seconds")
    for index in memory.find_missing(KIND, requests[: len(answers)]):
        cut, tokens = (lengths.get((answers[index].item, metric)) for metric in ("cut", "tokens"))
        about = None if cut is None else bool(cut), tokens
        memory.save_answer(KIND, requests[index].args, answers[index].response, seconds, about)


def locate_answers_ahead(store: Store, checkpoint: str) -> Path:
    """Return the folder of a checkpoint's answers to later stages."""
    return store.path.parent / "evaluating" / f"ahead-{digest(checkpoint)}"


def discard_answers_ahead(store: Store, checkpoint: str) -> None:
    folder = locate_answers_ahead(store, checkpoint)
    shutil.rmtree(folder, ignore_errors=True)
    with suppress(OSError):  # it holds other answers
        folder.parent.rmdir()


def _sort_answers(samples: Sequence[Sample]) -> list[Sample]:
    """Only the primary metric's rows have texts. Their ids sort in the order of asking."""
    return sorted((sample for sample in samples if sample.prompt), key=lambda sample: sample.item)
