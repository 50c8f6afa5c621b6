"""`refinery label`: ask people, or judge models, blind, which of two steps' answers they prefer.

People judge on a web page. It is either served locally, saving each answer as it arrives, or written as one file to
send to someone and read back. Both show every pair a second time with the sides swapped.
"""

import json
import secrets
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from refinery.cli.diagnose import diagnosis
from refinery.cli.options import Overrides, Point, SpecOrStore
from refinery.cli.printing import echo
from refinery.data.content import text_of
from refinery.diagnostics._asked import prompts_of
from refinery.diagnostics._judging import Item, Sheet, differing, first_side, items
from refinery.diagnostics._judging import judge as ask_judge
from refinery.diagnostics._pairs import read_pairs
from refinery.diagnostics.preference import texts_digest
from refinery.errors import UserError, check_known
from refinery.models import event_loop
from refinery.models.services import Services
from refinery.ops._context import Context
from refinery.outputs import refuse_foreign, write_output
from refinery.pipeline.diagnose import Diagnosis
from refinery.records import format_conversation
from refinery.store.journal import Journal
from refinery.store.store import Store
from reports.view.loopback import Handler, Loopback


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
    if to:
        refuse_foreign(to, "move it away, or name another file with --to")
        write_output(to, page(sheet, asked, {}))
        echo(f"wrote {to}: judge there, download answers.json, then run the same command with --read answers.json")
        return None
    server = Server(work.store, sheet, asked, rater, port)
    echo(f"judge {len(sheet.pairs)} rows at {server.address}\nanswers are saved as they come; Ctrl-C ends")
    server.serve(browser=browser)
    echo(f"\n{len(server.answers())} of {len(asked)} judged; the same command resumes")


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


LARGEST = 1 << 16
"""Maximum size of a request body, in bytes."""


def page(sheet: Sheet, asked: Sequence[Item], answers: dict[str, str], post: str = "") -> str:
    """One self-contained page. Texts are embedded as JSON, escaped so that they cannot close the script element."""
    data = {"name": sheet.name, "items": [asdict(item) for item in asked], "answers": answers, "post": post}
    text = json.dumps(data, ensure_ascii=False).replace("<", "\\u003c").replace("\u2028", "\\u2028")
    whole = Path(__file__).with_name("label.html").read_text("utf-8").replace("@NONCE@", secrets.token_urlsafe(16))
    return whole.replace("@SHEET@", text.replace("\u2029", "\\u2029"))


class Server(Loopback):
    """The page, and the answers that it sends."""

    def __init__(self, store: Store, sheet: Sheet, asked: Sequence[Item], rater: str, port: int):
        self.store, self.sheet, self.asked, self.rater = store, sheet, asked, rater
        super().__init__(Judging, port)

    def answers(self) -> dict[str, str]:
        """What this rater has judged of the sheet so far: "id turn" to choice."""
        found = {}
        for row in self.store.preferences(self.sheet.step, self.sheet.against):
            pair = self.sheet.pairs.get(row["example_id"])
            if pair is None or (row["rater"], row["kind"]) != (self.rater, "human"):
                continue
            if row["texts"] == texts_digest(pair.raw, pair.refined):
                turn = 0 if row["first"] == first_side(pair.id, self.sheet.seed, 0) else 1
                choice = "tie" if row["choice"] == "tie" else "a" if row["choice"] == row["first"] else "b"
                found[f"{pair.id} {turn}"] = choice
        return found


class Judging(Handler):
    server: Server

    def do_GET(self) -> None:
        if self.asked("") is not None:
            text = page(self.server.sheet, self.server.asked, self.server.answers(), self.server.path + "answer")
            self.send(200, text, "text/html; charset=utf-8")

    def do_POST(self) -> None:
        if self.asked("answer") is None:
            return
        try:
            size = int(self.headers.get("Content-Length", ""))
            if not 0 < size <= LARGEST:
                raise ValueError
            answer = json.loads(self.rfile.read(size))
            self.server.store.add_preferences([self.server.sheet.row(answer, self.server.rater)])
        except (ValueError, UserError) as error:
            return self.send(400, str(error) or "not a judgement")
        self.send(200, "saved")
