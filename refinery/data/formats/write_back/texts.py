"""Files that people type: a YAML list, and paragraphs of text. Comments, blank lines and quotes stay."""

import copy
import re
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any

import yaml

from refinery.data import Raw, files, yaml_rows
from refinery.data.content import Content
from refinery.data.formats.write_back.editor import APART, Editor
from refinery.data.formats.write_back.json_text import escape_character, format_json
from refinery.data.formats.write_back.splicing import Changes, Splice, save_like, splice_text
from refinery.errors import UserError

_NOT_PRINTABLE = re.compile(r"[\x00-\x09\x0b-\x1f\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")
"""What YAML refuses in a text, or reads as something else."""
_BLOCK_INDENT = re.compile(rf"{files.LINE_END}( +)\S")
_DASH = re.compile(r"(?<![^\r\n]) *-\s+\Z")
_NO_TEXT = re.compile(r"[\w.+~-][\w.+:~ -]*")
"""A plain scalar that may be a number, a date or a truth value, and so must get no quotes."""


def _read_text(content: Content) -> tuple[str, str]:
    """Return the text and its line end."""
    with content.text() as file:
        text = file.read()
    return text, match[0] if (match := re.search(files.LINE_END, text)) else "\n"


# ---- paragraphs


def write_paragraphs(content: Content, editor: Editor, to: Path) -> list[str]:
    text, newline = _read_text(content)
    parts, joined = files.split_paragraphs(text), 0
    has_lines = all(re.fullmatch(files.LINE_END, gap) for gap in parts[1::2]) and len(parts) > 1
    gap, glue = (r"\s*\n\s*", " ") if has_lines else (r"\n\s*\n", "\n")
    for index, part in enumerate(parts):
        if not (old := part.strip()):
            continue
        changes = editor.edit_row(Raw(str(content.path), {"text": re.sub(files.LINE_END, "\n", old)}))
        if editor.is_removed:
            parts[index : index + 2] = [""] * len(parts[index : index + 2])  # with the gap after it
        if APART in changes:
            raise UserError(f"{content.path}: a text has no place for the column {APART}; use `refinery export`")
        if changes:
            new, gaps = re.subn(gap, glue, re.sub(files.LINE_END, "\n", str(changes["text"]).strip()))
            parts[index] = part.replace(old, new.replace("\n", newline))
            joined += bool(gaps)
    note = f"{joined:,} new answers lost a line break, which would have begun another row"
    save_like(parts, content, to)
    return [note] * bool(joined)


# ---- YAML


class _Locator(yaml_rows.TextLoader):
    """Gives each node its `anchor`. An alias becomes a node of its own, with its own place, and `is_alias`."""

    def compose_node(self, parent: Any, index: Any) -> Any:
        event = self.peek_event()
        node = super().compose_node(parent, index)
        if is_alias := isinstance(event, yaml.AliasEvent):
            node = copy.copy(node)
            node.start_mark, node.end_mark = event.start_mark, event.end_mark
        node.anchor, node.is_alias = event.anchor, is_alias
        return node


def write_yaml(content: Content, editor: Editor, to: Path) -> list[str]:
    text, newline = _read_text(content)
    patcher, rows = _YamlPatcher(text, newline), yaml_rows.compose_rows(content.path, text, _Locator)

    def splice_rows() -> Iterator[Splice]:
        for raw, node in rows:
            changes = editor.edit_row(raw)
            yield from (
                [patcher.remove_item(node, raw.place)] if editor.is_removed else patcher.splice_node(node, changes)
            )

    save_like(splice_text(text, splice_rows()), content, to)
    return []


class _YamlPatcher:
    def __init__(self, text: str, newline: str):
        self.text, self.newline = text, newline
        self.changed_anchors: set[str] = set()
        """Their aliases are written out, since other rows keep the old text."""

    def splice_node(self, node: Any, changes: Changes | str) -> Iterator[Splice]:
        start, end = node.start_mark.index, node.end_mark.index
        if node.is_alias:
            if changes or node.anchor in self.changed_anchors:
                yield start, end, _format_flow(node, changes)
            return
        if changes and node.anchor:
            self.changed_anchors.add(node.anchor)
        if isinstance(changes, str):
            old = self.text[start:end].rstrip("\r\n")
            yield start, start + len(old), " " * (not old) + self._format_scalar(node, old, changes)
        elif isinstance(node, yaml.SequenceNode):
            for index, item in enumerate(node.value):
                yield from self.splice_node(item, changes.get(index, {}))
        elif isinstance(node, yaml.MappingNode):
            if (added := _find_added(node, changes)) is not None:  # it stands first: comments may follow the last key
                first = node.value[0][0].start_mark
                gap = ", " if node.flow_style else self.newline + " " * first.column
                yield first.index, first.index, added + gap
            for key, value, change in _pair_changes(node, changes):
                yield from self.splice_node(key, {})
                yield from self.splice_node(value, change)

    def remove_item(self, node: Any, place: str) -> Splice:
        """Remove the lines from the item's dash to its last value; the comments before the next item stay."""
        dash = _DASH.search(self.text, max(0, node.start_mark.index - 200), node.start_mark.index)
        if dash is None:
            raise UserError(f"{place}: a dropped row must begin with its own dash; save the rows as such a list")
        end = max(self._forget_node(node))
        if self.text[end - 1] not in "\r\n":
            end = match.end() if (match := re.compile(files.LINE_END).search(self.text, end)) else len(self.text)
        return dash.start(), end, ""

    def _forget_node(self, node: Any) -> Iterator[int]:
        """Yield where the node's values end. Aliases of its anchors are written out from now on."""
        if node.anchor and not node.is_alias:
            self.changed_anchors.add(node.anchor)
        if node.is_alias or isinstance(node, yaml.ScalarNode) or node.flow_style:
            yield node.end_mark.index
        if not node.is_alias and not isinstance(node, yaml.ScalarNode):
            for child in node.value if isinstance(node, yaml.SequenceNode) else chain.from_iterable(node.value):
                yield from self._forget_node(child)

    def _format_scalar(self, node: Any, old: str, new: str) -> str:
        """A block stays one, if it can hold the text."""
        indent = _BLOCK_INDENT.search(old) if node.style in ("|", ">") else None
        if not indent or new != new.strip() or _NOT_PRINTABLE.search(new):
            return _quote(new)
        return self.newline.join(["|-", *(line and indent[1] + line for line in new.split("\n"))])


def _pair_changes(node: Any, changes: Changes) -> Iterator[tuple[Any, Any, Changes | str]]:
    """Of a key that is there twice, the last counts."""
    last = {str(key.value): value for key, value in node.value}
    for key, value in node.value:
        yield key, value, changes.get(str(key.value), {}) if last[str(key.value)] is value else {}


def _find_added(node: Any, changes: Changes) -> str | None:
    if APART not in changes or any(key.value == APART for key, _ in node.value):
        return None
    return f"{APART}: {_quote(str(changes[APART]))}"


def _format_flow(node: Any, changes: Changes | str) -> str:
    if isinstance(changes, str):
        return _quote(changes)
    if isinstance(node, yaml.SequenceNode):
        items = (_format_flow(item, changes.get(index, {})) for index, item in enumerate(node.value))
        return "[" + ", ".join(items) + "]"
    if isinstance(node, yaml.MappingNode):
        pairs = _pair_changes(node, changes)
        members = [f"{_format_flow(key, {})}: {_format_flow(value, change)}" for key, value, change in pairs]
        return "{" + ", ".join(filter(None, [*members, _find_added(node, changes)])) + "}"
    if node.style is None and (not node.value or _NO_TEXT.fullmatch(node.value)):
        return node.value or "null"
    return _quote(node.value)


def _quote(text: str) -> str:
    return _NOT_PRINTABLE.sub(escape_character, format_json(text))
