"""A YAML reader that records the position of every key and value and avoids YAML's common surprises.

Differences from PyYAML's safe loader:
- Only true and false are booleans (`no` is text) and 2e-5 is a number, as in YAML 1.2. Python's None is null.
- A key written twice is an error, and no tag constructs anything.
- `${NAME}` in a value is the environment variable NAME (upper case; an error if it is not set; `${NAME:-default}` has a
  default, `$${NAME}` is the literal text), and a value that begins with ~/ is in the home folder.
- Lookalike quotes, spaces, colons and dashes from word processors and web pages are reported by name.
"""

import json
import os
import re
import unicodedata
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import yaml

from refinery.errors import UserError
from refinery.errors.secrets import remember_settings, remember_variable
from refinery.spec.problems import Place, Problem

KeyPath = tuple[str | int, ...]
"""A value's path in the document: ("graph", "close", "from", 0)."""

MAX_NODES = 50_000
"""Counted after expanding aliases, which may repeat a node."""
MAX_BYTES = 2_000_000
"""Size of a spec's file: a larger one is data that was named by mistake, and would take minutes to parse."""

_BREAK = re.compile("\r\n|[\n\r\x85\u2028\u2029]")
_FENCES = re.compile(r"\A(\s*)```.*|^```(?=\s*\Z)", re.MULTILINE)
"""Markdown code fences that were copied along with a spec."""
_INT = re.compile(r"[-+]?[0-9]{1,4000}|0o[0-7]{1,3000}|0x[0-9a-fA-F]{1,3000}")  # Python converts up to 4,300 digits
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_ENV = re.compile(r"\$?\$\{([A-Z_][A-Z0-9_]*)(?::-([^}]*))?\}")
_HOME = re.compile(r"~/[^\n]*")
_SAFE_TAGS = {"plain", *(f"tag:yaml.org,2002:{kind}" for kind in ("str", "seq", "map"))}


class _Loader(yaml.SafeLoader):
    """A loader whose marks are Places. It leaves unquoted scalars to `plain_value`."""

    def __init__(self, text: str, file: str, before: str):
        self.file, self.lines, self.shift = file, _BREAK.split(before + text), len(before)
        super().__init__(text)

    def get_mark(self) -> Any:
        return Place(self.file, self.line + 1, self.column + 1 + (0 if self.line else self.shift), self.lines)

    def resolve(self, kind: Any, value: Any, implicit: Any) -> Any:
        return "plain" if kind is yaml.ScalarNode and implicit[0] else super().resolve(kind, value, (False, True))


def plain_value(text: str) -> Any:
    """Parse an unquoted scalar by YAML 1.2's core schema."""
    if text in ("", "~", "null", "Null", "NULL", "None"):
        return None
    if text.lower() in ("true", "false") and text in (text.lower(), text.title(), text.upper()):
        return text.lower() == "true"
    if _INT.fullmatch(text):
        return int(text, 0) if text[:2] in ("0o", "0x") else int(text)
    if _FLOAT.fullmatch(text) or text.lower().lstrip("+-") in (".inf", ".nan"):
        return float(text.replace(".inf", "inf").replace(".nan", "nan"))
    return text


class Document:
    """Plain data, the position of each key and value in it, and all problems found."""

    def __init__(self, file: str, root: yaml.Node | None = None, *, environment: bool = True):
        self.file, self.root, self.environment = file, root, environment
        self.data: Any = None
        self.nodes: dict[KeyPath, yaml.Node] = {}
        """Each value's node; its `start_mark` is its Place."""
        self.keys: dict[KeyPath, Place] = {}
        self.problems: list[Problem] = []
        self.unread: set[KeyPath] = set()
        """Paths of values that could not be read; their YAML problem has been reported."""
        self._open: list[yaml.Node] = []
        self._count = 0
        if root is not None:
            try:
                self.data = self._value(root, ())
            except RecursionError:
                self.problems.append(Problem(Place(file, 1, 1, root.start_mark.lines), TOO_DEEP))
            if environment:
                remember_settings(self.data)

    def place(self, path: KeyPath, *, key: bool = False) -> Place:
        """Return the position of the value (or its key); for a missing path, that of its nearest parent's key."""
        if path in self.nodes and not (key and path in self.keys):
            return self.nodes[path].start_mark  # type: ignore[no-any-return]
        while path and path not in self.keys and path not in self.nodes:
            path = path[:-1]
        if path in self.keys:
            return self.keys[path]
        return self.nodes[path].start_mark if path in self.nodes else Place(self.file, 1, 1)  # type: ignore[no-any-return]

    def typed(self, path: KeyPath) -> str | None:
        """Return a scalar as it is written in the file, or None."""
        node = self.nodes.get(path)
        return node.value if isinstance(node, yaml.ScalarNode) else None

    def add(self, path: KeyPath, message: str, *, key: bool = False) -> None:
        self.problems.append(Problem(self.place(path, key=key), message))

    def _unreadable(self, place: Place, path: KeyPath, message: str) -> None:
        self.problems.append(Problem(place, message))
        self.unread.add(path)

    def _value(self, node: yaml.Node, path: KeyPath) -> Any:
        self.nodes.setdefault(path, node)
        self._count += 1
        if node in self._open:
            return self._unreadable(node.start_mark, path, "an alias inside the value that it refers to")
        if self._count > MAX_NODES:
            raise RecursionError
        if node.tag not in _SAFE_TAGS:
            name = node.tag.replace("tag:yaml.org,2002:", "!!")
            message = f"the tag {name} is not allowed: a spec holds only plain values"
            return self._unreadable(node.start_mark, path, message)
        self._open.append(node)
        try:
            if isinstance(node, yaml.MappingNode):
                return self._mapping(node, path)
            if isinstance(node, yaml.SequenceNode):
                return [self._value(item, (*path, i)) for i, item in enumerate(node.value)]
            return self._scalar(node, path)
        finally:
            self._open.pop()

    def _mapping(self, node: yaml.MappingNode, path: KeyPath) -> dict[str, Any]:
        result: dict[str, Any] = {}
        for key, value in _entries(node):
            if not isinstance(key, yaml.ScalarNode):
                message = 'a key must be text (a template is written in quotes: "{{ question }}")'
                self._unreadable(key.start_mark, path, message)
                continue
            name, here = key.value, (*path, key.value)
            if key.tag == "plain" and (wrong := lookalike(name)):
                self._unreadable(key.start_mark, path, wrong)
            elif name in result:
                message = f'"{name}" is written twice (first at line {self.keys[here].line})'
                self.problems.append(Problem(key.start_mark, message))
            else:
                self.keys[here] = key.start_mark
                result[name] = self._value(value, here)
        return result

    def _scalar(self, node: yaml.ScalarNode, path: KeyPath) -> Any:
        text = node.value
        if node.tag == "plain":
            text = text.strip()  # Unicode spaces that YAML does not strip
            below = path in self.keys and self.keys[path].line < node.start_mark.line
            if (text[:1] in _QUOTES or (below and _NO_KEY.match(text))) and (wrong := lookalike(text)):
                return self._unreadable(node.start_mark, path, wrong)
        if self.environment:
            text = _ENV.sub(lambda match: self._variable(match, node, path), text)
            text = str(Path(text).expanduser()) if _HOME.fullmatch(text) else text
        return plain_value(text) if node.tag == "plain" else text

    def _variable(self, match: re.Match[str], node: yaml.ScalarNode, path: KeyPath) -> str:
        whole, name, default = match.group(0, 1, 2)
        if whole.startswith("$$"):
            return str(whole[1:])
        value = os.environ.get(name)
        if value is None and default is None:
            message = f"the environment variable {name} is not set (a default is written ${{{name}:-value}})"
            self._unreadable(node.start_mark.find(whole), path, message)
        remember_variable(name, value or default or "")
        return (value or default or "").rstrip("\r")  # from a .env file that was saved on Windows


def _entries(node: yaml.MappingNode, seen: set[int] | None = None) -> Iterator[tuple[yaml.Node, yaml.Node]]:
    """The mapping's own entries, then those merged by `<<: *anchor`; own entries win. `seen`: the mappings merged so
    far, which have nothing to add a second time."""
    seen = set() if seen is None else seen
    if id(node) in seen:
        return
    seen.add(id(node))
    known: set[Any] = set()
    merged: list[yaml.Node] = []
    for key, value in node.value:
        if key.tag == "plain" and key.value == "<<":
            merged += value.value if isinstance(value, yaml.SequenceNode) else [value]
        else:
            known.add(key.value if isinstance(key, yaml.ScalarNode) else key)
            yield key, value
    for other in merged:
        for key, value in _entries(other, seen) if isinstance(other, yaml.MappingNode) else ():
            if key.value not in known:
                known.add(key.value)
                yield key, value


# -- lookalikes of YAML's syntax characters ----------------------------------------------------------------------------

_QUOTES = tuple("“”„‟＂‘’‚‛＇")
_MEANT = {
    **dict.fromkeys("“”„‟＂", '"'),
    **dict.fromkeys("‘’‚‛＇", "'"),
    **dict.fromkeys("\u00a0\u2002\u2003\u2007\u2009\u202f\u3000", "a space"),
    **dict.fromkeys("–—•", "-"),
    "：": "a colon and a space",
    "，": "a comma",
}
_NO_KEY = re.compile(r"[\w.-]+\s*(：|:[^\S ])|[–—•]\s")
"""Matches the start of a value that was meant as a mapping or a list."""


def lookalike(text: str) -> str:
    """Describe the first lookalike of a YAML character in `text` and what to type instead; "" if there is none."""
    found = next((c for c in text if c in _MEANT), None)
    if found is None:
        return ""
    shown = f"U+{ord(found):04X}" if found.isspace() else found
    return f"{unicodedata.name(found).lower()} ({shown}) where YAML wants {_MEANT[found]}"


# -- from text ---------------------------------------------------------------------------------------------------------

TOO_DEEP = "nested or repeated too deeply"


class Unreadable(Exception):
    """The text is not YAML, or a value cannot be inserted at its path."""

    def __init__(self, place: Place, message: str):
        self.problem = Problem(place, message)


def read(path: Path, overrides: Sequence[str] = ()) -> Document:
    """Read and `parse` a file. Raises UserError if it cannot be read."""
    raw = _read_bytes(path)
    try:
        return parse(raw.decode(json.detect_encoding(raw)), str(path), overrides)
    except UnicodeDecodeError as error:
        before = raw[: error.start].decode("utf-8", "replace")
        document = Document(str(path))
        place = _at(str(path), len(before), raw.decode("utf-8", "replace"))
        document.problems.append(Problem(place, "not UTF-8 text: save the file as UTF-8"))
        return document


def read_text(path: Path) -> str:
    """Return a spec's text with \\n line endings, in any encoding that `read` takes. Raises UserError like `read`."""
    raw = _read_bytes(path)
    return re.sub(r"\r\n?", "\n", raw.decode(json.detect_encoding(raw), "replace"))


def _read_bytes(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            raw = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise UserError(f"{path}: {(error.strerror or str(error)).lower()}") from None
    if len(raw) > MAX_BYTES:
        cure = "rows go into a file of their own, which the spec names under source:"
        raise UserError(f"{path}: too large for a spec: more than {MAX_BYTES // 10**6} MB; {cure}")
    return raw


def parse(text: str, file: str, overrides: Sequence[str] = (), *, environment: bool = True) -> Document:
    """Parse the text and apply each `key.path=value` override (the value is YAML). YAML errors go to `problems`; `data`
    is None if the text is unreadable. With `environment=False`, variables are not expanded."""
    problems: list[Problem] = []
    root = None
    try:
        root = _composed(_FENCES.sub(r"\1", text), file)
    except Unreadable as error:
        problems.append(error.problem)
    for each in overrides if isinstance(root, yaml.MappingNode) else ():
        try:
            root = _overridden(root, each)
        except Unreadable as error:
            problems.append(error.problem)
    document = Document(file, root, environment=environment)
    document.problems = [*problems, *document.problems]
    return document


def _composed(text: str, file: str, before: str = "") -> yaml.Node | None:
    """Parse a text into nodes. `before` is the text that precedes it on its first line."""
    try:
        return _Loader(text, file, before).get_single_node()  # type: ignore[no-any-return]
    except yaml.MarkedYAMLError as error:
        place = error.context_mark if error.context in _BEGINS_WRONG else error.problem_mark or error.context_mark
        raise Unreadable(*_plainly(error, place)) from None  # type: ignore[arg-type]
    except yaml.reader.ReaderError as error:
        place = _at(file, len(before) + error.position, before + text)
        raise Unreadable(place, f"a control character, {error.character:#x}") from None
    except RecursionError:
        raise Unreadable(Place(file, 1, 1, _BREAK.split(before + text)), TOO_DEEP) from None


def _at(file: str, index: int, text: str) -> Place:
    before = _BREAK.split(text[:index])
    return Place(file, len(before), len(before[-1]) + 1, _BREAK.split(text))


def path_of(key: str) -> KeyPath:
    """Split a dotted key such as graph.close.from.0 into a path."""
    return tuple(int(part) if part.isdigit() else part for part in key.strip().split("."))


def _overridden(root: yaml.Node, text: str) -> yaml.Node:
    name, equals, value = text.partition("=")
    place = Place("--set", 1, 1, [text])
    if not equals or not name.strip():
        raise Unreadable(place, "written as key.path=value, for example train.seeds=[0,1]")
    return put(root, path_of(name), _composed(value, "--set", f"{name}="), place)


def put(node: yaml.Node | None, path: KeyPath, new: yaml.Node | None, place: Place) -> yaml.Node:
    """Return a copy of `node` with `new` at `path`. Missing keys on the path are created, with position `place`."""
    if not path:
        return new or yaml.ScalarNode("plain", "", place)
    if isinstance(node, yaml.SequenceNode):
        if not isinstance(path[0], int) or path[0] >= len(node.value):
            raise Unreadable(place, f'the list has no item "{path[0]}"')
        items = list(node.value)
        items[path[0]] = put(items[path[0]], path[1:], new, place)
        return yaml.SequenceNode(node.tag, items, node.start_mark)
    if node is None or (isinstance(node, yaml.ScalarNode) and plain_value(node.value) is None):
        node = yaml.MappingNode("tag:yaml.org,2002:map", [], place)
    if not isinstance(node, yaml.MappingNode):
        raise Unreadable(place, f'"{node.value}" holds no keys, so it has no "{path[0]}"')
    name, entries = str(path[0]), list(_entries(node))
    number = next((n for n, (key, _) in enumerate(entries) if key.value == name), len(entries))
    inner = entries[number][1] if number < len(entries) else None
    entries[number : number + 1] = [(yaml.ScalarNode("", name, place), put(inner, path[1:], new, place))]
    return yaml.MappingNode(node.tag, entries, node.start_mark)


_BEGINS_WRONG = {
    "while scanning a quoted scalar": "this quote is never closed",
    "while scanning a simple key": 'a key without ": " after it',
}
"""Errors reported where the construct begins instead of where the parser gives up."""


def _plainly(error: yaml.MarkedYAMLError, place: Place) -> tuple[Place, str]:
    """Turn a PyYAML error into (position, readable message)."""
    problem, context = error.problem or "not YAML", error.context or ""
    above = place.moved(lines=-1)
    if _NO_KEY.match(above.text.strip()) and (wrong := lookalike(above.text)):
        return above, wrong  # YAML read the next line as a continuation of this one
    if place.text[max(0, place.column - 2) : place.column] == "${":
        return place.moved(columns=-1), 'inside { } or [ ] an environment variable is written in quotes: "${NAME}"'
    if context in _BEGINS_WRONG:
        said = _BEGINS_WRONG[context]
    elif "'\\t'" in problem:
        said = "a tab where YAML wants spaces"
    elif "mapping values are not allowed" in problem:
        said = 'a colon where YAML expects none (text with ": " in it is written in quotes; check the indentation)'
    elif "expected a single document" in context:
        said = "a second document begins here: a spec is one document"
    elif "found '<block mapping start>'" in problem:
        said = "check the indentation: no key above begins in this column"
    elif "unknown escape character" in problem:
        said = "a backslash in double quotes begins an escape: put single quotes around the text"
    elif "'<scalar>'" in problem and place.text[: place.column - 1].rstrip().endswith(("'", '"')):
        said = "text after a closing quote: put quotes of the other kind around the whole"
    elif context.startswith("while parsing a flow") and error.context_mark:
        opened = "{" if "mapping" in context else "["
        said = f"not YAML: {problem} (the {opened} of line {error.context_mark.line} is still open)"
    else:
        said = f"not YAML: {problem}" + (f" ({context})" if context else "")
    strange = lookalike(place.text)
    return place, f"{said}; the line has a {strange}" if strange else said
