"""Read a YAML list of rows. As in a table, values stay strings: `no` is not a boolean, 1.10 not a number."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from refinery.data import Raw, limits
from refinery.data.content import text_of
from refinery.errors import UserError, one_line

MAX_BYTES = 64_000_000
"""PyYAML takes minutes for a file of this size."""


class TextLoader(yaml.SafeLoader):
    depth = 0

    def compose_node(self, parent: Any, index: Any) -> Any:
        self.depth += 1
        try:
            if self.depth > limits.DEPTH + 1:  # the scalar at the bottom is a node too
                raise RecursionError
            return super().compose_node(parent, index)
        finally:
            self.depth -= 1


TextLoader.yaml_implicit_resolvers = {
    mark: [(tag, pattern) for tag, pattern in found if tag == "tag:yaml.org,2002:null"]
    for mark, found in yaml.SafeLoader.yaml_implicit_resolvers.items()
}


def read_yaml(path: Path) -> Iterator[Raw]:
    """Yield the rows one by one: the nodes of a whole file would take a hundred times its size."""
    for raw, _ in compose_rows(path, text_of(path, MAX_BYTES)):
        yield raw


def compose_rows(path: Path, text: str, loader_class: type[TextLoader] = TextLoader) -> Iterator[tuple[Raw, Any]]:
    """Yield each row of a file's text with its node."""
    place, expanded = str(path), 0
    try:
        loader: Any = loader_class(text)
        for event in (yaml.StreamStartEvent, yaml.DocumentStartEvent, yaml.SequenceStartEvent):
            if not isinstance(loader.get_event(), event):
                raise UserError(f"{path}: a YAML file of rows is a list, each row beginning with -")
        while not loader.check_event(yaml.SequenceEndEvent):
            place = f"{path}:{loader.peek_event().start_mark.line + 1}"
            node = loader.compose_node(None, None)
            value = loader.construct_document(node)
            if isinstance(value, dict):
                expanded += min(limits.measure(value)[0], limits.ROW_BYTES)
                limits.check_unpacked(expanded, len(text), place, "write out what its aliases stand for")
                yield Raw(place, {str(key): each for key, each in value.items()}), node
            else:
                yield Raw(place, None, "wrong_type", f"a row is an object, this is {type(value).__name__}"), node
        loader.get_event(), loader.get_event()  # the ends of the list and of the document
        if not loader.check_event(yaml.StreamEndEvent):
            line = loader.peek_event().start_mark.line + 1
            raise UserError(f"{path}:{line}: a second document begins here; a YAML file of rows is one list")
    except RecursionError:
        raise UserError(f"{place}: {limits.too_deep(place).cause}") from None
    except (yaml.YAMLError, ValueError) as error:  # ValueError: a tag that does not fit its value
        raise UserError(f"{path}: not YAML: {one_line(error)}") from None
