"""Additions from outside Refinery: single files (`--plugin FILE`), and the entry points of installed packages.

The files are listed in the environment, so every process that a run starts has them too. Each is imported as a
submodule of this module: a process that unpickles a plugin's parameters thereby imports the code that finds the file.
"""

import ast
import linecache
import os
import sys
import traceback
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import decode_source, spec_from_file_location
from pathlib import Path
from types import ModuleType

from refinery.errors import UserError, one_line
from refinery.records import Example, digest
from refinery.spec.additions import BENCHMARKS, METHODS, OPS, RECORDS, SECTIONS, Addition

VARIABLE = "REFINERY_PLUGINS"
"""The environment variable that lists plugin files, separated as in PATH."""
GROUPS = {
    OPS: "refinery.ops",
    METHODS: "refinery.methods",
    BENCHMARKS: "refinery.benchmarks",
    SECTIONS: "refinery.sections",
}
"""The entry point group of each kind."""
OWN_PACKAGES = {package.partition(".")[0] for package in GROUPS}

__path__: list[str] = []
_sources: dict[Path, bytes] = {}
"""The code of each file as it was read, or as a cluster's driver sent it."""


@dataclass(frozen=True)
class Plugin:
    name: str
    """The name by which a spec refers to it."""
    module: str
    origin: str
    """The file or the installed package, for messages."""

    def load(self) -> ModuleType:
        """Import the module. Raises UserError with the file and line if that fails."""
        try:
            return import_module(self.module)
        except UserError:
            raise
        except SyntaxError as error:
            raise UserError(f"{error.filename}:{error.lineno}: SyntaxError: {error.msg}") from error
        except Exception as error:
            lines = [
                f"{frame.f_code.co_filename}:{line}"
                for frame, line in traceback.walk_tb(error.__traceback__)
                if frame.f_globals.get("__name__") == self.module
            ]
            raise UserError(f"{(lines or [self.origin])[-1]}: {type(error).__name__}: {one_line(error)}") from error


def load_plugin(path: Path | str) -> None:
    """Add the operation, method, benchmark or report section in a Python file, named as the file is.

    Processes that a run starts get it too. Call it again after editing the file. Raises UserError if the file cannot
    be imported or is none of the four kinds.
    """
    file, before = Path(path).expanduser().absolute(), list_files()
    try:
        receive_sources({file: _read(file)})
        _kind_of(_from_file(file).load())
    except UserError:
        _set_files([each for each in before if each != file])
        raise


def describe_plugin_error(error: Exception) -> str | None:
    """Return one line with the place in a plugin file where `error` arose; None if it came from no plugin's code."""
    frames = list(traceback.walk_tb(error.__traceback__))
    in_plugins = [each for each in frames if each[0].f_globals.get("__name__", "").startswith(f"{__name__}.")]
    if not in_plugins:
        return None
    frame, line = in_plugins[-1]
    message = f"{frame.f_code.co_filename}:{line}: {type(error).__name__}: {one_line(error)}"
    if isinstance(error, AttributeError) and isinstance(error.obj, Example):
        message += f"; it has {', '.join(name for name in dir(error.obj) if not name.startswith('_'))}"
    elif frames[-1][0] is not frame:
        message += f" (raised at {frames[-1][0].f_code.co_filename}:{frames[-1][1]})"
    return message


def find_plugins(package: str) -> list[Plugin]:
    """Return the additions from outside that are of the kind of `package`. Imports the files, but no entry point."""
    files = [plugin for plugin in map(_from_file, list_files()) if _kind_of(plugin.load()) == package]
    return [*_entry_points().get(package, ()), *files]


def describe_code(module: ModuleType) -> dict[str, str]:
    """Return what an operation's or a method's code adds to a fingerprint: nothing, unless it is a plugin."""
    code = digest_code(module)
    return {"code": code} if code else {}


def digest_code(module: ModuleType) -> str:
    """Return a digest of a plugin's code, for the fingerprint of its results; "" for a module of Refinery.

    It covers what the plugin imports from its own package or folder, also inside a function. Comments and layout do
    not count.
    """
    if module.__name__.startswith(tuple(f"{package}." for package in GROUPS)):
        return ""
    first = Path(module.__file__ or "")
    if first.suffix != ".py":  # compiled, so VERSION has to do
        return ""
    if module.__name__.startswith(f"{__name__}."):
        root, only = first.parent, ""
    else:  # its neighbours are other people's libraries
        root = first.parents[module.__name__.count(".") + (first.stem == "__init__")]
        only = module.__name__.partition(".")[0]
    files, codes = [first], []
    for file in files:
        tree = ast.parse(_sources.get(file) or _read(file))
        codes.append(ast.unparse(tree))
        for parts in _list_imports(tree, file.parent.relative_to(root).parts):
            if not parts or parts[0] in OWN_PACKAGES or (only and parts[0] != only):
                continue
            path = root.joinpath(*parts)
            files += [each for each in (path.with_suffix(".py"), path / "__init__.py") if _is_new(each, files)]
    return digest(codes)


def _is_new(file: Path, known: list[Path]) -> bool:
    return file not in known and file.is_file()


def _list_imports(tree: ast.Module, package: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    """Yield the parts of each dotted name that may be an imported module. `package`: that of the file."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (tuple(alias.name.split(".")) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            parent = package[: len(package) + 1 - node.level] if node.level else ()
            if node.module:
                parent += tuple(node.module.split("."))
            yield parent
            yield from ((*parent, alias.name) for alias in node.names)


def list_files() -> list[Path]:
    paths = os.environ.get(VARIABLE, "").split(os.pathsep)
    return list(dict.fromkeys(Path(path).expanduser().absolute() for path in paths if path))


def collect_sources() -> dict[Path, bytes]:
    """Return the code of every plugin file, for a machine that may not have the files."""
    return {file: _source_of(file) for file in list_files()}


def receive_sources(sources: Mapping[Path, bytes]) -> None:
    """Add plugin files with this code, whatever this machine has at their paths."""
    for file, source in sources.items():
        files = list(dict.fromkeys([*list_files(), file]))
        if twin := next((each for each in files if each.stem == file.stem and each != file), None):
            raise UserError(f"plugins {twin} and {file} have the same name; rename one")
        loaded = sys.modules.get(_from_file(file).module)
        if loaded and (loaded.__file__ != str(file) or _sources.get(file) != source):
            del sys.modules[loaded.__name__]
        _sources[file] = source
        _set_files(files)


def _set_files(files: list[Path]) -> None:
    os.environ[VARIABLE] = os.pathsep.join(map(str, files))


def _from_file(file: Path) -> Plugin:
    if file.suffix != ".py" or not file.stem.isidentifier() or file.stem.startswith("_"):
        raise UserError(f"plugin {file}: expected a Python file with a name like count_words.py")
    return Plugin(file.stem, f"{__name__}.{file.stem}", str(file))


def _read(file: Path) -> bytes:
    if os.pathsep in str(file):
        raise UserError(f'plugin {file}: its path cannot contain "{os.pathsep}"; give `--plugin` once for each file')
    try:
        return file.read_bytes()
    except OSError as error:
        raise UserError(f"plugin {file}: cannot be read ({error.strerror})") from error


def _source_of(file: Path) -> bytes:
    if file not in _sources:
        _sources[file] = _read(file)
    return _sources[file]


def _kind_of(module: ModuleType) -> str:
    """Return the package of the kind whose function the file defines. Raises UserError if there is none, or if the
    file lacks another definition of that kind."""
    # An operation or a method may well import the `render` of templates, and is no section for that.
    kinds = [OPS, METHODS] if "Params" in vars(module) else list(RECORDS)
    for list_hooks in (_defined_hooks, _misspelt_hooks):
        for package in kinds:
            *_, functions = RECORDS[package].REQUIRED
            if not list_hooks(RECORDS[package], module).isdisjoint(functions):
                RECORDS[package].read(module)
                return package
    raise UserError(
        f"{module.__file__} defines none of `apply` (an operation), `build` (a method), `task` (a benchmark) and "
        "`render` (a report section)"
    )


def _defined_hooks(record: type[Addition], module: ModuleType) -> set[str]:
    return set(record.find_hooks(module))


def _misspelt_hooks(record: type[Addition], module: ModuleType) -> set[str]:
    return {hook for hook, _ in record.find_typos(module).values()}


@cache
def _entry_points() -> dict[str, list[Plugin]]:
    from importlib.metadata import entry_points

    declared = entry_points()
    return {
        package: [
            Plugin(each.name, each.module, f"entry point {each.name} of {each.dist.name if each.dist else group}")
            for each in declared.select(group=group)
        ]
        for package, group in GROUPS.items()
    }


class _Importer:
    """Imports plugin files from `_sources`."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        parent, _, stem = name.rpartition(".")
        file = next((each for each in list_files() if each.stem == stem), None) if parent == __name__ else None
        return spec_from_file_location(name, file, loader=self) if file else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Use the import system's default module creation."""

    def exec_module(self, module: ModuleType) -> None:
        path = str(module.__file__)
        source = decode_source(_source_of(Path(path)))
        # A benchmark's fingerprint holds the source of its scorer, which `inspect` takes from this cache.
        linecache.cache[path] = (len(source), None, source.splitlines(keepends=True), path)
        exec(compile(source, path, "exec", dont_inherit=True), vars(module))


sys.meta_path.append(_Importer())  # type: ignore[arg-type]
