"""Write a source's file again with other answers.

The file is read once more and copied, and only the texts that change are replaced. editor.py decides which these are;
each format has a function that puts them in their places, and returns notes on whatever it could not keep.

    JSON        every other byte stays: escapes, spacing, NaN, 1.10, broken lines. Rows that are taken out of an object
                are spelt as they were
    CSV, TSV    every other byte stays: separator, quotes, line ends, titles, rows that are too short. A refined row
                whose quotes break the rules is quoted anew. Only a new answer gets a space before a formula's sign
    YAML        comments, quotes and blocks stay. An alias of a refined answer is written out, so that its row keeps
                the old text
    paragraphs  every other byte stays. A new answer loses a line break that would begin another row
    Parquet     the schema and metadata stay, and so label names, the index and time zones. A row group of over 10,000
                rows is split
    a workbook  as CSV it is in UTF-8, from its header on, without empty rows and columns. A merged cell is repeated in
                each of its rows. `--to NAME.xlsx` asks for the whole workbook

A row that a person has dropped leaves the file; in a whole workbook its cells are emptied, so that formulas keep their
references.

A text keeps its encoding and byte order mark.
"""

import os
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Literal

from refinery.data import Raw, files
from refinery.data.content import PACKERS, Content, look, unchanged, without_packing
from refinery.data.formats.write_back import delimited, json_files, texts, workbook
from refinery.data.formats.write_back.editor import APART as APART
from refinery.data.formats.write_back.editor import Editor, refuse_tokens
from refinery.data.formats.write_back.editor import NewTexts as NewTexts
from refinery.data.formats.write_back.editor import NewTurns as NewTurns
from refinery.data.formats.write_back.editor import Removed as Removed
from refinery.data.formats.write_back.editor import replace_answer as replace_answer
from refinery.data.formats.write_back.json_text import format_json, patch_json
from refinery.data.formats.write_back.splicing import save_text
from refinery.data.settings import SourceSpec
from refinery.data.sources import plain, read_raw_rows, train_files
from refinery.errors import UserError, list_some
from refinery.files import outputs

Format = Literal["lines", "array", "yaml", "table", "parquet"]
SUFFIXES: dict[Format, str] = {
    "lines": ".jsonl",
    "array": ".json",
    "yaml": ".yaml",
    "table": ".csv",
    "parquet": ".parquet",
}
_FORMATS: dict[files.Syntax, Format] = {
    "json_lines": "lines",
    "json_values": "array",
    "yaml": "yaml",
    "parquet": "parquet",
}


@dataclass(frozen=True)
class Written:
    rows: int
    apart: int
    """New answers that are in the column APART."""
    unreadable: int
    """Rows of the source that cannot be parsed."""
    notes: list[str] = field(default_factory=list)
    """All that differs from the source besides its answers, and the copies of these that do not."""
    unplaced: int = 0
    """Rows that stay as they were, since one of their new texts has no place."""


# ---- the file's name


def find_format(path: Path) -> Format:
    """A workbook becomes CSV; a folder or a pattern, one file of JSON lines."""
    return _FORMATS.get(files.detect_syntax(look(path)), "table") if path.is_file() else "lines"


def choose_suffix(path: Path, *, whole: bool = False) -> str:
    """Return how the new file's name ends; "" for a folder. Raises UserError if the source cannot come back `whole`."""
    suffix = without_packing(path).suffix if path.is_file() else ""
    if not whole:
        return suffix if suffix and suffix.lower() not in files.SHEETS else SUFFIXES[find_format(path)]
    if files.is_saved(path):
        raise UserError(f"--whole: {path} was written by save_to_disk; save it with to_parquet, and refine that file")
    for file in files.files_of(path)[0]:
        if file.suffix.lower() in files.SHEETS and not workbook.can_write_whole(file):
            raise UserError(f"--whole: {file} cannot be written in its own format; save it as .xlsx, and refine that")
    return suffix + path.suffix * bool(_choose_packer(path)) if path.is_file() else ""


def _choose_packer(path: Path) -> Callable[..., Any] | None:
    """A file named rows.parquet.gz is compressed inside."""
    return None if path.stem.lower().endswith(".parquet") else PACKERS.get(path.suffix.lower())


def place_files(sources: list[Path], folder: Path) -> dict[Path, Path]:
    """Return where each of a source's files goes if it comes back whole, as `folder`."""
    root = os.path.commonpath([file.absolute().parent for file in sources])
    return {file: folder / file.absolute().relative_to(root) for file in sources}


# ---- writing


def check_writable(source: SourceSpec) -> None:
    """Raise UserError, before anything is paid for, if the first rows show that `write_back` would refuse."""
    for raw in islice(read_raw_rows(source), 1000):
        refuse_tokens(raw)


def write_back(source: SourceSpec, answers: Iterable[NewTexts], to: Path, *, whole: bool = False) -> Written:
    """`answers`: for each row in turn its new texts, or None to keep it. `whole`: a workbook, a JSON object or a
    folder comes back as such. Replaces `to` once all is written, compressed if its name says so. Raises UserError if
    that fails."""
    path, sources, editor = Path(source.path or "").expanduser(), train_files(source)[0], Editor(source, answers)
    if path.is_file() or (whole and sources):
        places = {path: to} if path.is_file() else place_files(sources, to)
        notes = []
        for file, place in places.items():
            with replacing(place, keep_in=to.absolute().parent) as new, unchanged([file]):
                notes += _write_file(look(file), editor, new, whole=whole)
        fate = "stay as they were"
    else:
        converted: list[str] = []
        with replacing(to) as new, unchanged(sources):
            save_text(_join_as_lines(source, sources, editor, converted), new)
        cure = "; --whole gives a folder of the same files back" * bool(sources)
        note = f"{list_some(converted)}: written as JSON lines, which keep no types, NaN, bytes or metadata{cure}"
        notes, fate = (
            [note] * bool(converted),
            "are left out unless they are JSON" if converted else "stay as they were",
        )
    notes += [f"the rows of {source.validation_path} are not in {to}"] * bool(source.validation_path)
    notes = [*_describe_edits(editor, fate), *dict.fromkeys(notes)]
    return Written(editor.rows, editor.apart, editor.unreadable, notes, editor.unplaced_rows)


def _write_file(content: Content, editor: Editor, to: Path, *, whole: bool) -> list[str]:
    writers: dict[files.Syntax, Callable[[Content, Editor, Path], list[str]]] = {
        "json_lines": json_files.write_lines,
        "json_values": partial(json_files.write_values, whole=whole),
        "delimited": delimited.write_delimited,
        "workbook": workbook.write_workbook if whole else workbook.write_sheet,
        "parquet": _write_parquet,
        "yaml": texts.write_yaml,
        "paragraphs": texts.write_paragraphs,
    }
    return writers[files.detect_syntax(content, editor.source.layout)](content, editor, to)


def _write_parquet(content: Content, editor: Editor, to: Path) -> list[str]:
    from refinery.data.formats.write_back.parquet_file import write_parquet  # pyarrow is slow to import

    return write_parquet(content, editor, to)


@contextmanager
def replacing(to: Path, keep_in: Path | None = None) -> Iterator[Path]:
    """As `outputs.replacing`; what is written is then compressed if the name says so."""
    try:
        with outputs.replacing(to, keep_in=keep_in) as new:
            plain_file = new.with_name(f"{new.name}.plain")
            yield plain_file
            if pack := _choose_packer(to):
                with plain_file.open("rb") as unpacked, pack(new, "wb") as packed:
                    shutil.copyfileobj(unpacked, packed)
            else:
                plain_file.replace(new)
    except OSError as error:
        raise UserError(f"{to}: cannot be written ({error.strerror or error}); name another with --to") from None


def _join_as_lines(source: SourceSpec, sources: list[Path], editor: Editor, converted: list[str]) -> Iterator[str]:
    """Yield the rows of several files, or of a source that is no file. Adds to `converted` what was no list of JSON."""
    if not sources:
        converted.append(source.path or "the source")
        yield from _format_lines(read_raw_rows(source.model_copy(update={"validation_path": None})), editor)
    for file in sources:
        content, line = look(file), "\n"
        syntax = files.detect_syntax(content, source.layout)
        if syntax == "json_lines":
            for line in json_files.edit_lines(content, editor):
                yield line
            yield "" if line.endswith("\n") else "\n"
        elif syntax == "json_values":
            is_object, lines = json_files.edit_values_as_lines(content, editor)
            converted += [str(file)] * is_object
            yield from lines
        else:
            converted.append(str(file))
            yield from _format_lines(files.read_path(file, source.layout), editor)


def _format_lines(raws: Iterable[Raw], editor: Editor) -> Iterator[str]:
    for raw in raws:
        changes = editor.edit_row(raw)
        if raw.values is not None and not editor.is_removed:
            yield patch_json(format_json(plain(raw.values)), changes) + "\n"


def _describe_edits(editor: Editor, fate: str) -> list[str]:
    """`fate`: of the rows that cannot be read."""
    no_place = "is put together from several parts of its row"
    counts = {
        f"new answers are in the column {APART}, since the old ones are not one cell's own text": editor.apart,
        f"rows cannot be read (the first at {editor.first_unreadable}), and {fate}": editor.unreadable,
        f"rows with a new question stay as they were, since a text {no_place}, or was not read": editor.unplaced_rows,
        f"earlier answers stay as they were, since each {no_place}": editor.unplaced_turns,
    }
    for name, rows in editor.renewed_turns.items():
        counts[f"rows had a copy of an earlier turn in the column {name}, which is renewed too"] = rows
    for name, rows in editor.stale_turns.items():
        counts[f"refined rows still have an old turn in the column {name}"] = rows
    for name, rows in editor.renewed.items():
        counts[f"rows had a copy of the answer in the column {name}, which is renewed too"] = rows
    for name, rows in editor.stale.items():
        counts[f"refined rows still have the old answer in the column {name}"] = rows
    return [f"{count:,} {note}" for note, count in counts.items() if count]
