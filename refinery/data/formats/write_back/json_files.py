"""JSON lines, a JSON array, and a JSON object that holds the rows."""

import io
import re
from collections.abc import Iterable, Iterator
from itertools import chain, groupby, islice
from pathlib import Path
from typing import Any

from refinery.data import Raw, json_rows
from refinery.data.content import Content
from refinery.data.formats.write_back.editor import APART, Editor
from refinery.data.formats.write_back.json_text import find_value, format_json, list_members, patch_json, uses_escapes
from refinery.data.formats.write_back.splicing import Splice, read_pieces, save_like, save_text, splice_text
from refinery.data.json_rows import ObjectTable, Span
from refinery.errors import UserError, list_some

Cells = dict[str, Span]
"""A row that is no JSON object of its own."""
Located = tuple[Raw, Span | Cells]
_LINE_BREAK = re.compile(r"[\r\n][ \t\r\n]*")


# ---- lines


def write_lines(content: Content, editor: Editor, to: Path) -> list[str]:
    save_like(edit_lines(content, editor), content, to)
    return []


def edit_lines(content: Content, editor: Editor) -> Iterator[str]:
    """Yield every line, blank and broken ones too."""
    is_ascii, copied = uses_escapes(content.head), 0
    newline = "\n" if content.encoding.startswith("utf-8") else ""  # as read_lines counts them
    with io.TextIOWrapper(content.bytes(), content.encoding, "surrogateescape", newline=newline) as file:
        for place, raws in groupby(json_rows.read_lines(content), lambda raw: raw.place):
            edits = [(editor.edit_row(raw), editor.is_removed) for raw in raws]
            while edits and not any(edits[-1]):  # the rest of the line may be no JSON
                edits.pop()
            if not edits:
                continue
            number = int(place.rpartition(":")[2])
            yield from islice(file, number - 1 - copied)
            line, copied, end, splices = next(file), number, 0, []
            for changes, is_removed in edits:
                start, end = find_value(line, end)
                new = "" if is_removed else patch_json(line[start:end], changes, is_ascii=is_ascii)
                splices.append((start, end, new))
            line = "".join(splice_text(line, splices))
            if line.strip(" ,\t\r\n"):
                yield line
        yield from file


# ---- an array or an object


def write_values(content: Content, editor: Editor, to: Path, *, whole: bool) -> list[str]:
    """An object that holds the rows becomes a bare array, unless it is wanted `whole`."""
    (table, located), is_ascii = _open_values(content), uses_escapes(content.head)
    if table is None:
        save_like((text for _, text in _edit_values(content, editor, located)), content, to)
        return []
    text, rows = _open_object(content, table, located)
    if whole:
        splices = _splice_rows(text, rows, editor, is_ascii=is_ascii, is_list=table.orient == "records")
        save_like(splice_text(text, sorted(splices) if table.orient == "columns" else splices), content, to)
        return []
    save_text(_format_array(_cut_rows(text, rows, editor, is_ascii=is_ascii)), to)
    return [f"{content.path} is written as a bare array{_name_left_out(text, table)}; --whole gives the object back"]


def edit_values_as_lines(content: Content, editor: Editor) -> tuple[bool, Iterator[str]]:
    """Return (whether the rows stood in an object, a line for each). No JSON string holds a line break."""
    table, located = _open_values(content)
    rows: Iterator[str]
    if table is None:
        rows = (text for is_row, text in _edit_values(content, editor, located) if is_row)
    else:
        rows = _cut_rows(*_open_object(content, table, located), editor, is_ascii=uses_escapes(content.head))
    return table is not None, (_LINE_BREAK.sub(" ", row) + "\n" for row in rows)


def _open_values(content: Content) -> tuple[ObjectTable | None, Iterator[tuple[Raw, Any]]]:
    located = json_rows.locate_values(content)
    first = list(islice(located, 1))
    table = first[0][1] if first and isinstance(first[0][1], ObjectTable) else None
    return table, chain(first, located)


def _edit_values(content: Content, editor: Editor, located: Iterable[tuple[Raw, Span]]) -> Iterator[tuple[bool, str]]:
    """Yield the new text in pieces, each with whether it is a row."""
    at, is_ascii, has_row = 0, uses_escapes(content.head), False
    with content.text() as file:
        for raw, (start, end) in located:
            gap, row, changes = file.read(start - at), file.read(end - start), editor.edit_row(raw)
            if at == 0 or (has_row and not editor.is_removed):  # the bracket, or a comma between two rows
                yield False, gap
            if not editor.is_removed:
                yield True, patch_json(row, changes, is_ascii=is_ascii)
                has_row = True
            at = end
        yield from ((False, piece) for piece in read_pieces(file))


def _open_object(
    content: Content, table: ObjectTable, located: Iterable[tuple[Raw, Any]]
) -> tuple[str, Iterator[Located]]:
    with content.text() as file:
        text = file.read()
    return text, zip((raw for raw, _ in located), _locate_rows(text, table), strict=True)


def _locate_rows(text: str, table: ObjectTable) -> Iterator[Span | Cells]:
    def list_spans(at: int) -> Iterator[Span]:
        members = list_members(text, at)
        return iter(dict(members).values()) if text[at] == "{" else (span for _, span in members)

    members = dict(list_members(text))
    if table.orient == "index":
        return iter(members.values())
    if table.orient == "records":
        return list_spans(members[table.key][0])
    if table.orient == "split":
        starts = (start for start, _ in list_spans(members[table.key][0]))
        return (dict(zip(table.columns, list_spans(start), strict=True)) for start in starts)
    columns = [list_spans(start) for start, _ in members.values()]
    return (dict(zip(table.columns, cells, strict=True)) for cells in zip(*columns, strict=True))


def _cut_rows(text: str, rows: Iterable[Located], editor: Editor, *, is_ascii: bool) -> Iterator[str]:
    for raw, place in rows:
        if isinstance(place, dict):
            row = "{" + ", ".join(f"{format_json(name)}: {text[slice(*span)]}" for name, span in place.items()) + "}"
        else:
            row = text[slice(*place)]
        changes = editor.edit_row(raw)
        if not editor.is_removed:
            yield patch_json(row, changes, is_ascii=is_ascii)


def _splice_rows(
    text: str, rows: Iterable[Located], editor: Editor, *, is_ascii: bool, is_list: bool
) -> Iterator[Splice]:
    last_end, has_row = 0, False
    for raw, place in rows:
        changes = editor.edit_row(raw)
        if editor.is_removed and not is_list:
            raise UserError(f"{raw.place}: a dropped row cannot be taken out of this object; leave out --whole")
        if not isinstance(place, dict):
            if last_end and (editor.is_removed or not has_row):  # the comma before it
                yield last_end, place[0], ""
            if editor.is_removed:
                yield *place, ""
            last_end, has_row = place[1], has_row or not editor.is_removed
        if not changes:
            continue
        if not isinstance(place, dict):
            yield *place, patch_json(text[slice(*place)], changes, is_ascii=is_ascii)
            continue
        if APART in changes and APART not in place:
            raise UserError(f"{raw.place}: its new answer needs the column {APART}; add it, or leave out --whole")
        for span, name in sorted((place[str(name)], name) for name in changes):
            yield *span, patch_json(text[slice(*span)], changes[name], is_ascii=is_ascii)


def _format_array(rows: Iterable[str]) -> Iterator[str]:
    yield "["
    for number, row in enumerate(rows):
        last_line = row.rpartition("\n")[2]
        indent = last_line.removesuffix(last_line.lstrip()) if "\n" in row else "  "
        yield f"{',' * bool(number)}\n{indent}{row}"
    yield "\n]\n"


def _name_left_out(text: str, table: ObjectTable) -> str:
    members = dict(list_members(text))
    if table.orient == "index":
        return ", without the keys that its rows stand under"
    if table.orient == "columns":
        return ", without the keys of its rows" * any(text[start] == "{" for start, _ in members.values())
    others = [str(key) for key in members if key != table.key and (key, table.orient) != ("columns", "split")]
    return f", without its keys {list_some(others)}" * bool(others)
