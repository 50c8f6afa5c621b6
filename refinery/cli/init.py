"""Getting started with a spec: `refinery init` writes one, `validate` checks one, `schema` says what one may hold."""

import difflib
import itertools
import json as json_
import re
import shlex
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console
from rich.table import Table

from refinery import old_names
from refinery.cli import options
from refinery.cli.options import Json, Overrides, SpecPath
from refinery.cli.printing import echo, print_json
from refinery.errors import UserError, did_you_mean
from refinery.spec.load import load_spec
from refinery.spec.notes import spec_notes
from refinery.spec.problems import SpecErrors
from refinery.spec.spec import step_notes

NOT_STARTERS = ("alpaca", "lab_tuned")
"""One needs data that are not shipped, the other is a long comparison."""


def init(
    template: Annotated[
        str, typer.Argument(help="A ready spec (--list shows them), or with --model a file of rows.")
    ] = "lab",
    list_: Annotated[bool, typer.Option("--list", help="List the ready specs and what they do.")] = False,
    to: Annotated[Path, typer.Option("--to", help="Folder to write into.")] = Path(),
    force: Annotated[bool, typer.Option("--force", help="Overwrite a ready spec's files.")] = False,
    model: options.Model = None,
    test: options.TestRows = None,
    answers: options.AnswerKind = None,
    prompt_column: options.PromptColumn = None,
    answer_column: options.AnswerColumn = None,
    judge: options.JudgeModel = None,
    judge_url: options.JudgeUrl = None,
) -> None:
    about_rows = {"test": test, "answers": answers, "prompt_column": prompt_column, "answer_column": answer_column}
    about_rows |= {"judge": judge, "judge_url": judge_url}
    if for_rows := options.write_spec_for_rows(Path(template), model, **about_rows, **({"to": to} if model else {})):
        return typer.echo(f"next: {shlex.join(['refinery', 'run', str(for_rows)])}")
    folder = _ready_specs()
    starters = sorted(path.stem for path in folder.glob("*.yaml") if path.stem not in NOT_STARTERS)
    if list_:
        from refinery.cli.printing import console

        return _list_starters(console(), folder, starters)
    if template not in starters:
        raise UserError(f'no starter "{template}"{_meant(template, starters)}; there are: {", ".join(starters)}')
    spec = folder / f"{template}.yaml"
    written = spec.read_text("utf-8")
    data = [path for path in folder.glob("*.jsonl") if path.name in written]
    folders = [folder / name for name in starters if name == template or f"specs/{name}/" in written]
    data += sorted(path for each in folders for path in each.rglob("*") if path.is_file())
    for source in (spec, *data, folder / "refinery.schema.json"):
        target = to / source.relative_to(folder)
        target.parent.mkdir(exist_ok=True, parents=True)
        text = source.read_text("utf-8").replace("specs/", "")
        if target.exists() and not force and target.read_text("utf-8") != text:
            raise UserError(f"{target} exists and differs (use --force to overwrite it)")
        target.write_text(text, "utf-8")
    there = "" if to.resolve() == Path.cwd() else f"cd {shlex.quote(str(to))} && "
    typer.echo(f"wrote {to / f'{template}.yaml'}\nnext: {there}refinery run {template}.yaml")


def _ready_specs() -> Path:
    """specs/ of a checkout; an installed package has a copy of them (specs/into_wheel.py)."""
    package = Path(__file__).parent.parent
    copied = package / "starters"
    return copied if copied.is_dir() else package.parent / "specs"


def _meant(template: str, starters: list[str]) -> str:
    """Return a "did you mean" hint: a starter whose name, or one word of it, is close to `template`."""

    words = {word: name for name in reversed(starters) for word in name.split("_")}
    close = difflib.get_close_matches(template, words, n=1)
    return did_you_mean(template, starters) or (f' (did you mean "{words[close[0]]}"?)' if close else "")


def _list_starters(out: Console, folder: Path, starters: list[str]) -> None:
    """A line for each: the first sentence of the comment at its top."""

    grid = Table.grid(padding=(0, 2, 0, 0))
    grid.add_column(no_wrap=True)
    for name in starters:
        lines = (folder / f"{name}.yaml").read_text("utf-8").splitlines()[2:]
        comment = itertools.takewhile(lambda line: line.startswith("#"), lines)
        text = " ".join(" ".join(line.removeprefix("#") for line in comment).split())
        grid.add_row(name, re.split(r"(?<=\.) (?=[A-Z])", text)[0])
    out.print(grid)


def validate(spec: SpecPath, set_: Overrides = [], json: Json = False) -> None:  # noqa: B006
    try:
        loaded = load_spec(spec, set_)
    except SpecErrors as error:
        if not json:
            raise
        print_json({"valid": False, "mistakes": [each.plain() for each in error.problems], "notes": []})
        raise typer.Exit(2) from None
    notes = spec_notes(loaded)
    notes += [f"{name} ({step.op}): {note}" for name, step in loaded.graph.items() for note in step_notes(loaded, name)]
    if json:
        return print_json({"valid": True, "mistakes": [], "notes": notes})
    methods = len(loaded.train.methods) if loaded.train else 0
    points = f", {len(loaded.points)} points of a matrix" if loaded.matrix else ""
    typer.echo(f"{spec}: valid ({len(loaded.graph)} steps, {methods} methods{points})")
    for note in notes:
        echo(f"note: {note}")


def schema(
    markdown: Annotated[bool, typer.Option("--markdown", help="The reference for people instead.")] = False,
) -> None:
    if markdown:
        from refinery.cli.reference import markdown as reference

        return typer.echo(reference(), nl=False)
    from refinery.spec.schema import json_schema

    typer.echo(json_.dumps(json_schema(), indent=2))


old_names.keep(__name__)
