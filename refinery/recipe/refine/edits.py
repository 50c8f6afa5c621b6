"""Take up as decisions what a person has changed in the refined file or the questions file.

A copy of that file as it was written lies beside the store. Both are read alike, so only a person's changes differ.
"""

import shutil
from bisect import bisect
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from difflib import SequenceMatcher
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from refinery.data import files
from refinery.data.formats.decisions import Decision, add_decisions, read_decisions
from refinery.data.formats.write_back import APART
from refinery.data.settings import SourceSpec, SplitSpec
from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.files.atomic import writing_atomically
from refinery.ops._review.matching import match_decisions
from refinery.ops._review.rows import ReviewRow, list_rows, read_examples, read_own_id
from refinery.records import Example, Message, digest, file_digest
from refinery.spec.spec import Spec
from refinery.store import history
from refinery.store.store import Store

ALIKE = 0.6
"""From this likeness on, a row with another question and another answer is still the one that stood there."""
NEAR = 20
"""Unpaired rows on each side of its place with which such a row is compared."""

type Changes = dict[str, tuple[Example, Example] | None]
"""By a row's id: the row in the file as it was written and as it is now, or None if it is deleted."""


class WrittenFile(BaseModel):
    path: str
    spec: str = ""
    """The name of its spec's file. A copy of the spec may share the store, but has other decisions."""
    whole: bool = False
    source: SourceSpec
    """How its rows are read."""
    step: str
    """The fingerprint of the step that they came from, before any review."""
    ids: list[str]
    """Of its readable rows, in order."""
    digest: str = ""
    """Of the file as it was written, or as it was when its edits were last taken up."""


def _find_record(spec: Spec) -> Path:
    return spec.store_path.parent / ".written" / "record.json"


def _find_copy(spec: Spec, written: WrittenFile) -> Path:
    return _find_record(spec).with_name("rows") / Path(written.path).name


def _name_file(spec: Spec) -> str:
    return spec._file.name if spec._file else ""


def _digest_files(path: Path) -> str:
    return digest([file_digest(file) for file in files.files_of(path)[0]])


def read_record(spec: Spec) -> WrittenFile | None:
    record = _find_record(spec)
    return WrittenFile.model_validate_json(record.read_bytes()) if record.is_file() else None


def remember_file(spec: Spec, store: Store, written: WrittenFile) -> None:
    path, copy = Path(written.path), _find_copy(spec, written)
    with store.privately():
        _find_record(spec).unlink(missing_ok=True)  # a kill must not leave it beside another copy
        shutil.rmtree(copy.parent, ignore_errors=True)
        copy.parent.mkdir(parents=True)
        if path.is_dir():
            shutil.copytree(path, copy, copy_function=shutil.copyfile)  # its time is that of writing
        else:
            shutil.copyfile(path, copy)
        _save_record(spec, written)


def _save_record(spec: Spec, written: WrittenFile) -> None:
    written = written.model_copy(update={"spec": _name_file(spec), "digest": _digest_files(Path(written.path))})
    with writing_atomically(_find_record(spec)) as partial:
        partial.write_text(written.model_dump_json(exclude_unset=True, by_alias=True), "utf-8")


def take_up_edits(spec: Spec, log: Callable[[str], None]) -> None:
    """Add a decision for each row that was edited or deleted. Raises UserError if an edit has broken a row."""
    written = read_record(spec)
    if written is None or written.spec != _name_file(spec) or not (spec.decisions_file and spec.store_path.exists()):
        return
    path = Path(written.path)
    if not any(file.stat().st_size for file in files.files_of(path)[0]) or _digest_files(path) == written.digest:
        return
    old, unreadable_before = _read_rows(written.source, _find_copy(spec, written))
    try:
        new, unreadable = _read_rows(written.source, path)
    except UserError as error:
        raise UserError(f"{error}; mend it so that your edits are taken up, or move it away") from None
    if len(unreadable) > len(unreadable_before):
        line = next(each for each in unreadable if each.rpartition("/")[2] not in _name_places(unreadable_before))
        raise UserError(f"{line}: this edited row cannot be read; mend it, or move the file away")
    found = _align_rows(old, new)
    store = Store(spec.store_path, read_only=True)
    deletes = 2 * len(found.deleted) <= len(old)  # else it is rather an excerpt, or another file
    edited = {index: row for index, row in found.edited.items() if index < len(written.ids)}
    reshaped = [row for index, row in edited.items() if len(row.prompt) != len(old[index].prompt)]
    changes: Changes = {written.ids[index]: None for index in found.deleted if deletes and index < len(written.ids)}
    for index, row in edited.items():
        if len(row.prompt) == len(old[index].prompt):
            changes[written.ids[index]] = old[index], row
    decisions, clashes = _decide(store, spec, written, changes)
    if decisions:
        add_decisions(spec.decisions_file, [*decisions, *(each for each, wins in clashes if wins)], spec.store_path)
        drops = sum(each.decision == "drop" for each in decisions)
        counts = f"{len(decisions) - drops:,} edited and {drops:,} deleted rows"
        log(f"{counts} of {path} are now decisions in {spec.decisions_file}")
    if clashes:
        place = f"{spec.decisions_file}:{clashes[0][0].line}"
        log(f"warning: {len(clashes):,} rows were changed both in {path} and in review; the later counts (see {place})")
    if held_out := len(changes) - len(decisions):
        log(f"warning: {held_out:,} changed rows of {path} are held out or left out, so not taken up; edit the source")
    if reshaped:
        log(f"warning: {len(reshaped):,} rows of {path} have more or fewer turns and are not taken up; edit the source")
    if not deletes:
        log(f"warning: {path} lacks most of its rows, which are not taken as dropped; drop them in the viewer")
    if found.added:
        log(f"warning: {found.added:,} rows of {path} are new, and are not taken up; add them to the source")
    with store.privately():
        _save_record(spec, written)


def _name_places(details: Sequence[str]) -> set[str]:
    return {each.rpartition("/")[2] for each in details}


def _read_rows(source: SourceSpec, path: Path) -> tuple[list[Example], list[str]]:
    """Return the readable rows, each with its new text as the response, and the places of the others."""
    keys = {"path": str(path), "on_bad_row": "drop", "limit": None, "validation_path": None}
    outcomes = read_source(source.model_copy(update=keys | {"split": SplitSpec(train=1, as_marked=False)}))
    rows = [each.example for each in outcomes if each.example]
    unreadable = [each.detail for each in outcomes if each.example is None]
    return [row.with_response(row.meta.get(APART) or row.answer) for row in rows], unreadable


@dataclass(frozen=True)
class _Alignment:
    edited: dict[int, Example]
    """The new row, by the index of the old."""
    deleted: list[int]
    added: int


def _align_rows(old: Sequence[Example], new: Sequence[Example]) -> _Alignment:
    """The file may have been sorted or renumbered too. Each key in turn pairs rows that are still alone."""
    exact: list[Callable[[Example], object]] = [
        lambda row: (row.conversation, row.response, _join_columns(row)),
        lambda row: (row.conversation, row.response, read_own_id(row.meta)),
        lambda row: (row.conversation, row.response),
    ]
    partial: list[Callable[[Example], object]] = [
        lambda row: (row.conversation, _join_columns(row)),
        lambda row: row.conversation,
        lambda row: read_own_id(row.meta),
        lambda row: row.response,
        lambda row: next((turn["content"] for turn in row.prompt if turn["role"] == "user"), None),
    ]
    alone, fresh, pairs = dict(enumerate(old)), dict(enumerate(new)), {}
    for key in [*exact, *partial]:
        olds, news = _group_rows(alone, key), _group_rows(fresh, key)
        for value, places in news.items():
            if key in exact or len(olds.get(value, ())) == len(places):  # else it is open which row is which
                for index, place in zip(olds.get(value, ()), places, strict=False):
                    del alone[index]
                    pairs[index] = fresh.pop(place)
    waiting = list(alone)
    for place, row in list(fresh.items()):
        after = bisect(waiting, place)
        near = [each for each in waiting[max(0, after - NEAR) : after + NEAR] if each in alone]
        likeness, index = max(((_measure_likeness(alone[each], row), each) for each in near), default=(0, 0))
        if likeness >= ALIKE:
            del alone[index]
            pairs[index] = fresh.pop(place)
    edited = {index: row for index, row in pairs.items() if _differ(old[index], row)}
    return _Alignment(edited, list(alone), len(fresh))


def _group_rows(rows: Mapping[int, Example], key: Callable[[Example], object]) -> dict[object, list[int]]:
    groups = defaultdict(list)
    for index, row in rows.items():
        groups[key(row)].append(index)
    groups.pop(None, None)
    return groups


def _join_columns(row: Example) -> str:
    """Without those that repeat the answer."""
    return " ".join(str(value) for value in row.meta.values() if value != row.response)


def _measure_likeness(old: Example, new: Example) -> float:
    one, other = (f"{row.question} {row.response} {_join_columns(row)}".split() for row in (old, new))
    return SequenceMatcher(None, one, other, autojunk=False).ratio()


def _differ(old: Example, new: Example) -> bool:
    return not (_is_same(old.conversation, new.conversation) and _is_same(old.response, new.response))


def _is_same(old: str, new: str) -> bool:
    """An editor or a spreadsheet may change the line ends of every row."""
    return old.strip().splitlines() == new.strip().splitlines()


def _decide(
    store: Store, spec: Spec, written: WrittenFile, changes: Changes
) -> tuple[list[Decision], list[tuple[Decision, bool]]]:
    """Return the new decisions; and those of the viewer that they clash with, each with whether it is the later."""
    assert spec.decisions_file
    rows = [row for row in list_rows(store, written.step) if row.example.id in changes]
    earlier = match_decisions(read_decisions(spec.decisions_file), rows).by_row
    sources = [step["fingerprint"] for step in history.list_lineage(store, written.step) if not step["upstream"]]
    given = read_examples(store, sources, list(changes))
    written_at, saved_at = _find_time(_find_copy(spec, written)), _find_time(Path(written.path))
    more: dict[str, Any] = {"note": f"taken from {written.path}", "at": datetime.now(UTC).isoformat()}
    decisions, clashes = [], []
    for row in rows:
        match, change = earlier.get(row.example.id), changes[row.example.id]
        before = match.decision if match and match.is_applied else None
        if change is None:
            decisions.append(row.decide("drop", **more))
        else:
            prompt = _pick_turns(row, given.get(row.example.id), *change, before)
            decisions.append(row.decide("edit", _pick_answer(row, *change, before), prompt, **more))
        is_unseen = before and (before.at or "") > written_at and before.note != more["note"]
        if before and is_unseen and _clash(before, change):
            clashes.append((before, (before.at or "") > saved_at))
    return decisions, clashes


def _find_time(path: Path) -> str:
    return datetime.fromtimestamp(max(file.stat().st_mtime for file in files.files_of(path)[0]), UTC).isoformat()


def _clash(decision: Decision, change: tuple[Example, Example] | None) -> bool:
    """A question that is mended in the file goes well with an answer that is chosen in the viewer."""
    if change is None or decision.decision == "drop":
        return (change is None) != (decision.decision == "drop")
    old, new = change
    has_new_turns = not _is_same(old.conversation, new.conversation)
    return not _is_same(old.response, new.response) or (has_new_turns and bool(decision.turns))


def _pick_answer(row: ReviewRow, old: Example, new: Example, before: Decision | None) -> str:
    if before is None or before.decision == "drop" or not _is_same(old.response, new.response):
        return new.response.lstrip("\r\n").rstrip()
    return before.text or row.example.answer


def _pick_turns(
    row: ReviewRow, given: Example | None, old: Example, new: Example, before: Decision | None
) -> list[Message]:
    """A turn that is the source's own must not undo what a step has removed from it."""
    source_turns = given.prompt if given else row.prompt
    if not len(row.prompt) == len(source_turns) == len(new.prompt):
        return row.example.prompt
    picked = [
        own if now == source else now for own, source, now in zip(row.prompt, source_turns, new.prompt, strict=True)
    ]
    for each in before.turns if before else ():
        if old.prompt[each.turn] == new.prompt[each.turn]:
            picked[each.turn] = picked[each.turn] | {"content": each.text}
    return picked
