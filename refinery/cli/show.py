"""Rows, step by step: `refinery show` prints those of the store, `refinery view` opens a page over them, `refinery
preview` sends a few through the graph."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console
from rich.table import Table
from rich.text import Text

from refinery.cli import options
from refinery.cli.interrupt import ending_with, prompt_exit
from refinery.cli.options import Json, Overrides, OverridesOfAll, Point, SpecOrStore, SpecPath
from refinery.cli.printing import add, console, fields, funnel_table, number, print_json, score_words, table
from refinery.cli.progress import Display
from refinery.errors import UserError
from refinery.graph.points import PointSteps, choose_point, have_same_rows, read_points
from refinery.graph.row_totals import fates
from refinery.pipeline.progress import tokens
from refinery.pipeline.stored_spec import opened
from refinery.plan import preview as previewing
from refinery.spec.load import load_spec
from refinery.store import costs, items
from refinery.store import history as looking
from refinery.store.history import Funnel, Shown, Wanted
from refinery.store.store import Row, Store


def show(
    spec: SpecOrStore,
    step: Annotated[
        str, typer.Argument(help="A step, for its rows; or a benchmark, for the answers to its items.")
    ] = "",
    rows: Annotated[int, typer.Option("--rows", "-n", min=1, help="How many rows.")] = 3,
    action: Annotated[
        str, typer.Option("--action", help="Only rows that were kept, changed, fell_back, dropped or created.")
    ] = "",
    reason: Annotated[str, typer.Option("--reason", help="Only rows with this reason.")] = "",
    dropped: Annotated[bool, typer.Option("--dropped", help="Only rows that were dropped.")] = False,
    search: Annotated[str, typer.Option("--search", help="Only rows that contain this text.")] = "",
    row: Annotated[str, typer.Option("--row", help="One row's whole history, by id (a prefix will do).")] = "",
    set_: Overrides = [],  # noqa: B006
    json: Json = False,
    point: Point = "",
) -> None:
    if dropped and action not in ("", "dropped"):
        raise UserError(f"--dropped and --action {action} select different rows")
    wanted = Wanted("dropped" if dropped else action, reason, search)
    store, loaded = opened(spec, set_)
    points = read_points(store, loaded, point)
    if step and not any(each.fingerprints(step) for each in points) and items.has_items(store, step):
        from refinery.pipeline.compare import Place  # loads the statistics, which rows do not need

        if row or wanted != Wanted(search=search):
            raise UserError(f"{step} is a benchmark: its items can be chosen with --search only")
        compared = sorted(Place(str(spec), store, loaded).rows, key=lambda each: each["role"] != "base")
        total, answered = items.answered(store, step, compared, search, rows)
        if json:
            return print_json({"benchmark": step, "total": total, "items": [asdict(each) for each in answered]})
        return _print_items(answered, total)
    if not (step or row or wanted != Wanted() or have_same_rows(points)):
        return _show_points(store, points, json)
    chosen = choose_point(points, "" if row else step)
    steps, loaded = chosen.steps, chosen.spec
    if not steps:
        raise UserError(f"{store.path} holds no step yet: `refinery run` makes them")
    if chosen.title and len(points) == 1 and not json:
        console().print(chosen.title, style="bold", soft_wrap=True)
    if row:
        ways = looking.history(store, steps, row)
        made = looking.made_from(store, steps, ways[-1].id)
        cost = costs.of_rows(store, [ways[-1].id]).get(ways[-1].id, [])
        if json:
            return print_json({"id": ways[-1].id, "history": ways, "made_from_it": made, "costs": cost})
        return _print_history(ways, made, cost)
    if step or wanted != Wanted():
        if step:
            total, found = looking.rows(store, steps, step, wanted, rows)
        else:
            total, found = looking.fates(store, steps, wanted, rows)
        known = costs.of_rows(store, [each.id for each in found])
        if json:
            return print_json({"step": step or None, "total": total, "rows": found, "costs": known})
        return _print_rows(found, total, known)
    funnel = looking.funnel(store, steps)
    if json:
        return print_json({"store": str(store.path), "steps": [{**asdict(each), "rows": each.rows} for each in funnel]})
    out = console()
    print_funnel(out, funnel)
    for each in fates(store, loaded, steps) if loaded else []:
        out.print(f"\n{each.step}: {each.words()}", markup=False)


def _show_points(store: Store, points: Sequence[PointSteps], json: bool) -> None:
    if json:
        funnels = [(each.point, step) for each in points for step in looking.funnel(store, each.steps)]
        steps = [{**asdict(step), "rows": step.rows, "point": point.number} for point, step in funnels]
        return print_json({"store": str(store.path), "points": [each.point for each in points], "steps": steps})
    from refinery.cli.diagnose_headline import show_points  # loads the measures, which rows do not need
    from reports.versions import compare_points, find_last_step

    name = find_last_step(points)
    show_points(name, compare_points(store, points, name, lambda versions: [each.measure(None) for each in versions]))


def print_funnel(out: Console, funnel: list[Funnel]) -> None:
    """How many rows of each step were kept, changed, made, fell back or were dropped; then why."""
    out.print(funnel_table(funnel))
    reasons = table("step", "what", "reason", "rows", "", right=("rows",))
    for step in funnel:
        for part in step.reasons:
            if part["reason"] != "ok":
                again = "retried by the next run" if part["transient"] else ""
                add(reasons, step.name, part["action"].replace("_", " "), part["reason"], number(part["rows"]), again)
    if reasons.row_count:
        out.print()
        out.print(reasons)


def _print_rows(found: list[Shown], total: int, known: Mapping[str, list[Row]]) -> None:
    out = console()
    for row in found:
        print_row(out, row, known.get(row.id, []))
    out.print(_so_many(len(found), total, "rows"), style="dim")


def _print_items(found: list[items.Item], total: int) -> None:
    out = console()
    for item in found:
        out.print(Text(f"item {item.item}", style="bold"))
        lines = [("asked", _end_of(item.prompt)), ("expected", item.target or None)]
        for each in item.answers:
            name = each["name"] if each["seed"] is None else f"{each['name']} seed {each['seed']}"
            lines.append((name, f"({each['metric']} {each['value']:.3g}) {each['response']}"))
        out.print(fields(lines))
        out.print()
    out.print(_so_many(len(found), total, "items"), style="dim")


def _so_many(shown: int, total: int, what: str) -> str:
    return f"{shown:,} of {total:,} {what}{'; -n shows more' if shown < total else ''}" if total else f"no {what}"


def _print_history(ways: list[Shown], made: list[str], cost: list[Row]) -> None:
    out = console()
    previous = ""
    for row in ways:
        if row.id != previous:
            origin = f", made from {', '.join(row.parents)}" if row.parents else ""
            out.print(Text(f"row {row.id}{origin}", style="bold"), soft_wrap=True)
            out.print(fields([("question", row.question), ("reference", row.reference)]))
            previous = row.id
        print_row(out, row, history=True)
    if made:
        more = f" and {len(made) - 10} more" if len(made) > 10 else ""
        out.print(Text(f"made from it: {', '.join(made[:10])}{more}"))
    for each in cost:
        out.print(Text(f"cost  {_cost(each)}"), soft_wrap=True)
        for near in each["near"]:
            head = (
                f"  {'like' if near['likeness'] > 0 else 'unlike'} the lost {near['benchmark']} {near['likeness']:+.2f}"
            )
            out.print(Text(head, style="bold"))
            texts = {"asked": _end_of(near["prompt"]), "expected": near["target"], "says now": near["response"]}
            out.print(fields([(name, text or None) for name, text in texts.items()]))


ASKED = 400
"""Characters of a benchmark's prompt that are shown: the end, which holds the question."""


def _end_of(prompt: str) -> str:
    return prompt if len(prompt) <= ASKED else f"… {prompt[-ASKED:]}"


def _cost(found: Row) -> str:
    """ "+0.012 ±0.004, place 3 of 320 for sft_raw seed 0": how much a step on the row pushes towards what was lost."""
    error = "" if found["error"] is None else f" ±{found['error']:.2g}"
    which = f"rank {found['place']:,} of {found['among']:,} for {found['method']} seed {found['seed']}"
    return f"{found['cost']:+.2g}{error}, {which}{'' if found['learnt'] else ', which did not learn it'}"


def print_row(out: Console, row: Shown, cost: Sequence[Row] = (), *, history: bool = False) -> None:
    """Print one row at one step. In a history, the question is printed above and unchanged text is not repeated."""
    again = " (retried by the next run)" if row.transient else ""
    head = Text.assemble(("" if history else f"{row.id}  "), (row.step, "bold"), f"  {row.action.replace('_', ' ')}: ")
    out.print(head + Text(f"{row.reason}{again}"))
    stayed = history and row.response is not None and row.response == row.before
    pairs: list[tuple[str, str | None]] = [] if history else [("question", row.question), ("reference", row.reference)]
    if row.response is None and row.before is not None and row.before != row.reference:
        pairs.append(("came in", row.before))
    elif not history and row.before is not None and row.before not in (row.response, row.reference):
        pairs.append(("before", row.before))
    if row.response is not None and not stayed and (history or row.response != row.reference):
        pairs.append(("response", row.response if row.response != row.reference else "(the reference)"))
    pairs += [("scores", score_words(row.scores)), ("detail", row.detail or None), *(("cost", _cost(c)) for c in cost)]
    if grid := [pair for pair in pairs if pair[1] is not None]:
        out.print(fields(grid))
    if not history:
        out.print()


def view(
    specs: Annotated[
        list[Path],
        typer.Argument(help="Specs, run folders or .duckdb stores; or two files of rows.", show_default=False),
    ],
    port: Annotated[int, typer.Option("--port", min=0, max=65535, help="Port to listen on; 0 picks a free one.")] = 0,
    browser: Annotated[bool, typer.Option("--browser/--no-browser", help="Open the page.")] = True,
    set_: OverridesOfAll = [],  # noqa: B006
    point: Point = "",
    prompt_column: options.PromptColumn = None,
    answer_column: options.AnswerColumn = None,
    prompt: options.PromptTemplate = None,
    answer: options.AnswerTemplate = None,
) -> None:
    about_rows = options.row_options(locals())
    from refinery.pipeline.view import seen  # item comparison and maps, which printing does not need
    from refinery.recipe.refine.verbs import store_given_files
    from reports.view.server import Views

    views = Views([seen(each, set_, point) for each in store_given_files(specs, **about_rows)], port)
    typer.echo(f"{views.address}\nreachable from this machine only; Ctrl-C ends")
    views.serve(browser=browser)
    typer.echo()


INTERRUPTED = "interrupted: the answers given so far are kept"


def preview(
    spec: SpecPath,
    rows: Annotated[int, typer.Option("--rows", "-n", min=1, help="How many rows of the train split.")] = 5,
    row: Annotated[str, typer.Option("--row", help="This row alone, by id (a prefix will do).")] = "",
    seed: Annotated[
        int | None, typer.Option("--seed", help="Pick random rows with this seed instead of the first ones.")
    ] = None,
    set_: Overrides = [],  # noqa: B006
    json: Json = False,
) -> None:
    loaded, progress = load_spec(spec, set_), Display(lines=False)
    with ending_with(INTERRUPTED), prompt_exit(INTERRUPTED), progress.during("preview"):
        found = previewing.preview(loaded, previewing.Choice(rows, row, seed), progress.step)
    if json:
        usage = {"asked": found.asked, "from_the_store": found.cached, "failed": found.failed, "tokens": found.tokens}
        ways = [{"id": way[0].id, "steps": way} for way in found.rows]
        return print_json({"rows": ways, **usage, "notes": found.notes})
    out = console()
    for way in found.rows:
        _print_way(out, way)
    for note in found.notes:
        out.print(note, style="dim", markup=False)
    asked = f"{found.asked:,} requests ({tokens(found.tokens)} tokens), {found.cached:,} more from the store"
    asked += f", {found.failed:,} that gave nothing usable" if found.failed else ""
    again = f"`{loaded.command('run')}` reuses them"
    out.print(f"{asked}; answers are kept: {again}", style="dim", markup=False)


def _print_way(out: Console, way: list[Shown]) -> None:
    """One row: the question on top, then a line of steps down the left and their texts beside them."""
    first = way[0]
    origin = f" (made from {', '.join(parent[:8] for parent in first.parents)})" if first.parents else ""
    out.rule(Text(f"row {first.id}{origin}"), align="left", style="dim")
    grid = Table.grid(padding=(0, 2, 0, 0))
    grid.add_column(no_wrap=True)
    grid.add_column(overflow="fold")
    grid.add_row(Text("question", style="dim"), Text(first.question or ""))
    for row in way:
        if row.op == "source":
            grid.add_row(Text(row.step, style="bold"), Text(row.response or ""))
            continue
        verdict = Text.assemble((row.action.replace("_", " "), _STYLES.get(row.action, "")), f": {row.reason}")
        if scores := score_words(row.scores, 240):
            verdict.append(f"  {scores}", style="dim")
        if row.detail:
            verdict.append(f"  {row.detail}", style="dim")
        grid.add_row(Text(row.step, style="bold"), verdict)
        if row.response is not None:
            same = "(the same text)" if row.response == row.before else None
            same = "(the reference)" if same is None and row.response == row.reference else same
            grid.add_row("", Text(same, style="dim") if same else Text(row.response))
    out.print(grid)
    out.print()


_STYLES = {"changed": "green", "created": "green", "fell_back": "yellow", "dropped": "red"}
