"""The rows to review, most doubtful first: what the steps found of each, and which texts a person can choose from."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from refinery.checks.faithfulness import Doubt
from refinery.data.turns import replace_text
from refinery.diagnostics._pairs import Pair
from refinery.diagnostics._verdicts import JUDGING, read_row_verdicts
from refinery.ops._review.rows import ReviewRow, list_rows
from refinery.ops._review.sample import order_sample
from refinery.records import JOINED, TURN, Message
from refinery.store import history
from refinery.store.store import Row, Store
from refinery.text.words import overlap, words

WEAK = 0.9
"""A sentence that follows with a lower probability puts its row in doubt."""
READ_BY_RULES = 2000
"""Of the rewrites that no step has checked."""

Kind = Literal["doubt", "rejected", "passed", "unchanged"]
ORDER: tuple[Kind, ...] = ("doubt", "rejected", "passed", "unchanged")
"""A wrong row that is delivered does more harm than a right one that is rejected."""


@dataclass(frozen=True, slots=True)
class Finding:
    """What is known of one text."""

    kind: Kind
    risk: float
    """From 0 to 1, within its kind: that the steps decided wrongly."""
    words: str
    doubt: Doubt | None = None
    text: str | None = None

    @property
    def rank(self) -> tuple[int, float]:
        return ORDER.index(self.kind), -self.risk


UNCHANGED = Finding("unchanged", 0, "unchanged")


@dataclass(frozen=True, slots=True)
class Choice:
    """One turn of a row, or its answer."""

    role: str
    reference: str
    rewrite: str | None
    """Delivered or rejected; None if there is none."""
    finding: Finding


class Queue:
    def __init__(self, store: Store, fingerprint: str):
        self.fingerprint = fingerprint
        self.rows = {row.example.id: row for row in list_rows(store, fingerprint)}
        self.sample = [row.example.id for row in order_sample(self.rows.values())]
        lineage = history.list_lineage(store, fingerprint)
        self._turns = _index_turns(store, lineage)
        self._passed = {row_id: each for step in lineage for row_id, each in _list_passed(store, step)}
        self._rejected = {row_id: each for step in lineage for row_id, each in _list_rejected(store, step)}
        self._doubted = self._find_doubts(store, fingerprint)
        self.findings = {row_id: self._find_worst(row) for row_id, row in self.rows.items()}
        self.order = sorted(self.rows, key=lambda row_id: self.findings[row_id].rank)

    def _find_doubts(self, store: Store, fingerprint: str) -> dict[str, Finding]:
        """Those that `diagnose` has of delivered answers: a failed grade, or a rule where no step has checked."""
        examples = (self.rows[row_id].example for row_id in self.sample)
        pairs = [Pair(e.id, e.answer, e.response, e.answer, False, e.question, e.conversation) for e in examples]
        pairs = [pair for pair in pairs if pair.raw != pair.refined]
        verdicts = read_row_verdicts(store, fingerprint, pairs)
        doubts = {row_id: Finding("doubt", 1, "its judges failed it") for row_id in verdicts.graded_low}
        unchecked = [pair for pair in pairs if pair.id not in verdicts.checked and pair.id not in doubts]
        for pair in unchecked[:READ_BY_RULES]:
            if doubt := verdicts.find_doubt(pair):
                kept = overlap(words(pair.raw), words(pair.refined), 1)  # the further it has moved, the more doubtful
                doubts[pair.id] = Finding("doubt", 1 - kept if kept > 0 else 1, doubt.reason.replace("_", " "), doubt)
        for pair in unchecked[READ_BY_RULES:]:
            doubts[pair.id] = Finding("passed", 1, "not checked")
        return doubts

    def _find_worst(self, row: ReviewRow) -> Finding:
        return min((choice.finding for choice in self.list_choices(row)), key=lambda finding: finding.rank)

    def list_choices(self, row: ReviewRow) -> list[Choice]:
        """Return the turns of the prompt, then the answer."""
        example = row.example
        choices = [self._choose_turn(row, index, turn) for index, turn in enumerate(row.prompt)]
        rejected = self._rejected.get(example.id)
        rewrite = example.response if example.response != example.answer else None
        if row.is_left_out:
            finding = rejected or UNCHANGED
        elif rewrite is None and rejected and rejected.text != example.answer:
            finding, rewrite = rejected, rejected.text
        elif rewrite is not None or example.parents:
            finding = self._doubted.get(example.id) or self._find_passed(example.id, example.response)
        elif (passed := self._passed.get(example.id)) and passed.text != example.answer:
            finding, rewrite = Finding("unchanged", 0, "it passed, but the original was picked"), passed.text
        else:
            finding = UNCHANGED
        return [*choices, Choice("answer", example.answer, rewrite, finding)]

    def _choose_turn(self, row: ReviewRow, index: int, turn: Message) -> Choice:
        turn_id, delivered = self._turns.get((row.example.id, index), ""), row.example.prompt[index]["content"]
        if delivered != turn["content"]:
            return Choice(turn["role"], turn["content"], delivered, self._find_passed(turn_id, delivered))
        rejected = self._rejected.get(turn_id)
        if rejected and rejected.text and (rewrite := replace_text(turn, rejected.text)["content"]) != turn["content"]:
            return Choice(turn["role"], turn["content"], rewrite, rejected)
        return Choice(turn["role"], turn["content"], None, UNCHANGED)

    def _find_passed(self, row_id: str, text: str) -> Finding:
        """A later step may have delivered another text than the one that was checked."""
        passed = self._passed.get(row_id)
        return passed if passed and (passed.text or "") in text else Finding("passed", 0.05, "delivered")


def _index_turns(store: Store, lineage: list[Row]) -> dict[tuple[str, int], str]:
    """Return the id of each row that `split_turns` made, by its dialogue's id and its index there."""
    steps = (step["fingerprint"] for step in lineage if step["op"] == "split_turns")
    rows = (each.example for step in steps for _, each in store.stream(step) if each.example)
    return {(row.parents[0], row.meta[TURN]): row.id for row in rows if TURN in row.meta}


def _list_passed(store: Store, step: Row) -> Iterator[tuple[str, Finding]]:
    if step["op"] not in (*JUDGING, "support_filter"):
        return
    sql = "SELECT example_id, response, scores FROM outcomes WHERE step = ? AND NOT fell_back"
    for row in store.query(sql, [step["fingerprint"]]):
        scores = row["scores"] or {}
        if "checked_by" not in scores:
            continue
        support = _pick(scores, "entailment", scores.get("winner"))
        if support is None:
            by = _pick(scores, "checked_by", scores.get("winner"))
            yield row["example_id"], Finding("passed", 0.1, f"passed the check by {by}", None, row["response"])
            continue
        kind: Kind = "doubt" if support < WEAK else "passed"
        weakest = Doubt(**scores["weakest"]) if kind == "doubt" and "weakest" in scores else None
        yield row["example_id"], Finding(kind, 1 - support, f"support {support:.2f}", weakest, row["response"])


def _list_rejected(store: Store, step: Row) -> Iterator[tuple[str, Finding]]:
    """A text that was nearly accepted is likeliest to be right."""
    for row in store.query(_REJECTED, [step["fingerprint"], step["upstream"]]):
        scores, reason = row["scores"] or {}, row["reason"]
        doubt = _pick(scores, "doubts", 0) or scores.get("doubt")
        why = "another text of its row failed" if reason == JOINED else reason.replace("_", " ")
        support = _pick(scores, "entailment", 0) or 0.0
        yield row["example_id"], Finding("rejected", support, why, doubt and Doubt(**doubt), row["response"])


def _pick(scores: Mapping[str, Any], name: str, candidate: int | None) -> Any:
    """A step with candidates has a list of scores."""
    value = scores.get(name)
    return value[candidate or 0] if isinstance(value, list) and value else value


_REJECTED = """
    SELECT o.example_id, o.reason, o.scores, came.response
    FROM outcomes o JOIN outcomes came ON came.example_id = o.example_id AND list_contains($2::VARCHAR[], came.step)
    WHERE o.step = $1 AND o.action IN ('fell_back', 'dropped') AND came.body IS NOT NULL AND NOT came.fell_back
"""
