"""Find the data files that a path refers to, and detect each file's format from its content.

The file name matters only if the content is ambiguous. `read_path(path)` yields the rows of any file: `Raw.values` maps
column to value, and `Raw.place` is the row's location. Unreadable rows are yielded too.
"""

import filecmp
import json
import os
import re
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Literal, NamedTuple

from refinery.data import Raw, json_rows, tables
from refinery.data.columns import tells
from refinery.data.content import Content, find_suffix, look, readable, text_of, unchanged
from refinery.data.formats import documents
from refinery.data.hub import read_saved
from refinery.data.limits import bounded_rows
from refinery.data.public.samples import draw_if_missing
from refinery.data.settings import Layout
from refinery.data.turns import laid_open
from refinery.errors import UserError, did_you_mean, list_some
from refinery.records import DECISIONS_SUFFIX

JSON = (".json", ".jsonl", ".ndjson")
SHEETS = (".xlsx", ".xlsm", ".xlsb", ".xls", ".ods")
YAML = (".yaml", ".yml")
SUFFIXES = (*JSON, ".csv", ".tsv", ".tab", ".parquet", *SHEETS, *YAML)
KINDS = "JSON lines, a JSON array, CSV, TSV, Parquet, a workbook, a YAML list"
LINE_END = r"(?>\r\n|\r|\n)"
PEEK = 100
"""Rows sampled to find the columns of a file that does not declare them."""
SPLIT = re.compile(r"(?:^|[^a-z])(train|test|valid|validation|dev|eval)(?:[^a-z]|$)")
_BUILT = re.compile(r"(^|/)([._]|node_modules/)")
OTHERS = {
    b"ARROW1": "an Arrow file: name the folder that save_to_disk wrote",
    b"SQLite format 3": "an SQLite database: save its table as CSV",
    b"PK\x03\x04": "a zip archive: unpack it",
    b"\x80": "a Python pickle, which may run code: save its rows as JSON lines",
}

Syntax = Literal["parquet", "workbook", "delimited", "paragraphs", "yaml", "json_lines", "json_values"]


def names_rows(text: str) -> bool:
    """Whether a string has the extension of a data file."""
    return find_suffix(Path(text)) in SUFFIXES


def read_path(path: Path, layout: Layout = "auto", passage_words: int = documents.PASSAGE_WORDS) -> Iterator[Raw]:
    """Iterate over the rows of a file, a folder, a glob pattern (parts/*.jsonl), or a save_to_disk folder. Raises
    UserError if there is nothing to read."""
    if message := _lacks_documents(path) if layout == "passages" else absent(path):
        raise UserError(message)
    if layout == "passages":
        return bounded_rows(documents.read_passages(files_of(path, layout)[0], passage_words))
    path = path.expanduser()
    return bounded_rows(read_saved(path)) if is_saved(path) else _each(path, layout)


def columns(path: Path, layout: Layout = "auto") -> list[str]:
    return list(dict.fromkeys(name for names in head(path, layout)[0] for name in names))


def head(path: Path, layout: Layout = "auto") -> tuple[list[tuple[str, ...]], list[str], set[str]]:
    """Return (the distinct column tuples, notes on how it is read, `Raw.opened`) from the first rows of a readable
    path. Reads as little as possible."""
    path = path.expanduser()
    names: list[str] = []
    files, note = ([], "") if is_saved(path) or layout == "passages" else files_of(path)
    if is_saved(path) and (info := next(iter(sorted(path.rglob("dataset_info.json"))), None)):
        names = list(json.loads(info.read_text("utf-8")).get("features") or {})
    elif files and look(files[0]).head.startswith(b"PAR1"):
        from refinery.data.parquet import parquet_columns

        names = parquet_columns(files[0])
    if tells(names):
        return [tuple(names)], [note] if note else [], set()
    found: dict[tuple[str, ...], None] = {}
    notes, inside = [], set[str]()
    for raw in map(laid_open, islice(read_path(path, layout), PEEK)):
        found[tuple(raw.values or ())] = None
        notes += [raw.note] if raw.note else []
        inside.update(raw.opened)
    return list(found), notes, inside


def _each(path: Path, layout: Layout) -> Iterator[Raw]:
    files, note = files_of(path)
    for file in files:
        with unchanged([file]), readable(file):
            found = opened(file, layout)
            found = found._replace(rows=bounded_rows(found.rows, measured=found.kind == "lines"))
            if note and (first := next(found.rows, None)):
                yield first._replace(note="; ".join(filter(None, (note, first.note))))
                note = ""
            yield from found.rows


def files_of(path: Path, layout: Layout = "auto") -> tuple[list[Path], str]:
    """Return (files, note on skipped files) for a file, a folder or a glob pattern."""
    path = path.expanduser()
    if layout == "passages":
        return _list_documents(path)
    if path.is_file():
        return [path], ""
    if not path.is_dir():
        return sorted(filter(_is_data, Path(path.anchor).glob(str(path.relative_to(path.anchor)))), key=_order), ""
    found = {file: str(file.relative_to(path)) for file in sorted(path.rglob("*"), key=_order) if _is_data(file)}
    found = {file: name for file, name in found.items() if names_rows(name) and not _BUILT.search(name)}
    splits = {file: match[1] for file, name in found.items() if (match := SPLIT.search(name.lower()))}
    train = [file for file, split in splits.items() if split == "train"]
    left = [name for file, name in found.items() if file not in train]
    if not train or not left:
        return list(found), ""
    return train, f"{path}: only the files of its split train are read, not {', '.join(left)}"


def _is_data(file: Path) -> bool:
    return file.is_file() and not file.name.endswith(DECISIONS_SUFFIX)


def _list_documents(path: Path) -> tuple[list[Path], str]:
    """Of a folder, without what tools have put there (hidden files, _build, node_modules, our own runs) and without
    links to other folders. The note names what may hold documents all the same."""
    found = [] if path.is_dir() else files_of(path)[0]
    skipped: list[str] = []
    on_error = (lambda error: skipped.append(error.filename)) if path.is_dir() else None
    for folder, folders, names in os.walk(path, onerror=on_error):
        ours = [name for name in folders if name == "runs" and any(Path(folder, name).glob("*/*.duckdb"))]
        visible = [name for name in sorted(folders) if name[0] != "." and name not in ours]
        folders[:] = [name for name in visible if not (_BUILT.search(f"{name}/") or Path(folder, name).is_symlink())]
        skipped += [str(Path(folder, name)) for name in visible if name not in folders]
        found += [file for name in names if name[0] != "." and (file := Path(folder, name)).is_file()]
    others = [documents.spell_name(file) for file in sorted(found, key=_order) if not documents.is_document(file)]
    notes = [f"Left out, since they are no documents: {list_some(others, 5)}."] if others else []
    if skipped:
        named = list_some([documents.spell_name(each) for each in skipped], 5)
        notes.append(f"Folders that are linked, locked or made by tools are read only if you name them: {named}.")
    return sorted(filter(documents.is_document, found), key=_order), " ".join(notes)


def _lacks_documents(path: Path, spec: Path | None = None) -> str | None:
    if files_of(path, "passages")[0]:
        return None
    none = f"{path} has no documents: their names end in {', '.join(documents.CONVERTERS)}"
    return none if path.expanduser().is_dir() else absent(path, spec) or none


def names_documents(path: Path) -> bool:
    """Whether most of the files that could be read at all are documents. A README does not make a data set one."""
    found = files_of(path, "passages")[0]
    return len(found) > len(set(files_of(path)[0]) - set(found))


def _order(file: Path) -> list[str | int]:
    """Natural sort key: part-2 before part-10."""
    return [int(part) if part.isdecimal() else part for part in re.split(r"(\d+)", str(file))]


def is_saved(path: Path) -> bool:
    """Whether datasets' save_to_disk has written a folder."""
    return (path / "dataset_dict.json").exists() or (path / "state.json").exists()


def unreadable(path: Path, spec: Path | None = None, layout: Layout = "auto") -> str | None:
    """Return why `path` cannot be a source, or None. Reads only a file's head. `spec`: the file that names it.

    A clone's sample of public data is drawn here, on its first use; raises UserError if that fails.
    """
    draw_if_missing(path)
    if spec and (namesake := find_namesake(path, spec, layout)):
        cure = "run from the folder that you mean, or give the whole path"
        return f"{path} could be {path.absolute()}, in the current folder, or {namesake}, near the spec; {cure}"
    if layout == "passages":
        return _lacks_documents(path, spec)
    message = absent(path, spec)
    try:
        if not message and not is_saved(path.expanduser()):
            opened(files_of(path)[0][0], layout)
    except UserError as error:
        message = str(error)
    return message and message + "; `layout: passages` reads documents" * bool(spec and names_documents(path))


def find_namesake(path: Path, spec: Path, layout: Layout = "auto") -> Path | None:
    """Return what `path` is from the spec's folder, or from the one above it, if that has other content than from
    the current folder. Paths start at the current folder, but whoever wrote the spec may have meant those rows."""
    if path.expanduser().is_absolute() or not path.name or not spec.is_file():
        return None
    if not (here := files_of(path, layout)[0]):
        return None
    for folder in spec.resolve().parents[:2]:
        if folder == Path.cwd():
            return None
        if there := files_of(folder / path, layout)[0]:
            is_same = len(here) == len(there) and all(map(_has_same_content, here, there, strict=True))
            return None if is_same else folder / path
    return None


def _has_same_content(one: Path, other: Path) -> bool:
    return one.samefile(other) or filecmp.cmp(one, other, shallow=False)


def absent(path: Path, spec: Path | None = None) -> str | None:
    found = path.expanduser()
    if found.is_dir() and not is_saved(found) and not files_of(found)[0]:
        return f"{path} is a folder, but not one that save_to_disk of datasets has written, and no file in it has rows"
    if found.exists() and not found.is_dir() and not found.is_file():
        return f"{path} is a pipe or a device, and a source is read more than once: save its rows to a file"
    if found.exists() or files_of(found)[0]:
        return None
    if spec and not found.is_absolute() and (there := spec.parent / path).exists():
        return (
            f"there is no file {path} (seen from the current folder); there is one beside the spec: {there}; "
            "run from there"
        )
    beside = [each.name for each in found.parent.iterdir()] if found.parent.is_dir() else []
    return f"there is no file {path}{did_you_mean(path.name, beside)} (seen from the current folder)"


class Opened(NamedTuple):
    kind: Literal["lines", "json", "table", "parquet"]
    """lines: plain JSON lines that any program can read. table: all values are strings, and "" means null."""
    rows: Iterator[Raw]


def kind(path: Path) -> str:
    """Return the kind of the first file that a path refers to. Raises UserError if there is none."""
    if message := absent(path):
        raise UserError(message)
    return "json" if is_saved(path.expanduser()) else opened(files_of(path)[0][0]).kind


def detect_syntax(content: Content, layout: Layout = "auto") -> Syntax:
    """Raises UserError if the file's format is not supported."""
    path, head, suffix = content.path, content.head, find_suffix(content.path)
    if head.startswith(b"PAR1"):
        return "parquet"
    if head.startswith((b"PK\x03\x04", b"\xd0\xcf\x11\xe0")) and (suffix in SHEETS or b"xl/" in head):
        return "workbook"
    if what := next((what for mark, what in OTHERS.items() if head.startswith(mark)), None):
        raise UserError(f"{path} is {what}")
    if head[257:262] == b"ustar":
        raise UserError(f"{path} is a tar archive: unpack it")
    if layout != "auto":
        return "paragraphs" if layout == "text" else "delimited"
    if suffix in YAML:
        return "yaml"
    start = content.beginning()[:1]
    if suffix in JSON or (start and start in "[{" and json_rows.begins(content)):
        is_lines = json_rows.is_lines(content) if start in "[{" else suffix != ".json"
        return "json_lines" if is_lines else "json_values"
    if suffix not in SUFFIXES and not tables.is_table(content):
        raise UserError(f"{path} is none of {KINDS}, nor a folder written by save_to_disk")
    return "delimited"


def opened(path: Path, layout: Layout = "auto") -> Opened:
    """Open one data file. Raises UserError if its format is not supported."""
    content = look(path)
    match detect_syntax(content, layout):
        case "parquet":
            return Opened("parquet", _parquet(path))
        case "workbook":
            return Opened("table", tables.sheet(path, has_header=layout == "auto"))
        case "delimited":
            return Opened("table", tables.separated(content, has_header=layout == "auto"))
        case "paragraphs":
            return Opened("table", _read_paragraphs(path))
        case "yaml":
            from refinery.data.yaml_rows import read_yaml

            return Opened("json", read_yaml(path))
        case "json_lines":
            return Opened("lines" if content.is_plain() else "json", json_rows.read_lines(content))
        case "json_values":
            return Opened("json", json_rows.read_values(content))


def split_paragraphs(text: str) -> list[str]:
    """Return the paragraphs and what parts them, by turns. Without a blank line, each line is a paragraph."""
    has_blank_lines = re.search(rf"{LINE_END}[ \t]*{LINE_END}", text.strip()) is not None
    return re.split(rf"({LINE_END}\s*{LINE_END})" if has_blank_lines else f"({LINE_END})", text)


def _read_paragraphs(path: Path) -> Iterator[Raw]:
    line = 1
    for part in split_paragraphs(text_of(path).removeprefix("\ufeff")):
        if part.strip():
            yield Raw(f"{path}:{line}", {"text": part.strip()})
        line += part.count("\n")


def _parquet(path: Path) -> Iterator[Raw]:
    from refinery.data.parquet import read_parquet

    for number, values in enumerate(read_parquet(path), 1):
        yield Raw(f"{path}, row {number}", values)
