"""Warnings about sources before a run: unused columns and keys, held-out rows, and ambiguous files."""

from collections.abc import Iterator, Mapping, Sequence, Set
from itertools import islice
from pathlib import Path
from typing import Any

from refinery.data import files
from refinery.data.columns import of_row, used
from refinery.data.settings import SourceSpec, SqlSource
from refinery.data.sources import sample_left_out, train_files
from refinery.data.splits import read_split_mark, without_held_out
from refinery.errors import UserError
from refinery.records import OWN_PREFIX
from refinery.templates import same, variable, variables

SHOWN = 12
"""Maximum number of columns listed in a note."""
COSTS = {"messages", "row", "cost", "gain", "loss"}
"""The columns of the file that `refinery attribute` writes."""
ORIGIN = {"file", "heading", "support", "kind"}
"""Those that say where in a document a passage or a question comes from."""


def source_notes(sources: Mapping[str, SourceSpec], spec: Mapping[str, Any]) -> list[str]:
    """Return one line per warning about each source. `spec`: the whole spec as plain data, since its steps and
    benchmarks may name columns."""
    found = []
    named = named_in(spec)
    for name, source in sources.items():
        named_files = [source.path] if source.path else list(source.sql.tables.values()) if source.sql else []
        for file in named_files:
            try:
                rows, notes, opened = files.head(Path(file), source.layout)
            except UserError:  # reported when the source is read
                continue
            found += [f"{name}: {note}" for note in notes]
            columns = tuple(dict.fromkeys(column for row in rows for column in row))
            here = {same(column) for row in rows for column in (*opened, *used(source, of_row(columns, row)))}
            if source.path:
                row_notes, marking = _row_notes(source)
                found += [f"{name}: {note}" for note in (*train_files(source)[1], *row_notes)]
                found += unused(name, source, columns, named | here | marking)
            else:
                held_out = without_held_out(files.files_of(Path(file))[0], file)[1]
                found += [f"{name}: {file}: the query reads its test or validation files too"] * bool(held_out)
        if source.sql:
            found += unused(name, source, _selected(source.sql), named)
    return found


def _row_notes(source: SourceSpec) -> tuple[list[str], set[str]]:
    """Return (notes on the first rows of a file, the columns that name their splits)."""
    try:
        raws = list(islice(files.read_path(Path(source.path or ""), source.layout), files.PEEK))
        left_out = sample_left_out(source, raws)
    except UserError:  # reported when the source is read
        return [], set()
    notes = []
    if left_out.keys:
        notes.append(f"rows are read without {', '.join(left_out.keys[:SHOWN])}, for which their turns have no place")
    if "thoughts_left_out" in left_out.labels and not source.keeps_thinking:
        notes.append("the answers' reasoning is left out; `thinking: keep` puts it before each answer")
    marks = (read_split_mark(raw.values) for raw in raws if raw.values and source.split.as_marked)
    columns = {mark[0] for mark in marks if mark}
    cure = ", unless all are; `split: {as_marked: false}` ignores it"
    notes += [f"rows that the column {each} marks as test or validation are held out{cure}" for each in sorted(columns)]
    return notes, set(map(same, columns))


def unused(name: str, source: SourceSpec, columns: Sequence[str], named: Set[str]) -> list[str]:
    """Return a note on the columns that neither the source nor the rest of the spec (`named`) uses, or [] if all are
    used."""
    taken = used(source, columns) | ({"answer"} if source.answer else set())  # replaced on purpose
    left = [each for each in columns if each not in taken and same(each) not in named]
    left = [each for each in left if not each.startswith(OWN_PREFIX)]
    has_origin = source.layout == "passages" or ORIGIN <= {*columns}
    left = [each for each in left if not (has_origin and each in (*ORIGIN, "passage", "text"))]
    if not left or {*columns} == COSTS:
        return []
    rest = f" and {len(left) - SHOWN} more" if len(left) > SHOWN else ""
    cure = f"they stay with their rows; to use one, write {{{{ {variable(left[0])} }}}} in a template"
    return [f"{name}: nothing uses the columns {', '.join(left[:SHOWN])}{rest} ({cure})"]


def named_in(spec: Mapping[str, Any]) -> set[str]:
    """Return every string in a spec, outside its sources, that could be a column name."""
    return {name for key, value in spec.items() if key not in ("source", "sources") for name in _named(value)}


def _selected(source: SqlSource) -> list[str]:
    """Return a query's output columns, using the first rows of its tables. Empty if the query fails: the real run
    reports why."""
    from refinery.data import sql

    try:
        heads = {name: islice(files.read_path(Path(file)), files.PEEK) for name, file in source.tables.items()}
        tables = {name: [raw.values for raw in head if raw.values] for name, head in heads.items()}
        return [str(row["column_name"]) for row in sql.query(f"DESCRIBE ({source.query.rstrip().rstrip(';')})", tables)]
    except UserError:
        return []


def _named(value: Any) -> Iterator[str]:
    """Yield each string and each template variable, normalized by `same`."""
    if isinstance(value, str):
        yield same(value)
        if "{" in value:
            try:
                yield from map(same, variables(value))
            except UserError:
                return
    elif isinstance(value, Mapping):
        for each in value.values():
            yield from _named(each)
    elif isinstance(value, list | tuple):
        for each in value:
            yield from _named(each)
