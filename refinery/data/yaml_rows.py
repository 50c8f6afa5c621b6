"""Read a YAML list of rows. As in a table, values stay strings: `no` is not a boolean, 1.10 not a number."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from refinery.data import Raw
from refinery.data.content import text_of
from refinery.errors import UserError, one_line


class _Texts(yaml.SafeLoader):
    pass


_Texts.yaml_implicit_resolvers = {
    mark: [(tag, pattern) for tag, pattern in found if tag == "tag:yaml.org,2002:null"]
    for mark, found in yaml.SafeLoader.yaml_implicit_resolvers.items()
}


def read_yaml(path: Path) -> Iterator[Raw]:
    loader: Any = _Texts(text_of(path))
    try:
        node = loader.get_single_node()
        if not isinstance(node, yaml.SequenceNode):
            raise UserError(f"{path}: a YAML file of rows is a list, each row beginning with -")
        for item in node.value:
            place = f"{path}:{item.start_mark.line + 1}"
            value = loader.construct_document(item)
            if isinstance(value, dict):
                yield Raw(place, {str(key): each for key, each in value.items()})
            else:
                yield Raw(place, None, "wrong_type", f"a row is an object, this is {type(value).__name__}")
    except yaml.YAMLError as error:
        raise UserError(f"{path}: not YAML: {one_line(error)}") from None
    finally:
        loader.dispose()
