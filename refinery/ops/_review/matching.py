"""Which row a decision means, and whether that is still the row that the person saw."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from difflib import SequenceMatcher

from refinery.data.formats.decisions import Decision
from refinery.ops._review.rows import ReviewRow

ALIKE = 0.9
"""A text that is this like another is taken for it with a typo mended."""
RELATED = 0.6
"""A row with the same id is another row if both its texts are less alike than this."""


@dataclass(frozen=True, slots=True)
class Match:
    decision: Decision
    row: ReviewRow
    is_stale: bool = False
    """The row has changed since."""

    @property
    def is_applied(self) -> bool:
        """A text that was written for another reference is not delivered. A rejection cannot make a row wrong."""
        return not self.is_stale or self.decision.decision in ("keep", "drop")


@dataclass(frozen=True)
class Matches:
    by_row: dict[str, Match] = field(default_factory=dict)
    """The last decision on each row, by the row's id."""
    lost: list[Decision] = field(default_factory=list)
    """No row fits them."""

    @property
    def stale(self) -> list[Match]:
        return [match for match in self.by_row.values() if match.is_stale]


def match_decisions(decisions: Sequence[Decision], rows: Iterable[ReviewRow]) -> Matches:
    latest = {each.key: each for each in decisions}.values()
    if not latest:
        return Matches()
    index = _index_rows(latest, rows)
    matches = Matches()
    for decision in sorted(latest, key=lambda each: each.line):
        found = _find_rows(decision, index)
        if not found:
            matches.lost.append(decision)
        for match in found:
            earlier = matches.by_row.get(match.row.example.id)
            if earlier and match.is_stale and not earlier.is_stale:
                matches.lost.append(decision)
            else:
                matches.by_row[match.row.example.id] = match
    return matches


type Index = dict[tuple[str, str | None], list[ReviewRow]]
"""Rows by a key of a decision and its value."""


def _index_rows(decisions: Iterable[Decision], rows: Iterable[ReviewRow]) -> Index:
    """Only the rows that a decision could mean are held."""
    wanted = set()
    for each in decisions:
        wanted |= {("id", each.id), ("row", each.row), ("question", each.question), ("reference", each.reference)}
    index: Index = defaultdict(list)
    for row in rows:
        values = {"id": row.own_id, "row": row.example.id, "question": row.question, "reference": row.example.answer}
        for key in values.items():
            if key[1] is not None and key in wanted:
                index[key].append(row)
    return index


def _find_rows(decision: Decision, index: Index) -> list[Match]:
    named = index["id", decision.id]
    if len(named) == 1 and _is_unchanged(decision, named[0]):
        return [Match(decision, named[0])]
    if len(named) == 1:
        moved = [row for row in index["question", decision.question] if _is_unchanged(decision, row)]
        if len(moved) == 1 and named[0].question != decision.question:  # the rows were numbered anew
            return [Match(decision, moved[0])]
        return [Match(decision, named[0], is_stale=True)] if _is_related(decision, named[0]) else []
    for row in index["row", decision.row]:
        if _may_be(decision, row):
            return [Match(decision, row, is_stale=not _is_unchanged(decision, row))]
    asked = [row for row in named or index["question", decision.question] if _may_be(decision, row)]
    equal = [row for row in asked if _is_unchanged(decision, row)]
    if equal and decision.row is None:  # written by hand, so it means all that fit
        return [Match(decision, row) for row in equal]
    if len(equal) == 1:  # a dialogue under another id has other earlier turns
        is_dialogue = any(turn["role"] == "assistant" for turn in equal[0].prompt)
        return [Match(decision, equal[0], is_stale=is_dialogue)]
    mended = [row for row in asked if _are_alike(decision.reference, row.example.answer)]
    for row in index["reference", decision.reference]:
        if _may_be(decision, row) and row.question != decision.question and _are_alike(decision.question, row.question):
            mended.append(row)
    return [Match(decision, mended[0], is_stale=True)] if len(mended) == 1 else []


def _may_be(decision: Decision, row: ReviewRow) -> bool:
    return decision.id is None or row.own_id in (None, decision.id)


def _is_unchanged(decision: Decision, row: ReviewRow) -> bool:
    """A row that already has the person's text is unchanged too: the refined file may have become the source."""
    new_texts = [each.text for each in decision.turns]
    if decision.question not in (None, row.question) and row.question not in new_texts:
        return False
    if decision.reference is not None and row.example.answer not in (decision.reference, decision.text):
        return False
    for each in decision.turns:
        if each.turn >= len(row.prompt) or row.prompt[each.turn]["content"] not in (each.reference, each.text):
            return False
    return True


def _is_related(decision: Decision, row: ReviewRow) -> bool:
    """Else the id names another row now, or one of another source."""
    texts = (decision.question, row.question), (decision.reference, row.example.answer)
    return any(old is None or _are_alike(old, new, RELATED) for old, new in texts)


def _are_alike(old: str | None, new: str, least: float = ALIKE) -> bool:
    if old is None:
        return False
    matcher = SequenceMatcher(None, old, new, autojunk=False)
    return matcher.quick_ratio() >= least and matcher.ratio() >= least


def describe_stale(matches: Matches, file: str) -> list[str]:
    """Return a line for each kind of decision that no longer fits, with the first of them."""
    kinds = {
        "not applied since their rows have changed": [each.decision for each in matches.stale if not each.is_applied],
        "still held although their rows have changed": [each.decision for each in matches.stale if each.is_applied],
        "whose rows are gone, held out or not recognised": matches.lost,
    }
    return [
        f"stale decisions, {words}: {len(found):,} (the first: {file}:{found[0].line}, {_name_row(found[0])})"
        for words, found in kinds.items()
        if found
    ]


def _name_row(decision: Decision) -> str:
    if decision.id is not None:
        return f"id {decision.id}"
    return f'"{" ".join(decision.question.split())[:60]}"' if decision.question else f"row {decision.row}"
