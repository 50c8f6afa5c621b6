"""Look up operations, methods, benchmarks and report sections by name: Refinery's own, each one file, and plugins."""

import importlib
import importlib.util
import pkgutil
import traceback
from functools import lru_cache
from pathlib import Path
from types import ModuleType

from refinery.errors import UserError
from refinery.errors.shadowing import refuse_shadowed
from refinery.spec.additions import BENCHMARKS as BENCHMARKS
from refinery.spec.additions import METHODS as METHODS
from refinery.spec.additions import OPS as OPS
from refinery.spec.additions import RECORDS, Benchmark, Method, Operation, Section
from refinery.spec.additions import SECTIONS as SECTIONS
from refinery.spec.plugins import find_plugins


def names(package: str) -> list[str]:
    """The public modules of a package and the plugins of its kind, sorted."""
    return sorted({*list_shipped(package), *(plugin.name for plugin in find_plugins(package))})


@lru_cache
def list_shipped(package: str) -> tuple[str, ...]:
    refuse_shadowed(package.partition(".")[0])
    spec = importlib.util.find_spec(package)
    folders = list(spec.submodule_search_locations or []) if spec else []
    return tuple(m.name for m in pkgutil.iter_modules(folders) if not m.name.startswith("_"))


def operation(name: str) -> Operation:
    return Operation.read(_import(OPS, name))


def method(name: str) -> Method:
    return Method.read(_import(METHODS, name))


def benchmark(file: str) -> Benchmark:
    """`file`: the name of the module, as `benchmarks` gives it."""
    return Benchmark.read(_import(BENCHMARKS, file))


def section(name: str) -> Section:
    return Section.read(_import(SECTIONS, name))


def module(package: str, name: str) -> ModuleType:
    """Import the module. Raises UserError if it lacks a required definition."""
    imported = _import(package, name)
    if package in RECORDS and not name.startswith("_"):
        RECORDS[package].read(imported)
    return imported


def _import(package: str, name: str) -> ModuleType:
    """Raises UserError if two additions have the name, if a plugin cannot be imported, or if one of our own files has
    a syntax error or an undefined name; other errors keep their traceback."""
    plugins = [plugin for plugin in find_plugins(package) if plugin.name == name]
    origins = [*(["Refinery"] if name in list_shipped(package) else []), *(plugin.origin for plugin in plugins)]
    if len(origins) > 1:
        raise UserError(f'{origins[1]}: {origins[0]} already has the {RECORDS[package].KIND} "{name}"; rename it')
    if plugins:
        return plugins[0].load()
    try:
        return importlib.import_module(f"{package}.{name}")
    except (NameError, SyntaxError) as error:
        last = error if isinstance(error, SyntaxError) else traceback.extract_tb(error.__traceback__)[-1]
        if Path(last.filename or "").stem != name:
            raise
        raise UserError(f"{last.filename}:{last.lineno}: {type(error).__name__}: {error.args[0]}") from error


def version(op: str, params: object) -> int:
    """Return the version of an op's results: its own, plus the revisions of the answer check that its parameters
    name."""
    from refinery.checks import READINGS

    hooks = operation(op)
    own = hooks.version(params) if hooks.version else hooks.VERSION
    return own + READINGS.get(find_check(op, params) or "", 1) - 1


def find_check(op: str, params: object) -> str | None:
    """Return the answer check that an op's parameters name."""
    check = getattr(params, "kind" if op == "check_answer" else "check", None)
    return check if isinstance(check, str) else None


def wrong_reads(module: ModuleType, op: str, given: int) -> str | None:
    """Return an error message if the op cannot read `given` steps, else None."""
    low, high = Operation.read(module).READS
    if given < low:
        return f"op {op} reads {low} steps or more, not {given}"
    if high is not None and given > high:
        return f"op {op} reads {'one step' if high == 1 else f'at most {high} steps'}, not {given}"
    return None


def suites() -> dict[str, tuple[str, ...]]:
    """Map each suite's name to its benchmarks."""
    return dict(module(BENCHMARKS, "_suites").SUITES)


def benchmarks() -> dict[str, str]:
    """Map each benchmark's name to the name of its module. A module with several defines `names()`."""
    files: dict[str, str] = {}
    for file in names(BENCHMARKS):
        provider = benchmark(file)
        for name in provider.names() if provider.names else [file]:
            if name in files:
                other = benchmark(files[name]).module.__file__
                raise UserError(f'{provider.module.__file__} and {other} both have the benchmark "{name}"; rename one')
            files[name] = file
    return dict(sorted(files.items()))
