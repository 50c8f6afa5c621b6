"""Take up as decisions what a person has changed in the refined file or the questions file.

A copy of that file as it was written lies beside the store. Both are read alike, so only a person's changes differ.
"""

import shutil
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from difflib import SequenceMatcher
from pathlib import Path

from pydantic import BaseModel

from refinery.data import files
from refinery.data.formats.decisions import Decision, add_decisions
from refinery.data.formats.write_back import APART
from refinery.data.settings import SourceSpec, SplitSpec
from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.ops._review.rows import ReviewRow, list_rows, read_examples, read_own_id
from refinery.records import Example, Message, digest, file_digest
from refinery.spec.spec import Spec
from refinery.store import history
from refinery.store.store import Store

ALIKE = 0.6
"""From this likeness on, a row with another question and another answer is still the one that stood there."""


class WrittenFile(BaseModel):
    path: str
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
            shutil.copytree(path, copy)
        else:
            shutil.copyfile(path, copy)
        _save_record(spec, written)


def _save_record(spec: Spec, written: WrittenFile) -> None:
    written = written.model_copy(update={"digest": _digest_files(Path(written.path))})
    new = _find_record(spec).with_suffix(".new")
    new.write_text(written.model_dump_json(exclude_unset=True, by_alias=True), "utf-8")
    new.replace(_find_record(spec))


def take_up_edits(spec: Spec, log: Callable[[str], None]) -> None:
    """Add a decision for each row that was edited or deleted. Raises UserError if an edit has broken a row."""
    written = read_record(spec)
    if written is None or spec.decisions_file is None or not spec.store_path.exists():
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
    changes = {written.ids[index]: row for index, row in found.edited.items() if index < len(written.ids)}
    deleted = [written.ids[index] for index in found.deleted if deletes and index < len(written.ids)]
    decisions = _decide(store, written, changes, deleted)
    if decisions:
        add_decisions(spec.decisions_file, decisions, spec.store_path)
        drops = sum(each.decision == "drop" for each in decisions)
        counts = f"{len(decisions) - drops:,} edited and {drops:,} deleted rows"
        log(f"{counts} of {path} are now decisions in {spec.decisions_file}")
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
    """The file may have been sorted too. Each key in turn pairs rows that are still alone."""
    keys: list[Callable[[Example], object]] = [
        lambda row: (read_own_id(row.meta), row.conversation, row.response),
        lambda row: read_own_id(row.meta),
        lambda row: row.conversation,
        lambda row: row.response,
    ]
    alone, fresh, edited = dict(enumerate(old)), list(new), {}
    for key in keys:
        waiting: dict[object, deque[int]] = defaultdict(deque)
        for index, row in alone.items():
            waiting[key(row)].append(index)
        waiting.pop(None, None)
        unpaired = []
        for row in fresh:
            if not waiting.get(key(row)):
                unpaired.append(row)
            elif _differ(alone.pop(index := waiting[key(row)].popleft()), row):
                edited[index] = row
        fresh = unpaired
    added = len(fresh)
    for (index, before), after in zip(list(alone.items()), fresh, strict=False):
        one, other = (f"{row.question} {row.response}" for row in (before, after))
        if SequenceMatcher(None, one, other, autojunk=False).ratio() >= ALIKE:
            edited[index] = after
            del alone[index]
            added -= 1
    return _Alignment(edited, list(alone), added)


def _differ(old: Example, new: Example) -> bool:
    """An editor or a spreadsheet may change the line ends of every row."""
    return any(
        one.strip().splitlines() != other.strip().splitlines()
        for one, other in ((old.conversation, new.conversation), (old.response, new.response))
    )


def _decide(store: Store, written: WrittenFile, edited: dict[str, Example], deleted: Iterable[str]) -> list[Decision]:
    deleted, at = set(deleted), datetime.now(UTC).isoformat()
    sources = [step["fingerprint"] for step in history.list_lineage(store, written.step) if not step["upstream"]]
    given = read_examples(store, sources, list(edited))
    note, decisions = f"taken from {written.path}", []
    for row in list_rows(store, written.step):
        if row.example.id in deleted:
            decisions.append(row.decide("drop", note=note, at=at))
        elif new := edited.get(row.example.id):
            prompt = _pick_turns(row, given.get(row.example.id), new)
            decisions.append(row.decide("edit", new.response.strip(), prompt, note=note, at=at))
    return decisions


def _pick_turns(row: ReviewRow, given: Example | None, new: Example) -> list[Message]:
    """A turn that is the source's own must not undo what a step has removed from it."""
    source_turns = given.prompt if given else row.prompt
    if not len(row.prompt) == len(source_turns) == len(new.prompt):
        return row.example.prompt
    turns = zip(row.prompt, source_turns, new.prompt, strict=True)
    return [own if edited == source else edited for own, source, edited in turns]
