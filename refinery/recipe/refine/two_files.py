"""`refinery diagnose BEFORE AFTER` and `refinery view BEFORE AFTER`: two files of rows, paired by question.

The pairs are stored under a small spec, so every command on specs works for them. Notes say which rows have no pair.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, chdir, contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from refinery import diagnostics
from refinery.checks.language import is_english
from refinery.data.formats.decisions import name_decisions
from refinery.data.settings import SourceSpec
from refinery.data.sources import Reading, locate_rows
from refinery.diagnostics._pairs import Pair, Pairs, spooled
from refinery.errors import UserError
from refinery.graph.points import read_points
from refinery.graph.run import run_graph
from refinery.models.encoder import DEFAULT, MULTILINGUAL
from refinery.ops.pair_answers import pair_rows
from refinery.pipeline.diagnose import Diagnosis, Measured
from refinery.recipe.columns import choose_columns
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block
from refinery.recipe.spec_file import format_command, name_after, read_command, set_aside, write_spec
from refinery.records import Example
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.store.store import Store

STEP = "paired"


@dataclass(frozen=True)
class _File:
    path: str
    keys: dict[str, Any]
    """Of its source."""
    rows: list[Example]
    numbers: dict[str, int]
    """Each row's number in the file, from 0, by its id."""
    notes: list[str]

    def locate(self, ids: list[str]) -> dict[str, str]:
        places = locate_rows(SourceSpec.model_validate(self.keys), [self.numbers[each] for each in ids])
        return {each: places[self.numbers[each]] for each in ids}


@dataclass(frozen=True)
class TwoFiles:
    before: _File
    after: _File
    options: RowOptions
    pairs: Pairs
    partners: dict[str, str]
    """The id in `after` of each pair, whose own is that in `before`."""
    notes: list[str]

    def glance(self) -> Measured:
        """Return the measures that take no time."""
        return self._describe(diagnostics.glance(self.pairs), [])

    def store(self) -> Spec:
        """Write the spec, or find the one that was written for these files, and bring its store up to date."""
        paths = self.before.path, self.after.path
        target = Path(f"{name_after(paths[0])[:35]}_and_{name_after(paths[1])[:35]}.yaml")
        command = format_command("view", *paths, **asdict(self.options))
        earlier = read_command(target)
        if target.exists() and earlier[:2] != ["refinery", "view"]:
            raise UserError(f"{target} exists, and is never overwritten; move it away")
        if earlier[3:] and format_command(*earlier[1:]) != command:
            old, decisions = set_aside(target), name_decisions(target)
            if earlier[3] != self.after.path and Path(earlier[3]).exists() and decisions.exists():  # else it was moved
                self.notes.append(f"the decisions on {earlier[3]} are now in {decisions.rename(name_decisions(old))}")
        if not target.exists():
            english = is_english([f"{pair.question} {pair.raw}" for pair in self.pairs.sample(500)])
            step = {"op": "pair_answers", "from": ["source", "after"], "encoder": DEFAULT if english else MULTILINGUAL}
            sources = Block(source=self.before.keys, sources=Block(after=self.after.keys))
            write_spec(target, command, Block(sources, graph=Block({STEP: step})), None)
        spec = load_spec(target)
        run_graph(spec, Store(spec.store_path), point="")
        return spec

    @contextmanager
    def opened(self) -> Iterator[Diagnosis]:
        """Store the pairs for measuring; in a folder that is read-only, only for the block."""
        with ExitStack() as stack:
            files = self
            if not os.access(".", os.W_OK):
                files = replace(self, before=_make_absolute(self.before), after=_make_absolute(self.after))
                stack.enter_context(chdir(stack.enter_context(TemporaryDirectory())))
            diagnostics.tell("storing the rows")
            spec = files.store()
            store = Store(spec.store_path)
            yield Diagnosis(store, spec, {step["name"]: step for step in read_points(store, spec)[0].steps})

    def word(self, measured: Measured) -> Measured:
        """Return the measures of the stored pairs in terms of the two files."""
        self._place_doubts(measured)
        notes = [note for note in measured.notes if not note.startswith(("without lengths in tokens", "no model"))]
        return replace(self._describe(measured.rows, notes), groupings=measured.groupings)

    def _describe(self, rows: list[Any], notes: list[str]) -> Measured:
        unpaired = len(self.after.rows) - len(self.pairs)
        return Measured(self.before.path, self.after.path, len(self.pairs), 0, unpaired, 0, rows, self.notes + notes)

    def _place_doubts(self, measured: Measured) -> None:
        """Name each doubtful row by its line in `after`."""
        doubts = [doubt for row in measured.rows for doubt in row["detail"].get("doubts", ())]
        places = self.after.locate([self.partners[doubt["id"]] for doubt in doubts])
        for doubt in doubts:
            doubt["id"] = places[self.partners[doubt["id"]]]


def _make_absolute(file: _File) -> _File:
    return replace(file, keys=file.keys | {"path": str(Path(file.path).expanduser().absolute())})


def pair_files(before: Path | str, after: Path | str, **options: Any) -> TwoFiles:
    """`options`: prompt_column, answer_column, prompt and answer, as in `refinery.init`, for both files. Raises
    UserError if a file cannot be read, or no question is in both."""
    given = RowOptions(**options)
    old, new = _read_file(str(before), given), _read_file(str(after), given)
    partners: dict[str, str] = {}

    def list_pairs() -> Iterator[Pair]:
        for row, partner in pair_rows(old.rows, new.rows):
            if partner:
                partners[row.id] = partner.id
                yield Pair(row.id, row.answer, partner.answer, row.answer, False, row.question, row.conversation)

    if not len(pairs := spooled(list_pairs())):
        raise UserError(f"{after}: none of its questions is in {before}; name their column with --prompt-column")
    notes, paired = old.notes + new.notes, set(partners.values())
    if unpaired := [row.id for row in new.rows if row.id not in paired]:
        first = new.locate(unpaired[:1])[unpaired[0]]
        notes.append(f"{len(unpaired):,} rows of {after} have no pair in {before} (the first: {first})")
    if left := len(old.rows) - len(pairs):
        notes.append(f"{left:,} rows of {before} have no pair in {after}")
    return TwoFiles(old, new, given, pairs, partners, notes)


def _read_file(path: str, options: RowOptions) -> _File:
    keys = {"path": path, **choose_columns(path, options).keys, "on_bad_row": "drop"}
    keys["split"] = {"train": 1.0, "as_marked": False}
    rows, numbers, bad = [], {}, []
    with Reading(SourceSpec.model_validate(keys), path) as reading:
        for number, outcome in enumerate(reading.outcomes()):
            if outcome.example:
                rows.append(outcome.example)
                numbers[outcome.example_id] = number
            else:
                bad.append(f"{outcome.reason} at {outcome.detail}")
    notes = [f"{len(bad):,} rows of {path} cannot be read (the first: {bad[0]})"] if bad else []
    return _File(path, keys, rows, numbers, notes)


def store_files(before: Path | str, after: Path | str, log: Callable[[str], None], **options: Any) -> Spec:
    """Return the spec under which the pairs of two files are stored."""
    files = pair_files(before, after, **options)
    spec = files.store()
    for note in files.notes:
        log(f"note: {note}")
    return spec
