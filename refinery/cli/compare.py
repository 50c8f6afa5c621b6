"""`refinery compare` and `refinery import`: runs, methods and models evaluated elsewhere, item by item."""

import shlex
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any

import typer

from evals.compare.comparable import UNKNOWN
from evals.compare.gates import unit_of
from evals.compare.pairs import MEANS, Line
from evals.foreign.store import Imported, read, write
from evals.stats import odds_ratio
from refinery import old_names
from refinery.cli.options import (
    FailIf,
    FailUnless,
    Json,
    Overrides,
    OverridesOfAll,
    enforce_gates,
    not_decided,
    verdict,
)
from refinery.cli.printing import add, console, echo, print_json, table
from refinery.errors import UserError
from refinery.pipeline.compare import asked, compared
from refinery.pipeline.comparison_table import Compared
from refinery.pipeline.gates import Judged, NotDecided, gates_of, judge
from refinery.pipeline.stored_spec import located
from refinery.spec.load import load_spec
from refinery.store.store import Store
from reports import numbers
from reports.blocks import Block, Bullets, Heading
from reports.formats import terminal
from reports.formats.markdown import render


def compare_command(
    what: Annotated[
        list[str],
        typer.Argument(
            help="RUN (its base and every method), RUN METHOD ..., RUN_A RUN_B, or RUN:METHOD each. A RUN is a spec, a "
            ".duckdb store, a folder with one, or a name in runs/.",
            show_default=False,
        ),
    ],
    accept: Annotated[
        list[str], typer.Option("--accept", help="A setting that may differ: --accept batch_size. Repeatable.")
    ] = [],  # noqa: B006
    fail_if: FailIf = [],  # noqa: B006
    fail_unless: FailUnless = [],  # noqa: B006
    set_: OverridesOfAll = [],  # noqa: B006
    json: Json = False,
    markdown: Annotated[bool, typer.Option("--markdown", help="Print Markdown, for a pull request.")] = False,
) -> None:
    if json and markdown:
        raise UserError("--json and --markdown are two forms of one answer: give one of them")
    wanted = asked(what, set_)
    gates = gates_of(fail_if, fail_unless)
    found = compared(wanted, accept)
    judged, left_open = judge(gates, found, wanted.imported)
    if json:
        print_json({"comparisons": [_plain(each) for each in found], "gates": judged, "gates_not_decided": left_open})
        raise typer.Exit(any(each.failed for each in judged))
    if markdown:
        echo(_markdown(found, judged, left_open), nl=False)
        raise typer.Exit(any(each.failed for each in judged))
    out = console()
    for each in found:
        terminal.draw(out, each.blocks(explained=each is found[-1]))
        out.print()
    enforce_gates(judged, left_open)


def _markdown(found: Sequence[Compared], judged: Sequence[Judged], left_open: Sequence[NotDecided]) -> str:
    """Render the gates' verdicts (or the means, without gates), then each model's gains and losses."""
    said = [*map(verdict, judged), *map(not_decided, left_open)] or [*map(_in_short, found)]
    blocks: list[Block] = [Bullets(said)]
    for each in found:
        blocks += [Heading(f"{each.first} (A) → {each.second} (B)"), *each.blocks(explained=each is found[-1])[1:]]
    return render("What the model gained and forgot", [], blocks)


def _in_short(found: Compared) -> str:
    """Summarize the means, plus the single benchmarks of any kind that has no mean."""
    alone = [line for line in found.lines if unit_of(line.name) == "pp" and MEANS.get(line.kind) not in found.means]
    lines = [*found.means.values(), *alone]
    changes = [f"{line.name} {numbers.points_interval(line.difference)} points" for line in lines]
    return f"{found.first} → {found.second}: {', '.join(changes) or 'nothing can be compared'}"


def _plain(found: Compared) -> dict[str, Any]:
    """For JSON: shares as fractions, unknown values as null."""

    def line(each: Line) -> dict[str, Any]:
        own = asdict(each)
        spread = own["difference"].pop("spread")
        own["difference"]["variance_of_seeds"] = spread and spread["seeds"]
        own["changes"] = [{**asdict(c), "mcnemar": c.mcnemar} for c in each.changes]
        lost, gained = (sum(getattr(c, side) for c in each.changes) for side in ("lost", "gained"))
        value, low, high = odds_ratio(lost, gained)
        own["odds_ratio"] = {"value": value, "low": low, "high": high} if each.changes and each.runs == 1 else None
        return own | {"null": each.null}

    about = {"first": found.first, "second": found.second, "refused": found.refused, "notes": found.notes}
    means = [line(mean) for mean in found.means.values()]
    return about | {"benchmarks": [line(each) for each in found.lines], "means": means}


# ---- models evaluated elsewhere


EXPLAINED = """unknown: settings that the tool did not write down. Of the task and its prompts
they do no harm where both turn out to have asked the same prompts; generation
(what a checkpoint's own settings change in its answers) is refused until
--accept generation, which is yours to say where you know it to be alike."""


def import_(
    path: Annotated[Path, typer.Argument(help="A folder or file of lm-eval or inspect_ai.", show_default=False)],
    into: Annotated[Path, typer.Argument(help="The spec, run folder or .duckdb store.", show_default=False)],
    name: Annotated[str, typer.Option("--name", help="What to call the model.")] = "",
    seed: Annotated[
        int | None, typer.Option("--seed", help="Its training seed: imports of one name are then runs of one method.")
    ] = None,
    set_: Overrides = [],  # noqa: B006
    json: Json = False,
) -> None:
    place, found = located(into), read(path)
    if place.suffix == ".duckdb" and set_:
        raise UserError(f"--set overrides a key of a spec, and {into} is a store")
    spec = None if place.suffix == ".duckdb" else load_spec(place, set_)
    store = Store(spec.store_path if spec else place)
    written = write(store, found, name, seed)
    if json:
        return print_json({"store": str(store.path), "models": written})
    out = console()
    for model in written:
        out.print(
            f"{model.name} ({model.model}): {len(model.scores)} scores, {model.n_samples:,} items", soft_wrap=True
        )
        listed = table("benchmark", "metric", "score", "items", "unknown", right=("score", "items"))
        for score in model.scores:
            unknown = [key for key, value in score.settings.items() if value == UNKNOWN]
            add(listed, score.benchmark, score.metric, f"{score.value:.3f}", f"{score.n:,}", ", ".join(unknown))
        out.print(listed)
        for note in model.notes:
            out.print(note, style="yellow")
    if any(UNKNOWN in score.settings.values() for model in written for score in model.scores):
        out.print(EXPLAINED, style="dim")
    if words := following(store, written).split():
        command = spec.command("compare", *words) if spec else shlex.join(["refinery", "compare", str(place), *words])
        out.print(f"next: {command}", soft_wrap=True, markup=False)


def following(store: Store, written: Sequence[Imported]) -> str:
    """Suggest `compare` arguments: the first model with per-item scores on the base's benchmarks, or else two models.
    Empty if no paired comparison is possible."""
    paired = [model for model in written if model.n_samples]
    base = [row["fingerprint"] for row in store.checkpoints() if row["role"] == "base" and row["status"] == "complete"]
    asked = {score.benchmark for score in store.scores(checkpoint=base[-1])} if base else set()
    for model in paired:
        if shared := [score for score in model.scores if score.benchmark in asked]:
            unsure = all(score.settings.get("generation") == UNKNOWN for score in shared)
            return f"{model.name} --accept generation" if unsure else model.name
    return " ".join(model.name for model in paired[:2]) if len(paired) > 1 else ""


old_names.keep(__name__)
