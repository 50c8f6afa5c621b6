"""`refinery compare` and `refinery import`: runs, methods and models evaluated elsewhere, item by item."""

import shlex
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any

import typer

from evals.compare.comparable import UNKNOWN
from evals.compare.results import UNMEASURED, Line
from evals.foreign.store import Imported, read, write
from evals.stats import odds_ratio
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
from refinery.pipeline.comparison_table import Compared, verdict_blocks
from refinery.pipeline.gates import Judged, NotDecided, gates_of, judge
from refinery.pipeline.stored_spec import located
from refinery.spec.load import load_spec
from refinery.store.store import Store
from reports.blocks import Block, Bullets, Heading
from reports.formats import terminal
from reports.formats.markdown import render


def compare(
    what: Annotated[
        list[str],
        typer.Argument(
            help="RUN (its base and every method), RUN METHOD ..., RUN_A RUN_B, or RUN:METHOD each. A RUN is a spec, a "
            ".duckdb store, a folder with one, or a name in runs/.",
            show_default=False,
        ),
    ],
    accept: Annotated[
        list[str],
        typer.Option(
            "--accept",
            help="An evaluation setting that may differ between the two, as in --accept batch_size. Repeatable.",
        ),
    ] = [],  # noqa: B006
    fail_if: FailIf = [],  # noqa: B006
    fail_unless: FailUnless = [],  # noqa: B006
    set_: OverridesOfAll = [],  # noqa: B006
    json: Json = False,
    markdown: Annotated[bool, typer.Option("--markdown", help="Print Markdown, for a pull request.")] = False,
    all_tests: Annotated[
        bool, typer.Option("--all-tests", help="Also show McNemar's test, a permutation test and effect sizes.")
    ] = False,
) -> None:
    if json and markdown:
        raise UserError("--json and --markdown cannot be combined: give one of them")
    wanted = asked(what, set_)
    gates = gates_of(fail_if, fail_unless)
    found = compared(wanted, accept)
    judged, left_open = judge(gates, found, wanted.imported)
    if json:
        print_json({"comparisons": [_plain(each) for each in found], "gates": judged, "gates_not_decided": left_open})
        raise typer.Exit(any(each.failed for each in judged))
    if markdown:
        echo(_markdown(found, judged, left_open, all_tests=all_tests), nl=False)
        raise typer.Exit(any(each.failed for each in judged))
    out = console()
    for each in found:
        terminal.draw(out, each.blocks(explained=each is found[-1], all_tests=all_tests))
        out.print()
    terminal.draw(out, verdict_blocks(found))
    enforce_gates(judged, left_open)


def _markdown(
    found: Sequence[Compared], judged: Sequence[Judged], left_open: Sequence[NotDecided], *, all_tests: bool
) -> str:
    """A pull request is read from the top, so the results of the conditions and the verdicts come first."""
    blocks: list[Block] = [
        Bullets([*map(verdict, judged), *map(not_decided, left_open), *map(Compared.verdict, found)])
    ]
    for each in found:
        tables = each.blocks(explained=each is found[-1], all_tests=all_tests)[1:]
        blocks += [Heading(f"{each.first} (A) → {each.second} (B)"), *tables]
    return render("What the model gained and forgot", [], blocks)


def _plain(found: Compared) -> dict[str, Any]:
    """For JSON: shares as fractions, unknown values as null."""

    def line(each: Line) -> dict[str, Any]:
        own = {key: value for key, value in asdict(each).items() if getattr(each, key) is not UNMEASURED}
        spread = own["difference"].pop("spread")
        own["difference"]["variance_of_seeds"] = spread and spread["seeds"]
        own["changes"] = [{**asdict(c), "mcnemar": c.mcnemar} for c in each.changes]
        lost, gained = (sum(getattr(c, side) for c in each.changes) for side in ("lost", "gained"))
        value, low, high = odds_ratio(lost, gained)
        own["odds_ratio"] = {"value": value, "low": low, "high": high} if each.changes and each.runs == 1 else None
        return own | {"null": each.null}

    about = {"first": found.first, "second": found.second, "refused": found.refused, "notes": found.notes}
    means = [line(mean) for mean in found.means.values()]
    verdicts = {"verdict": found.verdict(), "outcomes": found.outcomes and asdict(found.outcomes)}
    return about | {"benchmarks": [line(each) for each in found.lines], "means": means} | verdicts


# ---- models evaluated elsewhere


EXPLAINED = """unknown: settings that the tool did not record. Unknown task and prompt settings
are harmless if both sides used the same prompts. Unknown `generation` (the
checkpoint's generation config) blocks a comparison; pass --accept generation
if you know that both sides used the same."""


def import_(
    path: Annotated[
        Path, typer.Argument(help="A result folder or file from lm-eval or inspect_ai.", show_default=False)
    ],
    into: Annotated[Path, typer.Argument(help="The spec, run folder or .duckdb store.", show_default=False)],
    name: Annotated[str, typer.Option("--name", help="Name of the model in the store.")] = "",
    seed: Annotated[
        int | None,
        typer.Option("--seed", help="Its training seed. Imports with the same name count as seeds of one method."),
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
    if words := shlex.split(following(store, written)):
        command = spec.command("compare", *words) if spec else shlex.join(["refinery", "compare", str(place), *words])
        out.print(f"next: {command}", soft_wrap=True, markup=False)


def following(store: Store, written: Sequence[Imported]) -> str:
    """Suggest `compare` arguments: the first model with scores on the base's benchmarks, or else two imported ones."""
    base = [row["fingerprint"] for row in store.checkpoints() if row["role"] == "base" and row["status"] == "complete"]
    asked = {score.benchmark for score in store.scores(checkpoint=base[-1])} if base else set()
    for model in written:
        if shared := [score for score in model.scores if score.benchmark in asked]:
            unsure = all(score.settings.get("generation") == UNKNOWN for score in shared)
            return shlex.quote(model.name) + (" --accept generation" if unsure else "")
    return shlex.join(model.name for model in written[:2]) if len(written) > 1 else ""
