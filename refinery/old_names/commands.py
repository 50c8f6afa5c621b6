"""Old signatures of commands and of the stages of a run."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import typer

from refinery.cli import plan
from refinery.cli.export import export
from refinery.cli.options import gates_after
from refinery.cli.progress import Display
from refinery.cli.run import run as run_command
from refinery.cli.show import preview
from refinery.errors import UserError
from refinery.pipeline import run as stages
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.pipeline.retry import retry
from refinery.plan.preview import Choice
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.store.runs import OVERRIDE
from refinery.store.store import Store


def run(
    spec: Path,
    stage: Sequence[str] = (),
    set_: Sequence[str] = (),
    fail_if: Sequence[str] = (),
    fail_unless: Sequence[str] = (),
) -> None:
    run_command(spec, [*stage], set_=[*set_], fail_if=[*fail_if], fail_unless=[*fail_unless])


def _stage(name: str, spec: Spec, store: Store, run_id: str, progress: Progress) -> list[str]:
    return stages.STAGES[name](spec, RunContext(store, run_id, progress))


refine, evaluate, report = (partial(_stage, name) for name in ("refine", "evaluate", "report"))


def data_lines(spec: Spec, store: Store) -> list[str]:
    lines: list[str] = []
    context = RunContext(store, "", Progress(lines.append))
    for point in spec.points:
        with suppress(UserError):  # a point that failed has no line
            context.steps(point.spec)
    stages.data_lines(spec, context)
    return lines


def retry_rows(spec: Spec, path: Path, reasons: Sequence[str], overrides: Sequence[str]) -> None:
    """A spec knows its own `path` and `overrides`."""
    retry(spec, reasons, Display())


def going_on(spec: Spec) -> str:
    return f"interrupted: what was finished is stored; `{spec.command('run')}` goes on from there"


def spec_text(path: Path, overrides: Sequence[str]) -> str:
    """The spec as it is run: the file, and its overrides as comments under it. A key never stands in either, as only
    ${NAME} may be given for one; an override of one is left out all the same."""
    lines = [f"{OVERRIDE}{override}" for override in overrides if "api_key" not in override]
    return "\n".join([path.read_text("utf-8").rstrip("\n"), *lines, ""])


def overrides_in(text: str) -> list[str]:
    """Those that a run's spec stands with in the store."""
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
    """Commands read a spec from its file, so that must still say the same."""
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
    """What the command line says; empty texts leave it open."""

    format: str = ""
    split: str = ""
    license: str = ""
    push: str = ""
    public: bool = False


def export_step(place: tuple[Path, Sequence[str]], step: str, to: Path, wanted: Wanted) -> None:
    write = partial(export, place[0], step, to, wanted.format, wanted.split, set_=[*place[1]])
    write(license_=wanted.license, push=wanted.push, public=wanted.public)
