"""What the steps have found of the texts that they deliver: judges' grades, checks, and sentences in doubt."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

from refinery.checks.faithfulness import Checked, Doubt, Texts, check_rules
from refinery.diagnostics._pairs import Pair, Pairs
from refinery.graph.row_totals import origins
from refinery.ops._review.applying import REASONS
from refinery.records import REVIEW, digest
from refinery.store.history import Shown
from refinery.store.outcomes import outcome
from refinery.store.store import Store

LIMIT = 1000
"""Rows whose faithfulness is measured, at most."""
PASSING = 0.5
"""Of a model's grade. Programs multiply by a likelihood, so of theirs only 0 means wrong."""
JUDGING = ("fuse", "judge", "faithfulness_filter")


@dataclass
class Verdicts:
    """By row id. They count only where the text that was judged is the one delivered."""

    grades: dict[str, float] = field(default_factory=dict)
    """From 0 to 1."""
    graded_low: set[str] = field(default_factory=set)
    checked: set[str] = field(default_factory=set)
    """Found faithful by more than the rules on numbers and names."""

    @property
    def identity(self) -> str:
        return digest([self.grades, sorted(self.graded_low), sorted(self.checked)])

    def find_doubt(self, pair: Pair) -> Doubt | None:
        """A model that has read the text knows better than the rules."""
        return None if pair.id in self.checked or pair.raw == pair.refined else read_by_rules(pair.texts).doubt

    def is_doubtful(self, pair: Pair) -> bool:
        return pair.id in self.graded_low or self.find_doubt(pair) is not None


@lru_cache(2 * LIMIT)
def read_by_rules(texts: Texts) -> Checked:
    """Several measures ask about the same rows."""
    return check_rules(texts)


def read_verdicts(store: Store, step: str, pairs: Pairs) -> Verdicts:
    """Return those of the measured sample of a step's rows."""
    return read_row_verdicts(store, step, pairs.refined_only().sample(LIMIT))


def read_row_verdicts(store: Store, step: str, pairs: Sequence[Pair]) -> Verdicts:
    verdicts, delivered = Verdicts(), {pair.id: pair.refined for pair in pairs}
    for fingerprint in reversed(origins(store, step).chain):
        op = (store.step(fingerprint) or {}).get("op")
        if op == REVIEW:  # no check doubts a person's text
            rows = store.picked("outcomes", "example_id", list(delivered), "step = ?", fingerprint)
            decided = {row["example_id"] for row in rows if row["reason"] in REASONS}
            verdicts.checked |= decided
            verdicts.graded_low -= decided
            verdicts.grades = {row_id: grade for row_id, grade in verdicts.grades.items() if row_id not in decided}
        if op not in JUDGING:
            continue
        for row in store.picked("outcomes", "example_id", list(delivered), "step = ? AND NOT fell_back", fingerprint):
            row_id, scores = row["example_id"], row["scores"] or {}
            passed = row["candidates"] if op == "faithfulness_filter" else None  # a later step may pick any of them
            if delivered[row_id] not in (row["response"], *(passed or ())):
                continue
            by = scores["checked_by"][scores["winner"]] if "doubts" in scores else scores.get("checked_by")
            if by not in (None, "rules"):
                verdicts.checked.add(row_id)
            if graded := _read_grade(op, scores):
                verdicts.grades[row_id] = graded[0]
                verdicts.graded_low.discard(row_id)
                verdicts.graded_low.update([row_id] * graded[1])
    return verdicts


def _read_grade(op: str, scores: Mapping[str, Any]) -> tuple[float, bool] | None:
    """Return (the grade of the step's response, whether it fails)."""
    if scores.get("mean") is None:
        return None
    if op == "judge":
        low, high = scores["scale"]
        return (grade := (scores["mean"] - low) / (high - low)), grade < PASSING
    if scores.get("chosen") is None or scores.get("by", "judge") != "judge":
        return None
    judges = scores["rounds"][scores["chosen"]]["judges"] if "rounds" in scores else {}
    by_models = [grade for label, grade in judges.items() if label.startswith("model:") and grade is not None]
    return scores["mean"], scores["mean"] == 0 or (bool(by_models) and sum(by_models) / len(by_models) < PASSING)


def read_doubt(store: Store, step: str, path: Sequence[Shown]) -> Doubt | None:
    """Return the doubt for which a step on a row's `path` rejected its text; else that about the response of `step`."""
    if path and path[-1].reason in REASONS:
        return None
    for shown in reversed(path):
        stored = (shown.scores.get("doubts") or [shown.scores.get("doubt")])[0]
        if shown.op in JUDGING and shown.action in ("fell_back", "dropped") and stored:
            return Doubt(**stored)
    if not path:
        return None
    rows = store.with_examples(store.picked("outcomes", "example_id", [path[-1].id], "step = ?", step))
    row = next(filter(None, (outcome(each).example for each in rows)), None)
    if row is None:
        return None
    pair = Pair(row.id, row.answer, row.response, row.answer, row.fell_back, row.question, row.conversation)
    verdicts = read_row_verdicts(store, step, [pair])
    grade = f"{verdicts.grades.get(row.id, 0):.2f}"
    return verdicts.find_doubt(pair) or (Doubt("graded_low", "changed", "", grade) if verdicts.graded_low else None)
