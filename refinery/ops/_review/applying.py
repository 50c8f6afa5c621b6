"""What the decisions make of a step's rows."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from refinery.data.turns import walk_texts
from refinery.ops._review.matching import Match, Matches
from refinery.records import UNFINISHED, WITHHELD, Example, Outcome
from refinery.store import history
from refinery.store.store import Store

REASONS = ACCEPTED, ORIGINAL, EDITED, DROPPED = "accepted", "original_kept", "edited", "dropped_in_review"


def decide_rows(store: Store, fingerprint: str, matches: Matches) -> dict[str, Outcome]:
    """Return the outcome of each row that a decision reaches, by id. `matches`: among the rows of this step."""
    is_raw = not _has_new_texts(store, fingerprint)
    applied = {}
    for row_id, match in matches.by_row.items():
        is_about_rewrite = match.decision.decision in ("accept", "keep") and not match.row.is_left_out
        if match.is_applied and not (is_raw and is_about_rewrite):
            applied[row_id] = match
    decided = {row_id: each for row_id, match in applied.items() if (each := _apply_decision(match))}
    if applied and any(step["op"] in ("reword", "mix") for step in history.list_lineage(store, fingerprint)):
        decided |= _pass_on_to_copies(store, fingerprint, applied, decided)
    return decided


def _has_new_texts(store: Store, fingerprint: str) -> bool:
    """Else it is a baseline's data, which must get no rewrite."""
    steps = [step["fingerprint"] for step in history.list_lineage(store, fingerprint)]
    sql = """SELECT 1 AS one FROM outcomes WHERE list_contains(?::VARCHAR[], step)
             AND (NOT as_given OR fell_back OR action = 'created') LIMIT 1"""
    return bool(store.query(sql, [steps]))


def _apply_decision(match: Match) -> Outcome | None:
    """None for a row that stays left out."""
    decision, row = match.decision, match.row
    scores = {"line": decision.line}
    if decision.decision == "drop":
        return None if row.is_left_out else Outcome(row.example.id, "dropped", DROPPED, None, scores)
    if match.is_stale and row.is_left_out:
        return None
    prompt = [dict(turn) for turn in row.prompt]
    if decision.decision == "keep":
        example = replace(_with_text(row.example, row.example.answer), prompt=prompt, fell_back=True)
        return Outcome(example.id, "created" if row.is_left_out else "fell_back", ORIGINAL, example, scores)
    for each in decision.turns:
        prompt[each.turn]["content"] = each.text
    example = replace(_with_text(row.example, decision.text or ""), prompt=prompt)
    if decision.decision == "edit":
        example = _as_edited(example, [each.reference for each in decision.turns])
    reason = EDITED if decision.decision == "edit" else ACCEPTED
    return Outcome(example.id, "created" if row.is_left_out else "changed", reason, example, scores)


def _with_text(example: Example, text: str) -> Example:
    meta = example.meta
    if text != example.response and meta.get(UNFINISHED):
        meta = meta | {UNFINISHED: False}
    return replace(example, response=text, candidates=(), fell_back=False, meta=meta)


def _as_edited(example: Example, old_turns: Sequence[str] = ()) -> Example:
    """The text becomes the reference too: a teacher or a reward reads that, and it may be what was wrong. Exports
    leave out the columns that hold the old texts."""
    old = [text for text in (*old_turns, example.answer) if text.strip() and text != example.response]
    stale = {name for name, value in example.meta.items() for text in walk_texts(value) if text in old}
    withheld = sorted({*stale, *(example.meta.get(WITHHELD) or ())})
    return replace(example, answer=example.response, meta=example.meta | ({WITHHELD: withheld} if withheld else {}))


def _pass_on_to_copies(
    store: Store, fingerprint: str, matches: Mapping[str, Match], own: Mapping[str, Outcome]
) -> dict[str, Outcome]:
    """A row's further wordings teach its answer too. They go with it, and an answer that is changed in one of them is
    changed in all, whatever was decided on them before."""
    rows = [each.example for _, each in store.stream(fingerprint, split="train") if each.example]
    answers = {row.id: row.answer for row in rows}

    def find_first(row: Example) -> str:
        return next((parent for parent in row.parents if answers.get(parent) == row.answer), row.id)

    leading: dict[str, Match] = {}
    for row_id, match in sorted(matches.items(), key=lambda each: each[1].decision.line):
        first, decision = find_first(match.row.example), match.decision
        has_new_answer = decision.text not in (None, match.row.example.response)
        is_gone = first in matches and matches[first].decision.decision == "drop"
        if row_id == first or (has_new_answer and not is_gone):
            leading[first] = match
    decided = {}
    for row in rows:
        first = find_first(row)
        if first not in leading:
            continue
        match, has_other_answer = leading[first], False
        if row.id in matches:
            example = own[row.id].example if row.id in own else row
            if example is None or matches[row.id].decision.line >= match.decision.line:
                continue
            has_other_answer, row = example.response != row.response, replace(row, prompt=example.prompt)
        decision, is_of_first = match.decision, match.row.example.id == first
        scores = {"line": decision.line}
        if is_of_first and (decision.decision == "drop" or decision.turns):  # they word the old question
            decided[row.id] = Outcome(row.id, "dropped", DROPPED, None, scores)
        elif decision.decision == "keep":
            decided[row.id] = Outcome(row.id, "fell_back", ORIGINAL, row.fall_back(), scores)
        elif decision.decision == "accept" and (has_other_answer or decision.text != match.row.example.response):
            decided[row.id] = Outcome(row.id, "changed", ACCEPTED, _with_text(row, decision.text or ""), scores)
        elif decision.decision == "edit" and decision.text:
            edited = _as_edited(_with_text(row, decision.text))
            decided[row.id] = Outcome(row.id, "changed", EDITED, edited, scores)
    return decided


def overrule(outcomes: Iterable[Outcome], decided: Mapping[str, Outcome], *, adds: bool = True) -> Iterator[Outcome]:
    """Yield a step's outcomes with the decided ones in their places. `adds`: then also the rows that a person took
    although a check had left them out."""
    for outcome in outcomes:
        new = decided.get(outcome.example_id)
        if new is None or outcome.example is None:
            yield outcome
        elif new.example is None:
            yield new
        else:  # a preference pair has its rejected answer among the columns
            yield replace(new, example=replace(new.example, meta=outcome.example.meta | new.example.meta))
    if adds:
        yield from (each for each in decided.values() if each.action == "created")


def read_decided(store: Store, fingerprint: str) -> dict[str, Outcome]:
    """Return the result of `decide_rows` as a step `review` has stored it."""
    return {each.example_id: each for _, each in store.stream(fingerprint) if each.reason in REASONS}


def correct_items(items: Iterable[Example], decided: Mapping[str, Outcome]) -> Iterator[Example]:
    """A test that asks trained rows again, or their held-out wordings, must not expect what a person has corrected."""
    for item in items:
        outcome = next((decided[each] for each in (item.id, *item.parents) if each in decided), None)
        if outcome is None:
            yield item
        elif outcome.example and outcome.reason == EDITED:
            text = outcome.example.answer
            prompt = outcome.example.prompt if outcome.example_id == item.id else item.prompt
            yield replace(item, prompt=prompt, answer=text, response=text)
        elif outcome.example:
            yield item
