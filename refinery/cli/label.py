"""`refinery label`: ask people, or judge models, blind, which of two steps' answers they prefer.

People judge in the viewer, which saves each answer as it arrives, or in one file that holds this view alone, to be sent
to someone and read back. Both show every pair a second time with the sides swapped.
"""

import json
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from refinery.cli.diagnose import diagnosis
from refinery.cli.options import Overrides, Point, SpecOrStore
from refinery.cli.printing import echo
from refinery.data.content import text_of
from refinery.diagnostics._asked import prompts_of
from refinery.diagnostics._judging import Item, Sheet, differing, items
from refinery.diagnostics._judging import judge as ask_judge
from refinery.diagnostics._pairs import read_pairs
from refinery.errors import UserError, check_known
from refinery.files.outputs import refuse_foreign, write_output
from refinery.models import event_loop
from refinery.models.services import Services
from refinery.ops._context import Context
from refinery.pipeline.diagnose import Diagnosis
from refinery.pipeline.view import seen
from refinery.records import format_conversation
from refinery.store.journal import Journal
from refinery.store.store import Store
from reports.view.label import Labelling
from reports.view.server import Views


def label(
    spec: SpecOrStore,
    step: Annotated[str, typer.Argument(help="The step whose answers are judged.", show_default=False)],
    against: Annotated[
        str, typer.Option("--against", help="The step to compare with, or raw for the reference answers.")
    ] = "raw",
    rows: Annotated[int, typer.Option("--rows", "-n", min=1, help="How many rows.")] = 100,
    rater: Annotated[str, typer.Option("--rater", help="Name of the rater.")] = "me",
    judge: Annotated[
        list[str], typer.Option("--judge", help="Let this model of the spec judge instead. Repeatable.")
    ] = [],  # noqa: B006
    once: Annotated[
        bool, typer.Option("--once", help="Show each row once, not again with the answers swapped.")
    ] = False,
    to: Annotated[Path | None, typer.Option("--to", help="Write a standalone HTML page for judging offline.")] = None,
    read: Annotated[Path | None, typer.Option("--read", help="Read the answers.json that such a page saved.")] = None,
    port: Annotated[int, typer.Option("--port", min=0, max=65535, help="Port to listen on; 0 picks a free one.")] = 0,
    seed: Annotated[int, typer.Option("--seed", help="Seed for the choice and order of rows.")] = 0,
    browser: Annotated[bool, typer.Option("--browser/--no-browser", help="Open the page.")] = True,
    set_: Overrides = [],  # noqa: B006
    point: Point = "",
) -> None:
    work = diagnosis(spec, set_, point)
    sheet, questions = _sheet(work, step, against, rows, seed)
    asked = items(list(sheet.pairs.values()), questions, seed, both=not once)
    if judge:
        return _ask(work, judge, sheet, asked)
    if read:
        return _read(work.store, sheet, read, rater)
    labelling = Labelling(work.store, sheet, asked, rater)
    if to:
        refuse_foreign(to, "move it away, or name another file with --to")
        write_output(to, labelling.format_file())
        echo(f"wrote {to}: judge there, download answers.json, then run the same command with --read answers.json")
        return None
    views = Views([seen(spec, set_, point)], port, labelling=labelling)
    echo(f"judge {len(sheet.pairs)} rows at {views.address}\nanswers are saved as they come; Ctrl-C ends")
    views.serve(browser=browser)
    result = shlex.join(["refinery", "diagnose", str(spec), "--steps", against, step])
    echo(f"\n{len(labelling.read_answers())} of {len(asked)} judged; the same command resumes. Result: {result}")


def _sheet(work: Diagnosis, step: str, against: str, rows: int, seed: int) -> tuple[Sheet, dict[str, str]]:
    """The rows to judge, and their questions by id."""
    refined, raw = work.fingerprint(step), work.fingerprint(against)
    if not refined:
        raise UserError("name a refined step: the references are what it is compared with")
    found = differing(read_pairs(work.store, refined, raw), rows, seed)
    if not found:
        raise UserError(f"no row of {step} differs from {against}: there is nothing to prefer")
    prompts = prompts_of(work.store, refined, [pair.id for pair in found])
    questions = {example_id: format_conversation(prompt) for example_id, prompt in prompts.items()}
    return Sheet(refined, raw, seed, {pair.id: pair for pair in found}), questions


def _read(store: Store, sheet: Sheet, path: Path, rater: str) -> None:
    try:
        found = json.loads(text_of(path))
        answers = found["answers"]
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise UserError(f"{path}: not the answers of a judged page ({error})") from error
    if found.get("sheet") != sheet.name:
        raise UserError(
            f"{path}: these answers are to other rows or texts; use the --rows, --seed and --against that wrote it"
        )
    store.add_preferences([sheet.row(answer, rater) for answer in answers])
    echo(f"read {len(answers)} judgements of {rater}")


def _ask(work: Diagnosis, judges: Sequence[str], sheet: Sheet, asked: Sequence[Item]) -> None:
    """Ask each judge about every pair in every order. Models favour their own family, so name a judge from another
    family than the writer's."""
    if work.spec is None:
        raise UserError("--judge needs the spec, which names the models; this is a store")
    spec = work.spec
    for name in judges:
        check_known("model", name, spec.models, " in the spec")

    async def run(journal: Journal) -> None:
        services = Services(spec.models, work.store, journal)
        try:
            for name in judges:
                identity = (await services.model(name)).identity
                rows, failures = await ask_judge(Context("label", spec.seed, services), name, identity, sheet, asked)
                work.store.add_preferences(rows)
                failed = "".join(f", {n} gave none ({reason})" for reason, n in failures.items())
                echo(f"{name}: {len(rows)} of {len(asked)} judgements{failed}")
        finally:
            await services.close()

    with work.store.run_lock(), Journal(work.store) as journal:
        event_loop.run(run(journal))
