"""Write a source's file again with other answers: the same rows, columns and format."""

import csv
import json
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Literal

import yaml

from refinery.data import Raw, columns, files, json_rows, parquet, tables, yaml_rows
from refinery.data.content import look, text_of
from refinery.data.settings import SourceSpec
from refinery.data.sources import plain, read_raw_rows
from refinery.data.turns import convert, laid_open, open_nested
from refinery.errors import RowError, UserError
from refinery.records import Spool

APART = "refined_answer"
"""The column of a new answer whose old one was put together from several columns."""

Format = Literal["lines", "array", "yaml", "table", "parquet"]
SUFFIXES: dict[Format, str] = {
    "lines": ".jsonl",
    "array": ".json",
    "yaml": ".yaml",
    "table": ".csv",
    "parquet": ".parquet",
}


@dataclass(frozen=True)
class Written:
    rows: int
    apart: int
    """New answers that are in the column APART."""
    unreadable: int
    """Rows of the source that are missing, since they cannot be parsed."""


def find_format(path: Path) -> Format:
    """A workbook becomes CSV; a folder or a pattern, one file of JSON lines."""
    if not path.is_file():
        return "lines"
    if (kind := files.kind(path)) != "json":
        return kind  # type: ignore[return-value]
    if _unpacked(path).suffix.lower() in files.YAML:
        return "yaml"
    return "lines" if json_rows.is_lines(look(path)) else "array"


def choose_suffix(path: Path) -> str:
    suffix = _unpacked(path).suffix if path.is_file() else ""
    return suffix if suffix and suffix.lower() not in files.SHEETS else SUFFIXES[find_format(path)]


def _unpacked(path: Path) -> Path:
    return path.with_suffix("") if path.suffix.lower() in files.PACKED else path


def write_back(source: SourceSpec, answers: Iterable[str | None], to: Path) -> Written:
    """`answers`: for each row in turn its new answer, or None to keep it. Replaces `to` once all is written. Raises
    UserError if that fails."""
    path, answers, counts = Path(source.path or "").expanduser(), iter(answers), Counter[str]()
    kind, names, changed = find_format(path), dict[str, None](), set[str]()
    with Spool() as rows:
        for raw in read_raw_rows(source):
            answer = next(answers, None)
            if raw.values is None:
                counts["unreadable"] += 1
                continue
            old = row = plain(raw.values)
            if answer is not None:
                row = replace_answer(source, old, answer) or {**old, APART: answer}
                counts["apart"] += row.get(APART) != old.get(APART)
            new = [name for name in row if row[name] != old.get(name)]
            rows.add(row | {name: _as_cell(row[name]) for name in new} if kind == "table" else row)
            names |= dict.fromkeys(row)
            changed.update(new)
            counts["rows"] += 1
        try:
            to.parent.mkdir(parents=True, exist_ok=True)
            with TemporaryDirectory(dir=to.parent, prefix=".refined-") as folder:
                partial = Path(folder, "rows")
                if kind == "table":
                    _write_table(rows, partial, path, list(names), has_header=source.layout == "auto")
                elif kind == "parquet":
                    _write_text(
                        ({name: row.get(name) for name in changed} for row in rows), Path(folder, "new"), "lines"
                    )
                    parquet.replace_columns(path, Path(folder, "new"), sorted(changed), partial)
                elif kind == "yaml":
                    _write_yaml(rows, partial, path)
                else:
                    _write_text(rows, partial, kind)
                partial.replace(to)
        except OSError as error:
            raise UserError(f"{to}: cannot be written ({error.strerror or error}); name another with --to") from None
    return Written(counts["rows"], counts["apart"], counts["unreadable"])


def replace_answer(source: SourceSpec, row: dict[str, Any], answer: str) -> dict[str, Any] | None:
    """Return the row with `answer` where its old one stood; None if it stood in no one place. Each place that holds the
    old text is tried, until the source reads the row as the same prompt with the new answer: so all of its formats
    work here."""

    def read(values: dict[str, Any]) -> tuple[Any, str] | None:
        templated = source.prompt is not None and source.answer is not None
        opened = (open_nested if templated else laid_open)(Raw("", values)).values or {}
        try:
            return convert(source, () if templated else tuple(opened), opened)
        except RowError:
            return None

    if (old := read(row)) is None:
        return None
    likely = columns.shape(tuple(row)).answer
    for name in sorted(row, key=lambda name: name != likely):
        for value in _substitute(row[name], old[1], answer):
            if (new := read(changed := {**row, name: value})) and (new[0], new[1].strip()) == (old[0], answer.strip()):
                return changed
    return None


def _substitute(value: Any, old: str, new: str) -> Iterator[Any]:
    """Yield `value` with `new` in each one place that holds `old`, the last first."""
    if isinstance(value, dict):
        for key in reversed(value):
            yield from ({**value, key: each} for each in _substitute(value[key], old, new))
    elif isinstance(value, list):
        for index in reversed(range(len(value))):
            yield from ([*value[:index], each, *value[index + 1 :]] for each in _substitute(value[index], old, new))
    elif isinstance(value, str):
        for spell in _SPELLINGS:
            before, found, after = value.rpartition(spell(old))
            if found:
                yield before + spell(new) + after


_SPELLINGS = (
    str,
    lambda text: text.replace("\n", "\r\n"),
    lambda text: json.dumps(text, ensure_ascii=False)[1:-1],
    lambda text: json.dumps(text)[1:-1],
)
"""A cell may hold a whole chat as JSON."""


def _as_cell(text: Any) -> Any:
    """A space keeps a spreadsheet from running a model's text as a formula."""
    return f" {text}" if isinstance(text, str) and text.startswith(("=", "+", "-", "@")) else text


def _write_table(rows: Iterable[dict[str, Any]], to: Path, like: Path, names: list[str], *, has_header: bool) -> None:
    content, is_sheet = look(like), _unpacked(like).suffix.lower() in files.SHEETS
    usual = "\t" if choose_suffix(like).lower() in (".tsv", ".tab") else ","
    separator = usual if is_sheet else tables.find_separator(content, usual)
    is_plain = not is_sheet and content.encoding == "utf-8" and not content.head.startswith(b"\xef\xbb\xbf")
    ending = "\n" if is_plain and b"\r\n" not in content.head else "\r\n"
    # without the mark, Excel takes UTF-8 for the system's code page
    with to.open("w", encoding="utf-8" if is_plain else "utf-8-sig", errors="replace", newline="") as file:
        writer = csv.DictWriter(file, names, delimiter=separator, lineterminator=ending)
        if has_header:
            writer.writeheader()
        writer.writerows(rows)


def _write_yaml(rows: Iterable[dict[str, Any]], to: Path, like: Path) -> None:
    """Rows are read as texts, so only the file's own nodes know whether 4 was a number."""
    root = yaml.compose(text_of(like, yaml_rows.MAX_BYTES), yaml.SafeLoader)
    nodes = [node for node in root.value if isinstance(node, yaml.MappingNode)]
    root.value = [_with_value(node, row) for node, row in zip(nodes, rows, strict=True)]
    to.write_text(yaml.serialize(root, Dumper=yaml.SafeDumper, allow_unicode=True, width=120), "utf-8")


def _with_value(node: yaml.Node | None, value: Any) -> yaml.Node:
    """Return a copy of the node with the texts of `value`, since an alias may share it with other rows."""
    if isinstance(node, yaml.MappingNode):
        inner = {key.value: each for key, each in node.value}
        keys = {key.value: key for key, _ in node.value}
        pairs = [(_with_value(keys.get(key), key), _with_value(inner.get(key), each)) for key, each in value.items()]
        return yaml.MappingNode(node.tag, pairs, flow_style=node.flow_style)
    if isinstance(node, yaml.SequenceNode):
        return yaml.SequenceNode(node.tag, list(map(_with_value, node.value, value)), flow_style=node.flow_style)
    if node is not None and (node.value == value or not isinstance(value, str)):
        return node
    return yaml.SafeDumper(None).represent_data(value)  # type: ignore[arg-type]


def _write_text(rows: Iterable[dict[str, Any]], to: Path, kind: Format) -> None:
    with to.open("w", encoding="utf-8", errors="backslashreplace") as file:
        if kind == "array":
            for number, row in enumerate(rows):
                file.write(("," if number else "[") + "\n  " + json.dumps(row, ensure_ascii=False))
            file.write("\n]\n")
        else:
            file.writelines(json.dumps(row, ensure_ascii=False) + "\n" for row in rows)
