"""Names that have moved: they resolve with a DeprecationWarning that names the successor.

The other files here are adapters that keep old signatures. They are reached only through members.json.
"""

import json
import sys
import warnings
from collections.abc import Callable
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType
from typing import Any


def _table(name: str) -> dict[str, str]:
    return json.loads(Path(__file__).with_name(name).read_text("utf-8"))


MODULES = _table("names.json")
"""Maps an old module to the modules that now hold its names, in search order."""
MEMBERS = _table("members.json")
"""Maps an old function or class to the one that keeps its contract. Takes precedence over MODULES."""
SINCE = "0.2.0"
SINCE_BY_PREFIX = dict.fromkeys(
    [
        "refinery.checks.",
        "refinery.batching.",
        "refinery.pipeline.prove.",
        "refinery.data.parquet.",
        "refinery.data.tables.",
    ],
    "0.4.0",
)
"""The version that deprecated them."""


def _warn(old: str, advice: str, stacklevel: int) -> None:
    since = next((version for prefix, version in SINCE_BY_PREFIX.items() if old.startswith(prefix)), SINCE)
    message = f"{old} is deprecated since Refinery {since}: {advice}"
    warnings.warn(message, DeprecationWarning, stacklevel=stacklevel + 1)


def _member(old: str) -> Any:
    module, _, name = MEMBERS[old].rpartition(".")
    inner = module.startswith(__name__) or name.startswith("_")
    _warn(old, f"{'see' if inner else 'use'} {MEMBERS[old]}", stacklevel=3)
    return getattr(import_module(module), name)


def names_of(old: str) -> Callable[[str], Any]:
    """Return the module-level `__getattr__` that resolves the old names of the module `old`."""

    def found(name: str) -> Any:
        own = f"{old}.{name}"
        if own in MEMBERS:
            is_module = "__path__" in vars(sys.modules[old]) and find_spec(own)
            return import_module(own) if is_module else _member(own)
        if own in MODULES:
            return import_module(own)
        if old in MODULES and not name.startswith("__"):
            targets = MODULES[old].split()
            if find_spec(own):  # `from package import module`: no need to load the other targets
                targets = [target for target in targets if target == own]
            for target in targets:
                value = vars(import_module(target)).get(name, sys)
                if not isinstance(value, ModuleType):
                    _warn(own, f"use {target}.{name}", stacklevel=2)
                    return value
        raise AttributeError(f"module {old!r} has no attribute {name!r}")

    return found


class Command(ModuleType):
    """A module with the name of an old function, such as refinery.cli.run: calling it calls the function."""

    def __call__(self, *args: Any, **options: Any) -> Any:
        return _member(self.__name__)(*args, **options)


class Alike(type):
    """Metaclass for adapters that subclass a current class: instances of that class pass `isinstance` for them."""

    def __instancecheck__(cls, instance: object) -> bool:
        is_adapter = cls.__module__.startswith(__name__)
        return isinstance(instance, cls.__bases__[0]) if is_adapter else super().__instancecheck__(instance)


def accept_former_fields[Class: type](*names: str, after: str) -> Callable[[Class], Class]:
    """Decorator for a keyword-only dataclass that once took its fields by position too, and whose fields `names`, which
    followed the field `after`, became cached properties."""

    def decorate(cls: Class) -> Class:
        init, order = vars(cls)["__init__"], list(vars(cls)["__dataclass_fields__"])
        start = order.index(after) + 1
        order[start:start] = names

        def __init__(self: Any, *args: Any, **options: Any) -> None:
            given = dict(**dict(zip(order[: len(args)], args, strict=True)), **options)
            vars(self).update({name: given.pop(name) for name in names if name in given})
            init(self, **given)

        cls.__init__ = __init__  # type: ignore[misc]
        return cls

    return decorate


def keep(name: str) -> None:
    """Give a module a `__getattr__` for its old names. Type checkers do not see it, so they still find typos."""
    module = sys.modules[name]
    vars(module)["__getattr__"] = names_of(name)
    if name in MEMBERS:
        module.__class__ = Command


class Finder:
    """Import hook that creates a module when an old module name is imported."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return ModuleSpec(name, self, is_package=True) if name in MODULES else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Use the import system's default module creation."""

    def exec_module(self, module: ModuleType) -> None:
        keep(module.__name__)


def install() -> None:
    if not any(isinstance(each, Finder) for each in sys.meta_path):
        sys.meta_path.append(Finder())  # type: ignore[arg-type]
