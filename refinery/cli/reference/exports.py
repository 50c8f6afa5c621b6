"""The public API, read from the source of each package's `__init__.py`, so that no optional library is imported."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache

from refinery.errors.shadowing import HOME
from refinery.spec.additions import RECORDS
from refinery.spec.schema import literals

PUBLIC = ("refinery", *RECORDS)
"""The packages whose `__all__` is the public API."""


@dataclass(frozen=True)
class Export:
    name: str
    parameters: str
    """Of a function, in parentheses and without types; else empty."""
    summary: str
    """The first paragraph of its docstring."""


def list_exports(package: str) -> Iterator[Export]:
    (names,) = [
        ast.literal_eval(node.value)
        for node in _parse(package).body
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__"
    ]
    for name in names:
        parameters, doc = _describe(package, name)
        yield Export(name, parameters, doc.partition("\n\n")[0])


def _describe(module: str, name: str) -> tuple[str, str]:
    """Return (parameters, docstring) of a name, from the module that defines it."""
    tree = _parse(module)
    type_checking = [inner for node in tree.body if isinstance(node, ast.If) for inner in node.body]
    for node in (*tree.body, *type_checking):
        if isinstance(node, ast.ImportFrom):
            for alias in node.names:
                if (alias.asname or alias.name) == name:
                    return _describe(str(node.module), alias.name)
        elif isinstance(node, ast.ClassDef) and node.name == name:
            return "", ast.get_docstring(node) or ""
        elif isinstance(node, ast.FunctionDef) and node.name == name:
            for argument in ast.walk(node.args):
                if isinstance(argument, ast.arg):
                    argument.annotation = None
            return f"({ast.unparse(node.args)})", ast.get_docstring(node) or ""
    return "", literals(tree.body).get(name, "")


@cache
def _parse(module: str) -> ast.Module:
    path = HOME.joinpath(*module.split("."))
    return ast.parse((path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_text("utf-8"))
