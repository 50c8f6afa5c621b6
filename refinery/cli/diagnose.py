"""`refinery diagnose`: measures of two steps' answers, in 80 columns; the most informative ones, or all with --full.
`refinery attribute`: each training row's cost, and a check that the costliest rows caused the loss."""

import shlex
import textwrap
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.console import Console
from rich.padding import Padding
from rich.text import Text

from refinery.cli import options
from refinery.cli.diagnose_headline import show_glance, show_groups, show_headline, show_points
from refinery.cli.interrupt import interruptible
from refinery.cli.options import Json, Overrides, Point
from refinery.cli.printing import add, console, echo, fields, print_json
from refinery.cli.printing import table as columns
from refinery.cli.progress import Display, measuring
from refinery.diagnostics import REFINED_ONLY, TITLES, all_families, describe_scale, meaning, to_read
from refinery.diagnostics._groups import Grouping
from refinery.diagnostics._rows import RowMeasures
from refinery.errors import UserError, check_known
from refinery.files.outputs import refuse_foreign
from refinery.graph.points import PointSteps, choose_point, have_same_rows, read_points
from refinery.pipeline import stored_spec
from refinery.pipeline.diagnose import Diagnosis, Measured, headline_pair
from refinery.store.store import Store
from reports import numbers as table
from reports.data import RAW, Swept
from reports.versions import StepVersion, compare_points, find_last_step, measure_versions

if TYPE_CHECKING:  # scipy.stats is slow to import
    from refinery.pipeline.attribute import Attribution

WIDTH = 80
NUMBER = 15
COUNT = 7
"""Column widths of a value and its n; the measure's name gets the rest of the line."""


def diagnose(
    spec: Annotated[Path, typer.Argument(help="A spec, a .duckdb store, or a file of rows.", show_default=False)],
    steps: Annotated[
        tuple[str, str] | None,
        typer.Option("--steps", help="The two steps to compare; raw means the reference answers.", metavar="A B"),
    ] = None,
    sweep: Annotated[
        str, typer.Option("--sweep", help="Show how many rows pass as this threshold varies, such as min_cosine.")
    ] = "",
    model: Annotated[
        str, typer.Option("--model", help="A model of the spec to compare with: its own answers and its likelihoods.")
    ] = "",
    rows: Annotated[int, typer.Option("--rows", min=1, help="Number of rows sent to --model.")] = 200,
    max_tokens: Annotated[
        int, typer.Option("--max-tokens", min=1, help="Maximum tokens in an answer of --model.")
    ] = 512,
    full: Annotated[bool, typer.Option("--full", help="Show every measure, of every pair of steps.")] = False,
    set_: Overrides = [],  # noqa: B006
    json: Json = False,
    point: Point = "",
    test: options.TestRows = None,
    answers: options.AnswerKind = None,
    prompt_column: options.PromptColumn = None,
    answer_column: options.AnswerColumn = None,
    prompt: options.PromptTemplate = None,
    answer: options.AnswerTemplate = None,
    after: Annotated[
        Path | None,
        typer.Argument(help="A second file of rows, with other answers to the same questions.", show_default=False),
    ] = None,
    entailment: Annotated[
        bool | None,
        typer.Option(
            "--entailment/--no-entailment",
            help="Whether a cross-encoder (570 MB) reads 100 changed answers that no step has checked. Default: it "
            "does, except for the shipped model's.",
            show_default=False,
        ),
    ] = None,
    by: Annotated[
        str, typer.Option("--by", help="Show where the data moved for every value of this column, or every topic.")
    ] = "",
) -> None:
    about_rows = options.row_options(locals())
    if after:
        if steps or sweep or model or set_ or point or test:
            raise UserError(f"{after}: --steps, --sweep, --model, --set, --point and --test do not go with two files")
        return _diagnose_files(spec, after, about_rows, entailment=entailment is not False, by=by, full=full, json=json)
    if about_rows or options.holds_rows(spec):
        if steps or sweep or model or full or set_ or point or by:
            raise UserError(f"{spec}: --steps, --sweep, --model, --full, --set, --point and --by need a spec, not rows")
        return _diagnose_rows(str(spec), about_rows, json=json)
    store, loaded = stored_spec.opened(spec, set_)
    points = read_points(store, loaded, point)
    if not (steps or sweep or model or full or by or have_same_rows(points)):
        return _compare_points(store, points, json)
    chosen = choose_point(points)
    if chosen.title and len(points) == 1 and not json:
        console().print(chosen.title, style="bold", soft_wrap=True)
    work = _diagnosis_at(store, chosen)
    if sweep:
        swept, notes = work.sweep(sweep, steps)
        return print_json([each.plain() for each in swept]) if json else show_sweep(swept, notes)
    pairs = work.pairs(steps)
    if model and loaded:  # before anything is measured
        check_known("model", model, loaded.models, " in the spec")
    first = headline_pair(pairs)
    if not json:
        show_glance(work.glance(*first))
    groupings = _find_groups(work, first, by, full=full, json=json)
    with measuring("diagnose"):
        found = {
            pair: work.compare(*pair, model, rows, max_tokens, entailment=entailment)
            for pair in (pairs if full or json else [first])
        }
    found[first] = replace(found[first], groupings=groupings)
    if json:
        return print_json([each.plain() for each in found.values()])
    if full:
        return show(list(found.values()))
    return show_headline(found[first], [pair for pair in pairs if pair != first])


def _find_groups(work: Diagnosis, pair: tuple[str, str], by: str, *, full: bool, json: bool) -> list[Grouping]:
    """They are printed at once, since entailment may take minutes more."""
    with measuring("diagnose"):
        groupings = work.group(*pair, by)
    if not json:
        show_groups(groupings, all_groups=full or bool(by))
    return groupings


def _diagnose_files(
    before: Path, after: Path, options: dict[str, Any], *, entailment: bool, by: str, full: bool, json: bool
) -> None:
    from refinery.recipe.refine.two_files import STEP, pair_files

    files = pair_files(before, after, **options)
    if not json:
        show_glance(files.glance())
    with ExitStack() as stack:
        with measuring("diagnose"):
            work = stack.enter_context(files.opened())
        groupings = _find_groups(work, (RAW, STEP), by, full=full, json=json)
        with measuring("diagnose"):
            measured = replace(work.compare(RAW, STEP, entailment=entailment), groupings=groupings)
    measured = files.word(measured)
    if json:
        return print_json([measured.plain()])
    if full:
        show([measured])
    else:
        show_headline(measured, [])
    if work.spec and work.store.path.exists():
        echo(f"next: {work.spec.command('view')}  (the rows of each topic, under Diagnostics)")
    return None


def _diagnose_rows(path: str, given: dict[str, Any], *, json: bool) -> None:
    from refinery.recipe.refine.verbs import diagnose_rows

    found = diagnose_rows(path, **given)
    if not json:
        return echo(str(found))
    return print_json(
        {"rows": found.rows, "answers": found.answers, "left_out": found.left_out, "faults": found.faults}
    )


def _compare_points(store: Store, points: Sequence[PointSteps], json: bool) -> None:
    name, notes = find_last_step(points), []

    def measure(versions: list[StepVersion]) -> list[RowMeasures]:
        measured, missing = measure_versions(versions)
        notes.extend(missing)
        return measured

    with measuring("diagnose"):
        compared = compare_points(store, points, name, measure)
    return print_json(compared) if json else show_points(name, compared, notes)


def diagnosis(path: Path, overrides: Sequence[str] = (), point: str = "") -> Diagnosis:
    """Open a diagnosis, which saves its measures in the store. Raises UserError if there is no store yet."""
    reader, spec = stored_spec.opened(path, overrides)
    return _diagnosis_at(reader, choose_point(read_points(reader, spec, point)))


def _diagnosis_at(reader: Store, point: PointSteps) -> Diagnosis:
    return Diagnosis(Store(reader.path), point.spec, {row["name"]: row for row in point.steps})


def show(found: Sequence[Measured]) -> None:
    out = console(WIDTH)
    for number, compared in enumerate(found):
        _show_one(out, compared, first=number == 0)
    out.print(
        "Values with ± half of their 95% interval, or with p. The report has charts of\nthem (refinery run SPEC "
        "--stage report), --json has all with exact intervals.",
        style="dim",
        markup=False,
    )


def _show_one(out: Console, found: Measured, first: bool) -> None:
    head = f"{found.raw} → {found.refined}"
    facts = f"{table.counted(found.pairs, 'pair')}, {found.fell_back:,} fell back"
    if found.left_out:
        facts += f", {found.left_out:,} rows of {found.refined} are not in {found.raw}"
    if found.mixed_in:
        facts += f", {found.mixed_in:,} rows of other sources are left out"
    out.print(Text(f"\n{head}" if first else head, style="bold"), Text(facts, style="dim"))
    rows = {row["name"]: row for row in found.rows}
    for family in sorted({row["family"] for row in found.rows}, key=[*TITLES, *all_families()].index):
        _family(out, family, rows, found.fell_back > 0, first)
    for note in found.notes:
        out.print(Text(f"note: {note}", style="dim"))
    out.print()


def _family(out: Console, family: str, rows: dict[str, Any], apart: bool, read: bool) -> None:
    known, empty = to_read(rows, family)
    out.print()
    title = TITLES.get(family, family)
    heads = f"{'all rows':>{NUMBER}}{'n':>{COUNT}}"
    heads += f"{'refined rows':>{NUMBER}}{'n':>{COUNT}}" if apart else ""
    out.print(Text(f"{title:<{WIDTH - len(heads)}}", style="bold"), Text(heads, style="dim"), sep="")
    for name in known:
        label, how = meaning(family, name) or (name, "")
        if ":" in name:
            label = f"{label}: {name.split(':', 1)[1]}"
        only = rows.get(name + REFINED_ONLY) if apart else None
        lines = textwrap.wrap(label, WIDTH - len(heads) - 2)
        values = "".join(f"{_value(row):>{NUMBER}}{row['n']:>{COUNT},}" for row in (rows[name], only) if row)
        out.print(Text(f"{lines[0]:<{WIDTH - len(heads)}}{values}"))
        for line in lines[1:]:
            out.print(Text(f"  {line}"))
        why = how if rows[name]["value"] is not None else rows[name]["detail"].get("note", how)
        if (read or rows[name]["value"] is None) and not (family == "style"):
            _explain(out, why)
        if scale := describe_scale(only or rows[name]):
            _explain(out, scale)
    if family == "style" and read:
        _explain(out, "Above 0: the model will learn to do it more.")
    if empty:
        _explain(out, f"On neither side: {', '.join(name.removesuffix('_change') for name in empty)}.")


def _explain(out: Console, text: str) -> None:
    out.print(Padding(Text(text, style="dim"), (0, 0, 0, 4), expand=False))


def _value(row: Any) -> str:
    """ "0.832 ±0.021", "0.0123 p<0.001"."""
    if row["value"] is None:
        return "-"
    if row["low"] is not None:
        half = (row["high"] - row["low"]) / 2
        places = 3 if half < 0.1 else 2 if half < 1 else 1 if half < 10 else 0
        return f"{table.fixed(row['value'], places)} ±{table.fixed(half, places)}"
    p = row["detail"].get("p")
    said = f" {table.p_said(p).replace(' ', '')}" if p is not None else ""
    short = [f"{row['value']:.{digits}e}".replace("e-0", "e-").replace("e+0", "e") for digits in (1, 0)]
    texts = [table.decimal(row["value"]), table.decimal(row["value"], 2), *short]
    return next((text for text in texts if len(text + said) < NUMBER), texts[-1]) + said


def show_sweep(found: Sequence[Swept], notes: Sequence[str]) -> None:
    """Print a bar of the rows that pass at each threshold, then the rows closest to the current threshold."""
    out = console(WIDTH)
    for swept in found:
        gate, total = swept.gate, len(swept.gate.values)
        said = f"{table.part(gate.passed(gate.threshold), total)} of {total:,} rows pass" if total else "no rows"
        out.print(Text(f"{gate.step}: {gate.param} {gate.threshold:g}", style="bold"), Text(said, style="dim"))
        points = gate.sweep()
        step = max(1, len(points) // 14)
        for number, (at, count) in enumerate(points):
            if number % step and at != gate.threshold:
                continue
            bar = "█" * round(40 * count / total)
            mark = "◀" if at == gate.threshold else ""
            out.print(Text(f"{at:>9.4g} {count:>9,} {100 * count / total:>5.1f}%  {bar}{mark}"))
        for side, rows in (("just below", swept.below), ("just above", swept.above)):
            for row in rows:
                out.print()
                agrees = {True: "agrees with the reference", False: "does not agree", None: ""}[row["agrees"]]
                head = f"{side}  {gate.score} {row['score']:.4g}  {row['id'][:12]}  {agrees}"
                out.print(Text(head.rstrip(), style="bold"))
                texts = ("question", "reference", "candidate")
                out.print(fields([(name, textwrap.shorten(row[name], 300, placeholder=" …")) for name in texts]))
        out.print()
    for note in notes:
        out.print(Text(f"note: {note}", style="dim"))


# ---- which rows cost what

OF_TRAINING = "train.seeds=", "train.defaults."
"""Prefixes of the `--set` keys that apply to the training runs of `--prove`."""


def attribute(
    spec: Annotated[Path, typer.Argument(help="The spec, run folder or .duckdb store.", show_default=False)],
    method: Annotated[str, typer.Argument(help="The method whose training run is examined. Default: the first.")] = "",
    seed: Annotated[int | None, typer.Option("--seed", help="Seed of the training run. Default: the first.")] = None,
    data: Annotated[str, typer.Option("--rows", help="Its training rows: a file, a step or a source.")] = "",
    out: Annotated[Path | None, typer.Option("--out", help="The file to write. Default: beside the store.")] = None,
    top: Annotated[int, typer.Option("-n", min=1, help="How many rows to show.")] = 10,
    set_: Overrides = [],  # noqa: B006
    json: Json = False,
    prove: Annotated[
        bool,
        typer.Option(
            "--prove",
            help="Retrain without the 10% most harmful rows and compare with removing a random 10%. For an external "
            "checkpoint, give its training settings: --set train.defaults.learning_rate=1e-4.",
        ),
    ] = False,
    rehearse: Annotated[
        str,
        typer.Option(
            "--rehearse", help="Candidate replay rows, named as for --rows: rank them by how much they restore."
        ),
    ] = "",
) -> None:
    from refinery.pipeline.attribute import COLUMNS
    from refinery.pipeline.attribute import attribute as attributed
    from refinery.recipe.external import prove as proving

    if prove and rehearse:
        raise UserError("--prove tests the training rows and --rehearse ranks other rows: give one of them")
    settings = [each for each in set_ if prove and each.startswith(OF_TRAINING)]
    loaded, progress = stored_spec.spec_of(spec, [each for each in set_ if each not in settings]), Display()
    if settings and loaded.train:
        stored_spec.spec_of(spec, set_)  # report mistakes now, not after scoring the rows
    if out:
        refuse_foreign(out, "move it away, or name another file with --out")
    folder = out.parent if out else loaded.store_path.parent
    if prove:
        proving.check_known(loaded, method, folder, settings)
    found = attributed(loaded, method, seed, data, progress, rehearse=rehearse)
    path = out or folder / f"{'rehearse' if rehearse else 'costs'}-{found.method}-{found.seed}.jsonl"
    found.write(path)
    if not json:
        show_attribution(found, path, top)
    proof = None
    if prove:
        with interruptible(proving.plan(loaded, found, path, settings)):
            proof = proving.prove(loaded, found, path, progress, settings)
    if json:
        rows = [{"row": row.example.id, **{name: getattr(row, name) for name in COLUMNS}} for row in found.rows]
        about = {"method": found.method, "seed": found.seed, "lost": found.lost, "gained": found.gained}
        about |= {"explained": found.explained}
        about |= {"share_of_the_costliest_tenth": found.share(found.rows[: found.tenth]), "rows": rows}
        return print_json(about | ({"proof": proof, "was_it_them": proof.found} if proof else {}))
    if proof:
        console().print(str(proof), style="bold", markup=False, soft_wrap=True)
        if not proof.found:
            return None
        kept = shlex.join(["refinery", "export", str(proof.file), proving.WITHOUT_THEM, "--to", "kept.jsonl"])
        said = f"next: {kept}  (the other rows)"
    elif rehearse:
        said = f"next: a source of {path}, and a step {{op: mix, by: cost}} that draws from it"
    else:
        words = ["refinery", "attribute", str(spec), found.method, *(["--seed", str(seed)] if seed is not None else [])]
        words += [*(["--rows", data] if data else []), *(part for each in set_ for part in ("--set", each)), "--prove"]
        if found.method in loaded.checkpoints:
            words += ["--set", "train.defaults.learning_rate=RATE", "--set", "train.defaults.epochs=EPOCHS"]
        said = f"next: {shlex.join(words)}  (retrains without them, to test this)"
    return console().print(said, markup=False, soft_wrap=True)


def show_attribution(found: "Attribution", path: Path, top: int) -> None:
    """Print what was lost and gained, then the costliest rows; for rehearsal rows, those that recover most."""
    screen = console()

    def say(line: str) -> None:
        screen.print(line, markup=False, soft_wrap=True)

    for words, items in (("lost", found.lost), ("gained", found.gained)):
        if items:
            listed = ", ".join(f"{name} {count}" for name, count in items.most_common())
            say(f"{found.method} {words} {items.total()} items: {listed}")
    if found.explained is not None and found.explained < found.lost.total():
        say(f"Influence is measured on {found.explained} of the lost items.")
    if found.learnt:
        costliest = found.rows[: found.tenth]
        say(
            f"The most harmful 10%, {len(costliest)} of {len(found.rows)} rows, have {found.share(costliest):.0%} of "
            f"the influence on the lost items (seed {found.seed}; --seed picks another)."
        )
    wide = max(16, (screen.width - 48) // 2)
    shown = columns("row", "cost", "±", "question", "teaches", "like the lost", right=("cost", "±"))
    for row in found.rows[:top] if found.learnt else found.rows[: -top - 1 : -1]:
        error = "" if row.error is None else f"{row.error:.2g}"
        texts = (_short(text, wide) for text in (row.example.question, row.example.response))
        near = f"{row.near[0]['benchmark']} {row.near[0]['likeness']:.2f}" if row.near else ""
        add(shown, row.example.id[:8], f"{row.cost:+.2g}", error, *texts, near)
    screen.print(shown)
    say("cost: influence score, how much the row raised the new, worse answers (no unit)")
    say("like the lost: the nearest lost item's benchmark, and the cosine of their gradients")
    say(f"every row, most harmful first: {path}, and in `refinery view`")


def _short(text: str, wide: int) -> str:
    line = " ".join(text.split())
    return line if len(line) <= wide else f"{line[: wide // 2 - 1]}…{line[-(wide // 2) :]}"  # answers differ at the end
