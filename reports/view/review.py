"""The view Review: pages of the queue, and the decisions that the page sends."""

import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from refinery.data.formats.decisions import Decision, Kind, add_decisions, read_decisions, remove_decisions
from refinery.diagnostics.faithfulness import describe_sample, measure_sample
from refinery.errors import UserError
from refinery.ops._review.matching import Match, Matches, match_decisions
from refinery.ops._review.rows import ReviewRow
from refinery.ops._review.sample import digest_delivered, mark_sample
from refinery.records import digest
from refinery.store.store import Store
from reports.blocks import clean, shorten
from reports.view import rows
from reports.view.queue import ORDER, Choice, Queue

LOST = "line "
"""Begins the id of a decision that fits no row."""
DECIDED: dict[Kind, str] = {"accept": "rewrite taken", "keep": "original kept", "edit": "edited", "drop": "dropped"}


class Deciding(BaseModel):
    """What the page sends."""

    decision: Kind
    id: str = ""
    """Empty for all rows that the filter shows."""
    seen: str
    """As the page got it with the row or the list, so that nothing is decided that it did not show."""
    texts: list[str] = []
    """Of an edit: every turn, then the answer."""


class Undoing(BaseModel):
    at: str = ""
    id: str = ""
    seen: str = ""


class Queues:
    """Remembers the last few, since a queue reads all of a step's rows."""

    def __init__(self) -> None:
        self._read = lru_cache(2)(lambda path, step, _: Queue(Store(path, read_only=True), step))
        self._reading = threading.Lock()

    def open(self, store: Store, step: Mapping[str, Any]) -> Queue:
        with self._reading:
            return self._read(store.path, step["fingerprint"], step["finished_at"])


@dataclass
class Review:
    """Answers one request."""

    queue: Queue
    file: Path
    store: Store
    asked: Mapping[str, str]
    list_filtered: Callable[[], set[str]]
    """Returns the rows that the filters of the view Rows show."""

    @cached_property
    def decisions(self) -> Sequence[Decision]:
        return read_decisions(self.file)

    @cached_property
    def matches(self) -> Matches:
        return match_decisions(self.decisions, self.queue.rows.values())

    @cached_property
    def marks(self) -> dict[str, bool]:
        return mark_sample(self.decisions, self.queue.rows.values())

    @cached_property
    def lost(self) -> dict[str, Decision]:
        return {f"{LOST}{each.line}": each for each in self.matches.lost}

    # ---- the list

    def _list_kinds(self) -> dict[str, list[str]]:
        decided = self.matches.by_row
        stale = [match.row.example.id for match in self.matches.stale]
        undecided = [row_id for row_id in self.queue.order if row_id not in decided]
        kinds: dict[str, list[str]] = {"": [*stale, *undecided]} | {kind: [] for kind in ORDER}
        for row_id in undecided:
            kinds[self.queue.findings[row_id].kind].append(row_id)
        kinds["decided"] = sorted(decided, key=lambda row_id: -decided[row_id].decision.line)
        kinds["stale"] = [*stale, *self.lost]
        kinds["sample"] = [row_id for row_id in self.queue.sample if row_id not in self.marks]
        return kinds

    def _filter(self, kinds: Mapping[str, list[str]]) -> list[str]:
        kind = self.asked.get("kind", "")
        if kind not in kinds:
            raise UserError(f'no rows are called "{kind}"')
        ids = kinds[kind]
        if kind == "sample":  # a filter would make it no random sample
            return ids
        if self.asked.get("within"):
            shown = self.list_filtered()
            ids = [row_id for row_id in ids if row_id in shown]
        if text := self.asked.get("search", "").lower():
            ids = [row_id for row_id in ids if any(text in each.lower() for each in self._list_searched(row_id))]
        return ids

    def _list_searched(self, row_id: str) -> list[str]:
        if row_id in self.lost:
            return [self.lost[row_id].model_dump_json()]
        row, finding = self.queue.rows[row_id], self.queue.findings[row_id]
        texts = [row.example.conversation, row.example.answer, row.example.response, finding.text or ""]
        return [row_id, row.own_id or "", finding.words, *texts]

    def list_page(self) -> dict[str, Any]:
        kinds = self._list_kinds()
        ids = self._filter(kinds)
        first = rows.find_page(ids, self.asked)
        counts = Counter(match.decision.decision for match in self.matches.by_row.values())
        return {
            "total": len(ids),
            "first": first,
            "rows": [self._glimpse(row_id) for row_id in ids[first : first + rows.PAGE]],
            "kinds": {kind: len(found) for kind, found in kinds.items()},
            "seen": self._digest_list(ids),
            "file": str(self.file),
            "decided": ", ".join(f"{counts[kind]:,} {words}" for kind, words in DECIDED.items() if counts[kind]),
            "estimate": describe_sample(measure_sample(self.marks)) if self.marks else "",
        }

    def _digest_list(self, ids: Sequence[str]) -> str:
        return digest([self.queue.fingerprint, list(ids)])

    def _glimpse(self, row_id: str) -> dict[str, Any]:
        if lost := self.lost.get(row_id):
            kind, words, texts = "stale", "no such row", (lost.question or lost.id, lost.text or lost.reference)
        else:
            row, finding = self.queue.rows[row_id], self.queue.findings[row_id]
            kind, words, texts = finding.kind, finding.words, (row.question, finding.text or row.example.response)
        if match := self.matches.by_row.get(row_id):
            kind, words = "stale" if match.is_stale else "decided", DECIDED[match.decision.decision]
        if self.asked.get("kind") == "sample":  # the checks' opinion must not sway the estimate
            kind, words = "unchanged", ""
        question, text = (clean(shorten(each or "", rows.GLIMPSE)[0]) for each in texts)
        line = match.decision.line if match else 0
        return {"id": row_id, "kind": kind, "words": words, "question": question, "text": text, "line": line}

    # ---- one row

    def _find_row(self, row_id: str) -> ReviewRow:
        if row_id not in self.queue.rows:
            raise UserError("this row is no longer in the run; reload the page")
        return self.queue.rows[row_id]

    def _list_choices(self, row: ReviewRow) -> list[Choice]:
        """A sample is of what is delivered, so it offers no rejected text."""
        choices = self.queue.list_choices(row)
        if self.asked.get("kind") != "sample":
            return choices
        return [
            each if each.finding.kind != "rejected" else Choice(each.role, each.reference, None, each.finding)
            for each in choices
        ]

    def describe_row(self, row_id: str) -> dict[str, Any]:
        if lost := self.lost.get(row_id):
            return {"id": row_id, "choices": [], "decision": _describe_decision(lost, "lost"), "seen": _digest(lost)}
        row, match = self._find_row(row_id), self.matches.by_row.get(row_id)
        choices = self._list_choices(row)
        state = "stale" if match and match.is_stale else "current"
        return {
            "id": row_id,
            "own_id": row.own_id and clean(row.own_id),
            "is_left_out": row.is_left_out,
            "choices": [self._describe_choice(each) for each in choices],
            "texts": _list_texts(choices, match),
            "support": rows.whole(row.example.meta.get("support") or row.example.meta.get("passage")),
            "decision": match and _describe_decision(match.decision, state),
            "seen": self._digest_row(row),
        }

    def _digest_row(self, row: ReviewRow) -> str:
        match = self.matches.by_row.get(row.example.id)
        texts = [[each.reference, each.rewrite] for each in self._list_choices(row)]
        return digest([texts, match and _digest(match.decision)])

    def _describe_choice(self, choice: Choice) -> dict[str, Any]:
        finding, is_blind = choice.finding, self.asked.get("kind") == "sample"
        reference = rows.whole(choice.reference)
        beside = None if choice.rewrite is None else rows.marked(reference, rows.whole(choice.rewrite))
        return {
            "role": choice.role,
            "reference": reference,
            "beside": beside,
            "is_rejected": finding.kind == "rejected" and not is_blind,
            "words": "" if is_blind else finding.words,
            "doubt": None if is_blind else rows.word_doubt(finding.doubt),
        }

    # ---- decisions

    def decide(self, sent: Deciding) -> dict[str, Any]:
        """Save the decision. Returns `at`, by which it is undone."""
        at = datetime.now(UTC).isoformat()
        if sent.id:
            chosen = [self._find_row(sent.id)]
            is_seen = sent.seen == self._digest_row(chosen[0])
        elif sent.decision == "edit" or self.asked.get("kind") == "sample":
            raise UserError("an edit, and a row of the sample, are decided one at a time")
        else:
            ids = self._filter(self._list_kinds())
            chosen = [self.queue.rows[row_id] for row_id in ids if row_id not in self.lost]
            is_seen = sent.seen == self._digest_list(ids)
        if not is_seen:
            raise UserError("Nothing was saved: a run or another tab has changed these rows. Look again, and decide.")
        add_decisions(self.file, [self._decide_row(row, sent, at) for row in chosen], self.store.path)
        return {"at": at, "rows": len(chosen)}

    def _decide_row(self, row: ReviewRow, sent: Deciding, at: str) -> Decision:
        more: dict[str, Any] = {
            "at": at,
            "sampled": digest_delivered(row) if self.asked.get("kind") == "sample" else None,
        }
        if sent.decision in ("keep", "drop"):
            return row.decide(sent.decision, **more)
        *turns, answer = sent.texts if sent.decision == "edit" and sent.texts else _list_texts(self._list_choices(row))
        if len(turns) != len(row.prompt) or not answer.strip():
            raise UserError("Nothing was saved: the answer is empty. Type one, or drop the row.")
        prompt = [turn | {"content": text} for turn, text in zip(row.prompt, turns, strict=True)]
        return row.decide(sent.decision, answer, prompt, **more)

    def undo(self, sent: Undoing) -> dict[str, Any]:
        """Take back what was decided `at` that time, or else a row's last decision. Returns the first of the rows."""
        if sent.at:
            removed = remove_decisions(self.file, lambda each: each.at == sent.at)
        else:
            match = self.matches.by_row.get(sent.id)
            meant = match.decision if match else self.lost.get(sent.id)
            is_seen = meant is not None and _digest(meant) == sent.seen
            removed = remove_decisions(self.file, lambda each: is_seen and each == meant)
        return {"rows": len(removed), "id": removed[0].row if removed else None}


def _list_texts(choices: Sequence[Choice], match: Match | None = None) -> list[str]:
    """Return the texts with every rewrite taken, or those of the row's decision."""
    if match is None or not match.is_applied or match.decision.text is None:
        return [each.reference if each.rewrite is None else each.rewrite for each in choices]
    decided = {each.turn: each.text for each in match.decision.turns}
    return [*(decided.get(index, each.reference) for index, each in enumerate(choices[:-1])), match.decision.text]


def _digest(decision: Decision) -> str:
    return digest(decision.model_dump())


def _describe_decision(decision: Decision, state: str) -> dict[str, Any]:
    """`state`: current, stale or lost."""
    texts = {name: getattr(decision, name) for name in ("id", "question", "reference", "text", "note")}
    shown = {name: rows.whole(text) for name, text in texts.items() if text is not None}
    about = {"kind": decision.decision, "words": DECIDED[decision.decision], "line": decision.line, "state": state}
    return shown | about | {"turns": [rows.whole(each.text) for each in decision.turns], "seen": _digest(decision)}
