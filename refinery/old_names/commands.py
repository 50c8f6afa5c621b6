"""Old signatures of commands and of the stages of a run."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Self

import typer
from rich.console import Console

from refinery.cli import plan
from refinery.cli.diagnose import diagnosis
from refinery.cli.export import export_command
from refinery.cli.options import gates_after
from refinery.cli.progress import Display
from refinery.cli.run import run as run_command
from refinery.cli.show import preview, show_command
from refinery.cli.status import runs_command, status_command
from refinery.errors import UserError
from refinery.pipeline import rewriters
from refinery.pipeline import run as pipeline
from refinery.pipeline.context import RunContext
from refinery.pipeline.diagnose import Diagnosis, Measured
from refinery.pipeline.progress import Progress
from refinery.pipeline.retry import retry
from refinery.plan.preview import Choice
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.spec.yaml import read_text
from refinery.store import history
from refinery.store.runs import OVERRIDE
from refinery.store.store import Row, Store


def run(
    spec: Path,
    stage: Sequence[str] = (),
    set_: Sequence[str] = (),
    fail_if: Sequence[str] = (),
    fail_unless: Sequence[str] = (),
) -> None:
    run_command(spec, [*stage], set_=[*set_], fail_if=[*fail_if], fail_unless=[*fail_unless])


def _stage(name: str, spec: Spec, store: Store, run_id: str, progress: Progress) -> list[str]:
    return pipeline.STAGES[name](spec, RunContext(store, run_id, progress, processes=1))


refine, train, evaluate, report = (partial(_stage, name) for name in ("refine", "train", "evaluate", "report"))


def run_stages(spec: Spec, spec_path: Path, stages: Sequence[str], overrides: Sequence[str] = ()) -> None:
    if stages:  # an empty list now means all stages
        named = spec.model_copy()
        named._file, named._overrides = spec_path, tuple(overrides)
        pipeline.run(named, stages, Display(), processes=1)


class StageProgress(Display):
    """One stage's progress, as a context manager."""

    def __init__(self, console: Console, stage: str, *, lines: bool = True):
        super().__init__()
        self.console, self.stage, self.lines = console, stage, lines and not console.is_terminal
        self.say = partial(console.print, highlight=False, markup=False, soft_wrap=True)
        self._entered = ExitStack()

    def __enter__(self) -> Self:
        self._entered.enter_context(self.during(self.stage))
        return self

    def __exit__(self, *error: object) -> None:
        self._entered.close()


def train_rewriters(spec: Spec, store: Store, run_id: str, progress: Progress) -> None:
    rewriters.train_rewriters(spec, RunContext(store, run_id, progress, processes=1))


def data_lines(spec: Spec, store: Store) -> list[str]:
    lines: list[str] = []
    context = RunContext(store, "", Progress(lines.append))
    for point in spec.points:
        with suppress(UserError):  # a point that failed has no line
            context.steps(point.spec)
    pipeline.data_lines(spec, context)
    return lines


def retry_rows(spec: Spec, path: Path, reasons: Sequence[str], overrides: Sequence[str]) -> None:
    """`path` and `overrides` are ignored: the spec carries its own."""
    retry(spec, reasons, Display())


def going_on(spec: Spec) -> str:
    return f"interrupted: what was finished is stored; `{spec.command('run')}` goes on from there"


def spec_text(path: Path, overrides: Sequence[str]) -> str:
    """Return the spec file's text with its overrides appended as comments. API keys can only be given as ${NAME}, so
    neither contains one; an `api_key` override is omitted anyway."""
    lines = [f"{OVERRIDE}{override}" for override in overrides if "api_key" not in override]
    return "\n".join([read_text(path).rstrip("\n"), *lines, ""])


def overrides_in(text: str) -> list[str]:
    """Return the overrides recorded in a run's stored spec text."""
    return [line.removeprefix(OVERRIDE) for line in text.splitlines() if line.startswith(OVERRIDE)]


def counted_rows(n: int) -> str:
    """ "no rows", "1 row", "1,319 rows"."""
    return f"{n:,} row{'' if n == 1 else 's'}" if n else "no rows"


def _passes(command: Callable[[], None]) -> bool:
    try:
        command()
    except typer.Exit as end:
        return not end.exit_code
    return True


def gates_before_run(spec: Spec, fail_if: Sequence[str], fail_unless: Sequence[str]) -> Callable[[], bool]:
    return partial(_passes, gates_after(spec, fail_if, fail_unless))


def show_checkup(path: Path, overrides: Sequence[str], as_json: bool) -> bool:
    return _passes(lambda: plan.doctor(path, [*overrides], as_json))


def show_diff(old_path: Path, new_path: Path | None, as_json: bool, overrides: Sequence[str] = ()) -> None:
    plan.diff(old_path, new_path, [*overrides], as_json)


def _file_of(spec: Spec, successor: str) -> Path:
    """Return the spec's file. Commands reload it, so raise UserError if it is missing or no longer matches."""
    if spec._file is None or load_spec(spec._file, spec._overrides).public() != spec.public():
        raise UserError(f"the spec is not what its file says: use {successor}")
    return spec._file


def show_plan(spec: Spec, as_json: bool = False) -> None:
    plan.plan(_file_of(spec, "refinery.plan"), [*spec._overrides], as_json)


def show_preview(spec: Spec, choice: Choice, as_json: bool) -> None:
    path = _file_of(spec, "refinery.plan.preview.preview")
    preview(path, choice.n, choice.row, choice.seed, [*spec._overrides], as_json)


@dataclass(frozen=True, slots=True)
class Wanted:
    """Export options from the command line; an empty string means unspecified."""

    format: str = ""
    split: str = ""
    license: str = ""
    push: str = ""
    public: bool = False


def export_step(place: tuple[Path, Sequence[str]], step: str, to: Path, wanted: Wanted) -> None:
    write = partial(export_command, place[0], step, to, wanted.format, wanted.split, set_=[*place[1]])
    write(license_=wanted.license, push=wanted.push, public=wanted.public)


def export(
    spec: Path,
    step: str,
    to: Path,
    format_: str = "",
    split: str = "",
    license_: str = "",
    push: str = "",
    public: bool = False,
    set_: Sequence[str] = (),
) -> None:
    export_step((spec, set_), step, to, Wanted(format_, split, license_, push, public))


def show(
    place: tuple[Path, Sequence[str]], step: str, row: str, wanted: history.Wanted, limit: int, as_json: bool
) -> None:
    show_command(place[0], step, limit, wanted.action, wanted.reason, False, wanted.search, row, [*place[1]], as_json)


def status(path: Path, as_json: bool, overrides: Sequence[str] = ()) -> None:
    status_command(path, [*overrides], as_json)


def runs(path: Path, as_json: bool, overrides: Sequence[str] = ()) -> None:
    runs_command(path, [*overrides], as_json)


@dataclass
class Work:
    """Wraps a Diagnosis instead of subclassing it, because `reference` and `tools` are now properties."""

    store: Store
    spec: Spec | None
    steps: dict[str, Row]
    tools: dict[str, Any] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)

    @cached_property
    def _diagnosis(self) -> Diagnosis:
        diagnosis = Diagnosis(self.store, self.spec, self.steps)
        if self.tools:
            vars(diagnosis)["tools"] = self.tools, []
        return diagnosis

    def pairs(self, asked: Sequence[str] | None) -> list[tuple[str, str]]:
        return self._diagnosis.pairs(asked)

    def fingerprint(self, name: str) -> str:
        return self._diagnosis.fingerprint(name)

    def compare(self, raw: str, refined: str, model: str, rows: int, max_tokens: int) -> Measured:
        return self._diagnosis.compare(raw, refined, model, rows, max_tokens)

    def reference(self) -> Any:
        return self._diagnosis.reference

    def texts_tools(self) -> dict[str, Any]:
        self.tools, missing = self._diagnosis.tools
        self.notes += missing
        return self.tools

    def behind(self, step: str) -> list[Row]:
        return self._diagnosis._behind(step)

    def asked(self, pairs: Any, step: str, model: str, rows: int, max_tokens: int) -> dict[str, Any]:
        return self._diagnosis._asked(pairs, step, model, rows, max_tokens, self.notes)

    def sweep(self, param: str, asked: Sequence[str] | None) -> list[Any]:
        swept, notes = self._diagnosis.sweep(param, asked)
        self.notes += notes
        return swept


def opened_diagnosis(path: Path, overrides: Sequence[str] = ()) -> Work:
    current = diagnosis(path, overrides)
    return Work(current.store, current.spec, current.steps)
