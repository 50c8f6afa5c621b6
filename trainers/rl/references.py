"""Whether a right answer could pass a reward's check against a reference. Light: nothing here imports torch."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from refinery.checks import reference_value
from refinery.checks.answer_kinds import Answers, detect_kind
from refinery.errors import RowError
from refinery.records import Example
from refinery.templates import render
from trainers.rl.penalties import BARE


@dataclass(frozen=True)
class Unpassable:
    """The references that no answer can agree with."""

    check: str
    count: int
    total: int
    better_rule: str | None

    @property
    def are_all(self) -> bool:
        return self.count == self.total

    def __str__(self) -> str:
        which = "any reference" if self.are_all else f"{self.count:,} of {self.total:,} references"
        cures = [f"set `check: {self.better_rule}`"] * bool(self.better_rule)
        cure = ", or ".join([*cures, "let `of` be a column with the bare answer"])
        return f"no answer can pass `check: {self.check}` for {which}, so those rows earn no reward; {cure}"


def can_pass(check: str, reference: str) -> bool:
    """`boxed` takes a reference without a box for the value, which a worked solution is not."""
    if check == "boxed" and "\\boxed" not in reference:
        prose = [word for word in reference.split() if len(word) > 1 and word.isalpha()]
        if len(prose) > BARE or len(reference.strip().splitlines()) > 1:
            return False
    with suppress(TimeoutError):
        return reference_value(check, reference) is not None
    return False


def find_unpassable(check: str, of: str, examples: Sequence[Example]) -> Unpassable | None:
    """`of`: the template of a reference. A row that lacks its column is no concern of this."""
    references = {}
    for example in examples:
        with suppress(RowError):
            references[example.id] = example.question, render(of, example.fields())
    if not (count := sum(not can_pass(check, reference) for _, reference in references.values())):
        return None
    questions, answers = map(list, zip(*references.values(), strict=True))
    rule = detect_kind(Answers(questions, answers)).rule
    return Unpassable(check, count, len(references), None if rule == check else rule)
