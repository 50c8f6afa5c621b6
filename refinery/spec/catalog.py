"""Look up ops, methods, benchmarks and report sections by name; each is one file."""

import importlib
import importlib.util
import pkgutil
import traceback
from collections.abc import Callable
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from types import ModuleType
from typing import Any

from refinery.errors import UserError

OPS, METHODS, BENCHMARKS, SECTIONS = "refinery.ops", "trainers.methods", "evals.benchmarks", "reports.sections"

NEEDED = {
    OPS: {
        "Params": "class Params(OpParams), or of its subclass RowParams",
        "VERSION": "VERSION = 1",
        "apply apply_all": "async def apply(example, params, ctx), or apply_all of a table operation",
    },
    METHODS: {"Params": "class Params(TrainParams)", "VERSION": "VERSION = 1", "build change": "def build(run)"},
    BENCHMARKS: {"task": "def task(name, *, settings, **_)"},
    SECTIONS: {"render": "def render(data)"},
}
"""What a file must define: the accepted names, and the definition to show in the error message."""
KINDS: dict[str, Callable[[Any], bool]] = {"Params": lambda found: hasattr(found, "model_fields")}
"""Type checks for definitions that are easy to get wrong."""


def names(package: str) -> list[str]:
    """The public modules of a package, sorted, without importing them."""
    return list(_names(package))


@lru_cache
def _names(package: str) -> tuple[str, ...]:
    spec = importlib.util.find_spec(package)
    folders = list(spec.submodule_search_locations or []) if spec else []
    return tuple(sorted(m.name for m in pkgutil.iter_modules(folders) if not m.name.startswith("_")))


def module(package: str, name: str) -> ModuleType:
    """Import the module. Raises UserError if it lacks a required definition, or has a syntax error or an undefined
    name itself; other errors keep their traceback."""
    try:
        found = importlib.import_module(f"{package}.{name}")
    except (NameError, SyntaxError) as error:
        last = error if isinstance(error, SyntaxError) else traceback.extract_tb(error.__traceback__)[-1]
        if Path(last.filename or "").stem != name:
            raise
        raise UserError(f"{last.filename}:{last.lineno}: {type(error).__name__}: {error.args[0]}") from error
    for needed, written in NEEDED.get(package, {}).items() if not name.startswith("_") else ():
        there = [each for each in needed.split() if hasattr(found, each)]
        if not any(each not in KINDS or KINDS[each](getattr(found, each)) for each in there):
            raise UserError(f"{found.__file__} does not define {written}")
    return found


def edited_since(op: str, moment: datetime) -> bool:
    """Whether the op's file was edited after `moment` (UTC, without a zone). An installation or a fresh clone writes
    all files at once, which is no edit."""
    file = Path(module(OPS, op).__file__ or "")
    try:
        written, installed = file.stat().st_mtime, Path(__file__).stat().st_mtime
    except OSError:  # a module without a file
        return False
    return written > max(moment.replace(tzinfo=UTC).timestamp(), installed + 60)


def added_columns(op: str, params: object) -> list[str]:
    """Return the columns that a row operation adds to its rows."""
    found = module(OPS, op)
    return found.columns(params) if hasattr(found, "columns") and not hasattr(found, "apply_all") else []


def version(op: str, params: object) -> int:
    """Return the version of an op's results: its VERSION (or `version(params)`), combined with the version of the
    answer check that its parameters name."""
    found = module(OPS, op)
    own: int = found.version(params) if hasattr(found, "version") else found.VERSION
    if added_columns(op, params):
        own += 1  # rows that fell back get the columns too
    check = getattr(params, "kind" if op == "check_answer" else "check", None)
    if not isinstance(check, str):
        return own
    from refinery.checks import READINGS

    return own + READINGS.get(check, 1) - 1


def wrong_reads(module: ModuleType, op: str, given: int) -> str | None:
    """Return an error message if the op cannot read `given` steps, else None."""
    low, high = getattr(module, "READS", (1, 1))
    if given < low:
        return f"op {op} reads {low} steps or more, not {given}"
    if high is not None and given > high:
        return f"op {op} reads {'one step' if high == 1 else f'at most {high} steps'}, not {given}"
    return None


def suites() -> dict[str, tuple[str, ...]]:
    """Map each suite's name to its benchmarks."""
    return dict(module(BENCHMARKS, "_suites").SUITES)


@lru_cache(maxsize=1)
def benchmarks() -> dict[str, str]:
    """Map each benchmark's name to its module in evals/benchmarks. A module with several defines `names()`."""
    found: dict[str, str] = {}
    for file in names(BENCHMARKS):
        provider = module(BENCHMARKS, file)
        for name in provider.names() if hasattr(provider, "names") else [file]:
            if name in found:
                raise RuntimeError(f"benchmark {name} is in both {found[name]} and {file}")
            found[name] = file
    return dict(sorted(found.items()))
