"""What the file of an operation, a method, a benchmark or a report section may define, as typed records.

A record's fields are named as in the file, and a hook that the file leaves out has its default here, so no other code
asks a module what it defines. The texts under the fields are the reference's chapter on hooks.
"""

import ast
import difflib
import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields
from pathlib import Path
from types import ModuleType
from typing import Any, ClassVar, Self

from pydantic import BaseModel

from refinery.errors import UserError
from refinery.records import Example, Outcome

SIMILAR = 0.8
"""Least similarity, by difflib, of a name that is taken for a misspelt hook."""


def _no_items(*_: Any) -> list[Any]:
    return []


def _none(*_: Any) -> None:
    return None


def _never(_: Any) -> bool:
    return False


def _same_rows(_: Any, rows: int) -> int:
    return rows


@dataclass(frozen=True, kw_only=True)
class Addition:
    KIND: ClassVar[str]
    REQUIRED: ClassVar[Mapping[tuple[str, ...], str]]
    """Names of which the file must define one, and the definition that an error message shows. The last entry is the
    function by which the kind of a plugin file is recognised."""

    module: ModuleType

    @classmethod
    def read(cls, module: ModuleType) -> Self:
        """Raises UserError if a required definition is missing."""
        defined = cls.find_hooks(module)
        for names, definition in cls.REQUIRED.items():
            if defined.keys().isdisjoint(names):
                typos = [typo for typo, (hook, _) in cls.find_typos(module).items() if hook in names]
                hint = f" (`{typos[0]}` looks like a misspelling)" if typos else ""
                raise UserError(f"{module.__file__} does not define {definition}{hint}")
        return cls(module=module, **defined)

    @classmethod
    def find_hooks(cls, module: ModuleType) -> dict[str, Any]:
        """Return the hooks that the module defines or imports, by name."""
        members = vars(module)
        hooks = {name: members[name] for name in hook_names(cls) if name in members}
        if not (inspect.isclass(hooks.get("Params")) and issubclass(hooks["Params"], BaseModel)):
            hooks.pop("Params", None)
        return {name: hook for name, hook in hooks.items() if not isinstance(hook, ModuleType)}

    @classmethod
    def find_typos(cls, module: ModuleType) -> dict[str, tuple[str, int]]:
        """Map each name that resembles a hook which the module lacks to (that hook, the name's line). A name that the
        file itself uses is a helper, and one that starts with an underscore is private."""
        absent = {name.lower(): name for name in hook_names(cls) if name not in vars(module)}
        suspects = {}
        for name in vars(module):
            if not name.startswith("_") and name not in hook_names(cls):
                if close := difflib.get_close_matches(name.lower(), absent, n=1, cutoff=SIMILAR):
                    suspects[name] = absent[close[0]]
        unused = _unused_definitions(module) if suspects else {}
        return {name: (hook, unused[name]) for name, hook in suspects.items() if name in unused}

    def describe_typos(self) -> list[str]:
        return [
            f"{self.module.__file__}:{line}: `{name}` is not a hook and is never used; did you mean `{hook}`?"
            for name, (hook, line) in self.find_typos(self.module).items()
        ]


def hook_names(kind: type[Addition]) -> tuple[str, ...]:
    return tuple(each.name for each in fields(kind) if each.name != "module")


def _unused_definitions(module: ModuleType) -> dict[str, int]:
    """Map the module's own top-level names that its code never reads to their lines."""
    try:
        tree = ast.parse(inspect.getsource(module))
    except OSError, TypeError:  # no source
        return {}
    lines = {}
    for node in tree.body:
        match node:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                lines[name] = node.lineno
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                lines[name] = node.lineno
    used = {node.id for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)}
    return {name: line for name, line in lines.items() if name not in used}


@dataclass(frozen=True, kw_only=True)
class Operation(Addition):
    """A row operation defines `Params`, `VERSION` and `apply`; a table operation has `apply_all` instead."""

    KIND = "operation"
    REQUIRED: ClassVar = {
        ("Params",): "class Params(OpParams), or of its subclass RowParams",
        ("VERSION",): "VERSION = 1",
        ("apply", "apply_all"): "async def apply(example, params, ctx), or apply_all of a table operation",
    }

    Params: type[BaseModel]
    """The step's keys: a subclass of `RowParams` or `TableParams`."""
    VERSION: int
    """Raise it when the same parameters give other results: cached steps then run again."""
    apply: Callable[[Example, Any, Any], Awaitable[Outcome]] | None = None
    """`async apply(example, params, ctx)`: the outcome of one row."""
    apply_all: Callable[[Sequence[Any], Any, Any], Awaitable[Iterable[Outcome]]] | None = None
    """`async apply_all(tables, params, ctx)`: one outcome for every row of the steps that it reads."""
    READS: tuple[int, int | None] = (1, 1)
    """Minimum and maximum number of steps under `from`; None is no limit. Default: (1, 1)."""
    PASSES_FIRST: bool = False
    """True if it passes on only rows of the first step under `from`, for `refinery plan`."""
    KEEPS_TEXT: bool = False
    """True if it never replaces a response. Filters after it then know that the rows are still raw, and drop those
    that fail."""
    VARIABLES: Sequence[str] = ()
    """Names that its templates may use besides the row's fields."""
    PRESETS: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """What each value of the parameter `preset` sets, for the reference."""
    THRESHOLDS: Mapping[str, Any] = field(default_factory=dict)
    """Maps a parameter to its `Threshold`, so that `refinery diagnose --sweep` can try other values."""
    CHANGES: Mapping[int, str] = field(default_factory=dict)
    """Maps a version to what changed in it; `refinery plan` shows it."""
    version: Callable[[Any], int] | None = None
    """`version(params)`: replaces `VERSION` if the version depends on the parameters."""
    columns: Callable[[Any], list[str]] = _no_items
    """`columns(params)`: the columns that it adds to its rows."""
    libraries: Callable[[Any], Sequence[str]] = _no_items
    """`libraries(params)`: optional modules that it imports, for `refinery doctor`."""
    notes: Callable[[Any], Iterable[str]] = _no_items
    """`notes(params)`: lines to show before a run."""
    advice: Callable[[Any, Iterable[Outcome]], str | None] = _none
    """`advice(params, outcomes)`: a line to show after a run, from the first 1,000 outcomes."""
    requests: Callable[[Any], int] | None = None
    """`requests(params)`: maximum number of model requests per row, for `refinery plan`."""
    EACH_CANDIDATE: bool = False
    """True if `requests` counts per candidate of a row."""
    requests_in_all: Callable[[Any], int] | None = None
    """`requests_in_all(params)`: maximum number of requests of an operation that creates rows."""
    scored_by: Callable[[Any], Sequence[str]] = _no_items
    """`scored_by(params)`: the models that must return log-likelihoods."""
    needs_all: Callable[[Any], bool] = _never
    """`needs_all(params)`: whether a row's outcome depends on all rows; if so, `prepare` is called."""
    prepare: Callable[[Sequence[Any], Any, Any], Awaitable[Any]] | None = None
    """`async prepare(tables, params, ctx)`: runs once before the rows; its result is `ctx.prepared`."""
    check_before: Callable[[Any, Any], Awaitable[None]] | None = None
    """`async check_before(params, ctx)`: runs before the graph's first step, so that its UserError costs nothing."""
    checks: Callable[[Any], bool] = _never
    """`checks(params)`: whether it rejects wrong answers."""
    unchecked: Callable[[Any], list[str]] = _no_items
    """`unchecked(params)`: lines to show if no later step rejects wrong answers."""
    judgements: Callable[[Any], Any] | None = None
    """`judgements(params)`: a function from a row's scores to a score for each candidate, for a `pairs` step."""
    unfit: Callable[[str, BaseModel], str | None] = _none
    """`unfit(op, params)`: why it cannot read a step of that operation, or None."""
    mistakes: Callable[[Any, Sequence[str], Mapping[str, Any]], Iterable[tuple[str, str]]] = _no_items
    """`mistakes(params, reads, models)`: (key, message) for each parameter that does not fit the names under `from` or
    the entries of `models`. `refinery validate` reports them."""
    raw_defaults: Callable[[Any], Mapping[str, Any]] | None = None
    """`raw_defaults(params)`: other defaults for a step whose rows nothing has rewritten."""
    missing: Callable[[Any, Sequence[str]], list[str]] | None = None
    """`missing(params, reads)`: for an operation that writes files, those that are gone. A preview skips it."""
    shortfall: Callable[[Sequence[str], Sequence[int], Any], str] | None = None
    """`shortfall(names, rows, params)`: why these steps have too few rows for it, or an empty text."""
    row_bytes: Callable[[Any], int] | None = None
    """`row_bytes(params)`: memory that a table operation needs per short row. Default: 500."""
    most_rows: Callable[[Any, int], int] = _same_rows
    """`most_rows(params, rows)`: maximum number of rows that it returns for that many. Default: the same."""

    @property
    def is_table(self) -> bool:
        return self.apply_all is not None

    @property
    def writes_files(self) -> bool:
        return self.missing is not None


@dataclass(frozen=True, kw_only=True)
class Method(Addition):
    """A training method defines `Params`, `VERSION` and `build`; one that edits trained weights has `change`."""

    KIND = "method"
    REQUIRED: ClassVar = {
        ("Params",): "class Params(TrainParams)",
        ("VERSION",): "VERSION = 1",
        ("build", "change"): "def build(run)",
    }

    Params: type[BaseModel]
    """The method's keys: a subclass of `TrainParams`. Its `declare_memory(batch)` may say what a pass needs."""
    VERSION: int
    """Raise it when the same parameters give other weights: cached checkpoints are then trained again."""
    build: Callable[[Any], Any] | None = None
    """`build(run)`: the trainer, ready to train."""
    change: Callable[[Any, Path], tuple[Any, Any]] | None = None
    """`change(job, tuned)`: (model, tokenizer) derived from the weights in the folder `tuned`."""
    AFTER: str = "sft"
    """The method whose weights `change` gets. Default: sft."""
    share_kept: Callable[[Any], float] | None = None
    """`share_kept(params)`: if `change` multiplies the update by one number, that number; an adapter is scaled too."""
    prepare: Callable[[Any, Any], Any] | None = None
    """`prepare(job, tokenizer)`: the tokenised rows, if they are not the usual ones."""
    plan: Callable[[Any, Any, Any], tuple[Any, dict[str, Any]]] | None = None
    """`plan(job, prepared, tokenizer)`: (the order of the rows, entries for the manifest)."""
    libraries: Callable[[Any], Sequence[str]] = _no_items
    """`libraries(params)`: optional modules that it imports, for `refinery doctor`."""
    VARIABLES: Sequence[str] = ()
    """Names that its templates may use besides the row's fields."""
    PRESETS: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """What each value of the parameter `preset` sets, for the reference."""
    TEACHER: str = ""
    """Describes the frozen model that it keeps in memory, if any; for the memory estimate."""
    COPIES: int = 0
    """Number of float32 copies of the trained weights that it keeps; for the memory estimate."""
    REWRITES: bool = False
    """True if it trains a model that writes data, and so belongs under `rewriters`."""


@dataclass(frozen=True, kw_only=True)
class Benchmark(Addition):
    """A benchmark defines `task`."""

    KIND = "benchmark"
    REQUIRED: ClassVar = {("task",): "def task(name, *, settings, **_)"}

    task: Callable[..., Any]
    """`task(name, *, settings, **_)`: an lm-eval task configuration, or a list of them."""
    names: Callable[[], Sequence[str]] | None = None
    """`names()`: the benchmarks of this file, if there are several. Default: the file's name."""
    libraries: Callable[[Any], Sequence[str]] = _no_items
    """`libraries(params)`: optional modules that it imports, for `refinery doctor`."""
    RANKED: Sequence[str] = ()
    """The names that are scored by log-likelihood, which not every server returns."""
    NEEDS_JUDGE: Sequence[str] = ()
    """The names that need `evaluate.judge`."""
    RUNS_CODE: bool = False
    """True if it runs code that the model writes, which needs `evaluate.run_code`."""
    DATA: str = ""
    """The name of its data set under `evaluate.data`."""
    LOCAL_ONLY: bool = False
    """True if that data set cannot be downloaded."""


@dataclass(frozen=True, kw_only=True)
class Section(Addition):
    """A section of the report defines `render`."""

    KIND = "report section"
    REQUIRED: ClassVar = {("render",): "def render(data)"}

    render: Callable[[Any], list[Any]]
    """`render(data)`: its blocks; an empty list if it has nothing to show."""


OPS, METHODS, BENCHMARKS, SECTIONS = "refinery.ops", "trainers.methods", "evals.benchmarks", "reports.sections"
RECORDS: dict[str, type[Addition]] = {OPS: Operation, METHODS: Method, BENCHMARKS: Benchmark, SECTIONS: Section}
"""Maps the package that holds Refinery's own files of a kind to the kind's record."""
