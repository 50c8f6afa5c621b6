"""Do the changed answers still say what their references say? By the judges' grades, the rules and entailment."""

import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from refinery.checks.faithfulness import CHECK_VERSION, Doubt, are_english, check_entailment
from refinery.diagnostics._numbers import Meanings, Row, fraction_row, share_row
from refinery.diagnostics._pairs import Pair, Pairs
from refinery.diagnostics._progress import tell
from refinery.diagnostics._verdicts import LIMIT, Verdicts, read_by_rules
from refinery.errors import UserError
from refinery.models import event_loop
from refinery.models.local.entailment import EntailmentModel, TextPair
from refinery.records import digest
from refinery.store.store import Store

VERSION = 3 + CHECK_VERSION
NEEDS, USES, LIBRARIES = (), ("verdicts", "entailment", "sample"), ()

FAMILY = "faithfulness"
ENTAILMENT_LIMIT = 100
"""Pairs that the cross-encoder reads; a CPU takes a second or two for each."""
LISTED = 20
"""Doubts in a measure's detail."""

MEANINGS: Meanings = {
    "sample_wrong": ("delivered rows that are wrong, by review", "Of a random sample, before its corrections."),
    "graded_low": ("answers that their judges failed", "A grade of 0, or below 0.5 from a model."),
    "doubtful": ("changed answers that a rule doubts", "Rules see numbers, names and negation, and no other fact."),
    "not_entailed": ("of the others, doubted by entailment", "It doubts some right answers, and most long ones."),
    "grade": ("judges' grade, mean", "From 0 to 1, of the text that is delivered."),
    "checked": ("changed answers that a step has checked", "A faithfulness_filter step checks the others."),
}


def sample_changed(pairs: Pairs) -> list[Pair]:
    return [pair for pair in pairs.refined_only().sample(LIMIT) if pair.raw != pair.refined]


@dataclass(frozen=True)
class ReviewedSample:
    marks: Mapping[str, bool]
    """Whether each row was wrong, by its id (refinery/ops/_review/sample.py)."""

    @property
    def identity(self) -> str:
        return digest(self.marks)


def measure(
    pairs: Pairs,
    *,
    verdicts: Verdicts | None = None,
    entailment: EntailmentModel | None = None,
    sample: ReviewedSample | None = None,
) -> list[Row]:
    """Rows of the family "faithfulness", over the answers that differ. A share of doubts lists the first of them under
    `detail["doubts"]`. graded_low and grade need a judge, checked a step, and not_entailed the cross-encoder."""
    changed, known = sample_changed(pairs), verdicts or Verdicts()
    rows = [_count_doubts("doubtful", changed, {pair.id: known.find_doubt(pair) for pair in changed})]
    if sample and sample.marks:
        rows.append(measure_sample(sample.marks))
    if graded := [pair for pair in changed if pair.id in known.grades]:
        low = {each: Doubt("graded_low", "changed", "", f"{known.grades[each]:.2f}") for each in known.graded_low}
        rows.append(_count_doubts("graded_low", graded, low))
        rows.append(fraction_row(FAMILY, "grade", np.array([known.grades[pair.id] for pair in graded])))
    if verdicts is not None:
        rows.append(share_row(FAMILY, "checked", np.array([pair.id in known.checked for pair in changed], dtype=bool)))
    if entailment is not None:
        unread = [pair for pair in _list_unread(changed, known) if are_english(pair.texts)][:ENTAILMENT_LIMIT]
        rows.append(_count_doubts("not_entailed", unread, _read_all(unread, entailment)))
    return rows


def measure_sample(marks: Mapping[str, bool]) -> Row:
    return share_row(FAMILY, "sample_wrong", np.array(list(marks.values()), dtype=bool))


def describe_sample(row: Mapping[str, Any]) -> str:
    value, low, high = (f"{100 * row[key]:.0f}" for key in ("value", "low", "high"))
    return f"Of the delivered rows, {value}% [{low}, {high}] are wrong, by a random sample of {row['n']:,} in review."


def open_entailment(
    pairs: Pairs, verdicts: Verdicts | None, notes: list[str], store: Store | None = None
) -> EntailmentModel | None:
    """Return the cross-encoder if there is something for it to read. Adds to `notes` what it cannot."""
    suited = [are_english(pair.texts) for pair in _list_unread(sample_changed(pairs), verdicts or Verdicts())]
    if not all(suited):
        notes.append(f"{suited.count(False):,} changed answers are not in English, so only rules have read them")
    try:
        return EntailmentModel(store=store) if any(suited) else None
    except UserError as error:
        notes.append(f"without entailment, only rules have read the answers: {error}")
        return None


def _list_unread(changed: Sequence[Pair], verdicts: Verdicts) -> list[Pair]:
    """The changed answers on which neither a step nor a rule has decided, in the order of their ids' digests."""
    unchecked = sorted((pair for pair in changed if pair.id not in verdicts.checked), key=_shuffle)
    return [pair for pair in unchecked if (ruled := read_by_rules(pair.texts)).by == "rules" and not ruled.doubt]


def _shuffle(pair: Pair) -> str:
    return digest(pair.id)


def _read_all(pairs: Sequence[Pair], model: EntailmentModel) -> dict[str, Doubt | None]:
    async def predict(texts: list[TextPair]) -> np.ndarray:
        return model.predict(texts)

    doubts = {}
    for pair in pairs:
        doubts[pair.id] = event_loop.run(check_entailment(pair.texts, [predict])).doubt
        tell("entailment", len(doubts), len(pairs))
    return doubts


def _count_doubts(name: str, pairs: Sequence[Pair], doubts: Mapping[str, Doubt | None]) -> Row:
    doubted = [(pair, doubt) for pair in pairs if (doubt := doubts.get(pair.id))]
    listed = [
        {"id": pair.id, "question": _shorten(pair.question), "reference": _shorten(pair.raw)}
        | {"text": _shorten(f"{doubt.label}: {doubt.sentence or pair.refined}")}
        for pair, doubt in doubted[:LISTED]
    ]
    flags = np.arange(len(pairs)) < len(doubted)
    return share_row(FAMILY, name, flags, doubts=listed, note="no changed answer is left to read")


def _shorten(text: str) -> str:
    return textwrap.shorten(text[:2000], 300, placeholder=" …").removeprefix("…") or text[:300]
