"""How many of a step's rows are wrong, by a random sample that a person has read."""

from collections.abc import Iterable, Sequence

from refinery.data.formats.decisions import Decision
from refinery.ops._review.matching import match_decisions
from refinery.ops._review.rows import ReviewRow
from refinery.records import digest


def order_sample(rows: Iterable[ReviewRow]) -> list[ReviewRow]:
    """Return the rows whose texts the steps wrote, or else all that are delivered, in a fixed random order."""
    delivered = [row for row in rows if not row.is_left_out]
    written = [row for row in delivered if _is_written(row)]
    return sorted(written or delivered, key=lambda row: digest(["sample", row.example.id]))


def _is_written(row: ReviewRow) -> bool:
    example = row.example
    return bool(example.parents) or example.response != example.answer or example.prompt != row.prompt


def digest_delivered(row: ReviewRow) -> str:
    """A verdict holds for these texts alone."""
    return digest([row.example.prompt, row.example.response], 12)


def mark_sample(decisions: Sequence[Decision], rows: Iterable[ReviewRow]) -> dict[str, bool]:
    """Return by row id whether a sampled row was wrong: the person dropped it, or chose other texts."""
    marks = {}
    for row_id, match in match_decisions([each for each in decisions if each.sampled], rows).by_row.items():
        if match.decision.sampled == digest_delivered(match.row):
            marks[row_id] = _is_wrong(match.decision, match.row)
    return marks


def _is_wrong(decision: Decision, row: ReviewRow) -> bool:
    if decision.decision == "drop":
        return True
    delivered = row.decide("accept", row.example.response or "-", row.example.prompt)
    return (decision.text or row.example.answer, decision.turns) != (delivered.text, delivered.turns)
