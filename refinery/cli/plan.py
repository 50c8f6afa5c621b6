"""Before anything is spent: `refinery plan`, `refinery diff`, `refinery doctor` and `refinery selftest`."""

import json as json_
import shlex
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.console import Console
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from refinery.cli.options import Json, Overrides, Point, SpecPath, holds_rows
from refinery.cli.printing import add, console, echo, fields, number, print_json, table
from refinery.cli.progress import measuring
from refinery.errors import UserError, check_known
from refinery.graph.points import match_points, points_of
from refinery.graph.row_totals import final_steps
from refinery.graph.steps import source_fingerprints, stands
from refinery.graph.stored_run import stored_spec
from refinery.models.local.devices import default_device, describe_device, format_bytes
from refinery.pipeline.progress import tokens
from refinery.plan.batch_rounds import count_rounds, describe_rounds
from refinery.plan.changes import Change, Difference, Effect, difference, list_changes, list_outdated, rows_of
from refinery.plan.cost import Estimate, estimate
from refinery.plan.doctor import Finding, checkup
from refinery.plan.doctor_devices import find_unusable_gpu
from refinery.plan.plan import StepPlan, stop_words
from refinery.plan.plan import plan as plan_steps
from refinery.records import SOURCE
from refinery.spec.auto.describe import describe_auto
from refinery.spec.load import load_spec, resolve_rest
from refinery.spec.notes import spec_notes
from refinery.spec.problems import SpecErrors
from refinery.spec.spec import Spec, trainings
from refinery.store import history as looking
from refinery.store.batches import OpenBatches
from refinery.store.graphs import list_versions
from refinery.store.store import Row, Store, looked_at
from refinery.versions import needed_by, versions

if TYPE_CHECKING:  # loads the measures, which a plan does not need
    from reports.versions import RowsCompared, StepVersion

STATES = {"stands": "up to date"}
"""Words for people; JSON has the keys."""


def plan(spec: SpecPath, set_: Overrides = [], json: Json = False) -> None:  # noqa: B006
    """Does not create a missing store, so planning a first run leaves no files."""
    loaded = load_spec(spec, set_)
    with looked_at(loaded.store_path) as store:
        steps = plan_steps(loaded, store)
        costs = estimate(loaded, store, steps)
        others = list(store.beside.taken)
    rounds = count_rounds(loaded, steps)
    submitted = sum(record.requests for record in OpenBatches(loaded.store_path).read_records())
    if json:
        batch = {"batch": {"rounds": rounds, "submitted": submitted}} if rounds or submitted else {}
        return print_json(_plain(loaded, steps, costs) | batch)
    out = console()
    _steps(out, steps, costs)
    if rounds:
        out.print(describe_rounds(rounds), markup=False, soft_wrap=True)
    if submitted:
        out.print(f"batch: {submitted:,} requests are in open batches already and are not sent again", soft_wrap=True)
    if others:
        out.print(f"in store: also what {', '.join(others)} can answer", style="dim", soft_wrap=True)
    _why(out, steps)
    for line in describe_auto(loaded.auto_values):
        out.print(f"auto: {line}", markup=False, soft_wrap=True)
    for note in spec_notes(loaded):
        out.print(f"note: {note}", markup=False, soft_wrap=True)
    if loaded.train:
        parts = f"{len(loaded.train.methods)} methods, {len(loaded.train.seeds)} seeds"
        out.print(f"train: at most {trainings(loaded)} runs ({parts}); `train --plan` shows which are complete")
    if loaded.evaluate:
        out.print(f"evaluate: {', '.join([*loaded.evaluate.domain, *loaded.evaluate.general])}")


def _plain(spec: Spec, steps: Sequence[StepPlan], costs: Mapping[str, Estimate]) -> dict[str, Any]:
    listed = []
    for step in steps:
        found = costs.get(step.name)
        listed.append({**asdict(step), "estimate": {**asdict(found), "tokens": found.tokens} if found else None})
    total = {
        "requests": sum(step.requests for step in steps),
        "at_least": sum(step.at_least for step in steps),
        "answered": sum(step.answered for step in steps),
        "tokens": _sum([each.tokens for each in costs.values()]),
        "cost": _sum([each.cost for each in costs.values()]),
    }
    training = {"runs_at_most": trainings(spec)} if spec.train else None
    return {"steps": listed, "total": total, "train": training, "auto": spec.auto_values}


def _sum(values: Sequence[float | None]) -> float | None:
    """None where a value is unknown; 0 for no values."""
    known = [value for value in values if value is not None]
    return sum(known) if len(known) == len(values) else None


def _steps(out: Console, steps: Sequence[StepPlan], costs: Mapping[str, Estimate]) -> None:
    numbers = ("rows", "requests", "in store", "tokens", "cost")
    priced = any(each.cost is not None for each in costs.values())
    shown = [name for name in numbers if priced or name != "cost"]
    found = table("step", "op", "state", *shown, right=numbers)
    for step in steps:
        cost = costs.get(step.name)
        cells = [number(step.rows), between(step.at_least, step.requests), number(step.answered)]
        cells.append(_most(cost.tokens, step.at_least == step.requests) if cost else "")
        cells += [_money(cost)] if priced else []
        add(found, step.name, step.op if step.op != SOURCE else "", STATES.get(step.status, step.status), *cells)
    at_least, most = sum(step.at_least for step in steps), sum(step.requests for step in steps)
    cells = ["", between(at_least, most) or "none", number(sum(step.answered for step in steps))]
    cells.append(_most(_sum([each.tokens for each in costs.values()]), at_least == most) if costs else "")
    if priced:
        low, high = _sum([c.low_cost for c in costs.values()]), _sum([c.cost for c in costs.values()])
        cells.append("unknown" if low is None or high is None else _span(low, high))
    found.add_section()
    add(found, "total", "", "", *cells)
    out.print(found)
    if any(each.requests != each.at_least for each in steps):
        out.print("a range: some requests depend on answers that are still to come", style="dim")
    if any(cost.tokens is None for cost in costs.values()):
        out.print("tokens are unknown until a first answer: `refinery preview` gives some", style="dim")


def _why(out: Console, steps: Sequence[StepPlan]) -> None:
    for step in steps:
        if words := [*step.why, *step.notes]:
            reads = f" (from {', '.join(step.upstream)})" if step.upstream else ""
            out.print(Text.assemble((step.name, "bold"), f"{reads}: {'; '.join(words)}"))
        if step.stops:
            out.print(Text.assemble((step.name, "bold"), ": ", (stop_words(step), "red")))


def between(low: int, high: int) -> str:
    """ "1,200" where it is known, "240 to 1,200" where it is not, "" for none."""
    if low == high:
        return number(high)
    return f"{low:,} to {high:,}"


def _most(value: float | None, exact: bool) -> str:
    return tokens(value) if exact or value is None else f"to {tokens(value)}"


def _money(cost: Estimate | None) -> str:
    if cost is None:
        return ""
    return "unknown" if cost.cost is None or cost.low_cost is None else _span(cost.low_cost, cost.cost)


def _span(low: float, high: float) -> str:
    most = f"${high:,.2f}" if high >= 1 else f"${high:.2g}"
    return most if low == high else f"to {most}"


# ---- diff


WIDE = 34
"""Characters to which an old or new value is cut."""


def diff(
    old: Annotated[Path, typer.Argument(help="A YAML spec; alone, it is compared with the last run in its store.")],
    new: Annotated[Path | None, typer.Argument(help="The YAML spec that it became.", show_default=False)] = None,
    set_: Annotated[
        list[str], typer.Option("--set", help="Override one key of the new spec (of the only one). May be given again.")
    ] = [],  # noqa: B006
    json: Json = False,
    step: Annotated[str, typer.Option("--step", help="The step whose rows are compared. Default: the last.")] = "",
    rows: Annotated[int, typer.Option("--rows", "-n", min=0, help="How many rows that differ are shown.")] = 3,
    against: Annotated[
        int | None, typer.Option("--against", help="Compare the rows with this version. Default: the one before.")
    ] = None,
    point: Point = "",
) -> None:
    """Reads any source that is not in the store yet."""
    if new and holds_rows(old) and holds_rows(new):
        raise UserError(
            f"diff compares specs; for files of rows: {shlex.join(['refinery', 'diagnose', str(old), str(new)])}"
        )
    whole = load_spec(new or old, set_)
    former = load_spec(old) if new else _last_spec(whole)
    resolve_rest(whole)
    if new:
        resolve_rest(former)
    chosen = match_points(points_of(whole), point, set_)[0]
    after = whole.points[chosen.number - 1].spec
    before = next((each for each in former.points if each.id == chosen.id), former.points[0]).spec
    with looked_at(former.store_path if new else whole.store_path) as store:
        known = rows_of(before, source_fingerprints(before, store)) if new else _last_steps(store, before)
        outdated = set() if new else list_outdated(store, known)
    unfinished = [] if new else [name for name, row in known.items() if row["status"] != "complete"]
    with looked_at(after.store_path) as store:
        sources = source_fingerprints(after, store)
        found = difference(before, after, known, sources, outdated)
        coming = rows_of(after, sources)
        made = [name for name, row in coming.items() if new is None and stands(store, row["fingerprint"])]
    effects = [_as_stored(each, made, unfinished) for each in found.steps]
    found = replace(found, changes=list_changes(former.public(), whole.public()), steps=effects)
    title = f"{old} -> {new}" if new else f"{old} against the last run"
    title += f", at point {chosen.number} of {len(whole.points)}: {chosen.line}" if chosen.id else ""
    check_known("step", step or SOURCE, [SOURCE, *coming])
    name = step or next(reversed(final_steps(after) or list(coming)), SOURCE)
    now = _find_version("new", after.store_path, coming, name)
    then = _find_version("old", (before if new else after).store_path, known, name)
    versions = _pair_versions(then, now, chosen.id, against, is_alone=new is None)
    if json:
        compared = versions and _add_cosines(_compare_rows(*versions, rows), *versions)
        return print_json(asdict(found) | ({"rows": asdict(compared)} if compared else {}))
    _print_diff(found, title)
    if versions:
        compared = _compare_rows(*versions, rows)
        _print_rows(compared, with_edits=not found.changes or against is not None)
        _print_cosines(_add_cosines(compared, *versions))
    elif then and not now:
        console().print(f"Once {name} has run, this command also compares its old and new rows.", style="dim")


def _find_version(label: str, path: Path, steps: Mapping[str, Row], name: str) -> "StepVersion | None":
    """Return the named one of these steps, if the store has it complete."""
    from reports.versions import StepVersion

    if not path.exists():
        return None
    store = Store(path, read_only=True)
    stored = [{**row, "name": each} for each, step in steps.items() if (row := store.step(step["fingerprint"]))]
    is_complete = any(row["name"] == name and row["status"] == "complete" for row in stored)
    return StepVersion(label, store, stored, name) if is_complete else None


def _pair_versions(
    then: "StepVersion | None", now: "StepVersion | None", point: str, against: int | None, *, is_alone: bool
) -> "tuple[StepVersion, StepVersion] | None":
    """Choose the rows to compare: those of the two sides if they differ; for one spec that has not changed since its
    last run, those before and after its last edit."""
    from reports.versions import find_step_version, list_step_versions

    if now is None:
        if against is not None:
            raise UserError(f"--against {against}: the spec's own rows are not made yet; `refinery run` makes them")
        return None
    stored = list_step_versions(now.store, point, now.name) if is_alone or against is not None else []
    fingerprint = now.step["fingerprint"]
    now = next((replace(now, label=each.label) for each in stored if each.step["fingerprint"] == fingerprint), now)
    if against is not None:
        return find_step_version(now.store, point, now.name, against), now
    sides = stored if is_alone and stored else [then] if then else []
    return next(((each, now) for each in sides if each.step["fingerprint"] != fingerprint), None)


def _compare_rows(old: "StepVersion", new: "StepVersion", rows: int) -> "RowsCompared":
    from reports.versions import compare_rows

    with measuring("diff"):
        return compare_rows(old, new, rows)


def _add_cosines(compared: "RowsCompared", old: "StepVersion", new: "StepVersion") -> "RowsCompared":
    from reports.versions import add_cosines

    with measuring("diff"):
        return add_cosines(compared, old, new)


def _print_cosines(found: "RowsCompared") -> None:
    from refinery.cli.diagnose_headline import print_measures
    from reports.versions import tabulate_change

    out = console()
    out.print()
    if cosines := [each for each in found.measures if each.name == "cosine"]:
        print_measures(out, tabulate_change(cosines, [found.old, found.new]), labels=1)
    for note in found.notes:
        out.print(f"note: {note}", style="dim")


def _print_rows(found: "RowsCompared", *, with_edits: bool) -> None:
    from refinery.cli.diagnose_headline import print_measures
    from reports import versions

    out = console()
    out.print(Text(f"\nrows of {found.step}: {found.old} -> {found.new}", style="bold"))
    for change in found.edits if with_edits else ():
        _print_change(out.print, change)
    out.print()
    print_measures(out, versions.tabulate_change(found.measures, [found.old, found.new]), labels=1)
    out.print(f"{versions.MEASURED} {versions.PAIRED}", style="dim")
    out.print(f"\n{versions.word_kinds(found.counts)}")
    for row in found.shown:
        texts: list[tuple[str, str | None]] = [("question", row.question), ("reference", row.reference)]
        for label, side in ((found.old, row.old), (found.new, row.new)):
            texts.append((label, versions.word_result(side)))
            texts.append(("  rejected", side.rejected if side else None))
            texts.append(("  in doubt", str(side.doubt) if side and side.doubt else None))
        out.print(Text(f"\n{row.id}", style="bold"))
        out.print(fields(texts))


def _as_stored(effect: Effect, made: Collection[str], unfinished: Collection[str]) -> Effect:
    """Correct an effect by what the store has: steps that the last run did not finish, and steps that an earlier run
    made."""
    if effect.what == "stands" and effect.name in unfinished:
        return replace(effect, what="runs", how="directly", why=["not finished"])
    if effect.what == "runs" and effect.name in made:
        return replace(effect, what="stands", how="", why=["made by an earlier run"])
    return effect


def _last_spec(spec: Spec) -> Spec:
    """The spec of the newest run."""
    store = Store(spec.store_path, read_only=True)
    run = next((run for run in store.runs() if run["name"] == spec.name), None)
    if run is None:
        raise UserError(f"{store.path} holds no run of {spec.name} yet")
    return stored_spec(run)


def _last_steps(store: Store, spec: Spec) -> dict[str, Row]:
    """The steps of the spec's point by name, as they last ran."""
    versions = list_versions(store, spec.point.id) if spec.point.id else []
    return {step["name"]: step for step in (versions[0].steps if versions else looking.latest(store))}


def _print_diff(found: Difference, title: str) -> None:
    out = console()
    out.print(Text(title, style="bold"), soft_wrap=True)
    for change in found.changes:
        _print_change(out.print, change)
    if not found.changes:
        out.print("  nothing differs in what is written")
    out.print()
    effects = table("", "what", "why")
    for effect in [*found.steps, *found.methods]:
        what = f"runs again ({effect.how})" if effect.what == "runs" and effect.why != ["new"] else effect.what
        add(effects, effect.name, STATES.get(what, what), ", ".join(effect.why))
    out.print(effects)
    if any(effect.what == "runs" for effect in found.steps):
        out.print("Of a step that runs again, requests that did not change are answered from the store.", style="dim")


def _print_change(say: Any, change: Change) -> None:
    if change.lines:
        say(Text(f"  {change.key}:"))
        for line in change.lines:
            say(Padding(Text(line, style={"+": "green", "-": "red"}.get(line[:1], "dim")), (0, 0, 0, 4)))
    elif change.kind == "changed":
        say(Text(f"  {change.key}: {_short(change.old)} -> {_short(change.new)}"))
    else:
        value = _short(change.new if change.kind == "added" else change.old, 2 * WIDE)
        sign, style = ("+", "green") if change.kind == "added" else ("-", "red")
        say(Text(f"{sign} {change.key}: {value}", style=style))


def _short(value: Any, wide: int = WIDE) -> str:
    text = value if isinstance(value, str) else json_.dumps(value, ensure_ascii=False)
    text = " ".join(text.split())
    return text if len(text) <= wide else text[: wide - 4] + " ..."


# ---- doctor


STYLES = {"ok": "green", "warn": "yellow", "fail": "bold red"}


def doctor(spec: SpecPath, set_: Overrides = [], json: Json = False) -> None:  # noqa: B006
    """Print a line for each requirement of a run: ok, warn or fail, and how to fix it."""
    findings: list[Finding] = []
    try:
        loaded = load_spec(spec, set_)
    except SpecErrors as error:
        findings = [Finding("fail", "spec", f"{each.place}: {each.message}") for each in error.problems]
    else:
        findings = list(checkup(loaded, spec))
        is_blocked = any(each.level == "fail" and each.what in ("libraries", "device", "store") for each in findings)
        if (loaded.train or loaded.rewriters or loaded.evaluate) and not is_blocked:
            from refinery.pipeline.later_stages import check_later_stages, list_work

            with looked_at(loaded.store_path) as store:
                findings += check_later_stages(loaded, list_work(loaded, store), store)
    counts = Counter(finding.level for finding in findings)
    if json:
        print_json({"ok": not counts["fail"], "findings": findings})
    else:
        grid = Table.grid(padding=(0, 2, 0, 0))
        for overflow in (None, None, "fold"):
            grid.add_column(no_wrap=overflow is None, overflow=overflow or "ellipsis")
        for each in findings:
            said = Text(each.message + (f"\nfix: {each.cure}" if each.cure else ""))
            grid.add_row(Text(each.level, style=STYLES[each.level]), Text(each.what), said)
        out = console()
        out.print(grid)
        out.print(f"{counts['ok']} ok, {counts['warn']} to look at, {counts['fail']} failed")
    if counts["fail"]:
        raise typer.Exit(2)


TIMED_MODEL = "Qwen/Qwen2.5-0.5B-Instruct"


def selftest(
    model: Annotated[
        str, typer.Option("--model", help=f"The model to time. Default: {TIMED_MODEL} on a GPU, lab on a CPU.")
    ] = "",
    steps: Annotated[int, typer.Option("--steps", min=2, help="Optimiser steps of each timed run.")] = 6,
    json: Json = False,
) -> None:
    """Compare training on the device with the CPU, then time it."""
    with needed_by("training"):
        from trainers.selftest import BATCH, CASES, check_agreement, time_training

        on_gpu, device = default_device() != "cpu", describe_device()
    model = model or (TIMED_MODEL if on_gpu else "lab")

    def show(line: str) -> None:
        echo(line, err=json)

    show(f"device: {device}")
    if unusable := find_unusable_gpu("auto"):
        show(f"warning: {unusable.message}; {unusable.cure}")
    agreements, timings, skipped = [], [], {}
    for case in CASES if on_gpu else ():
        agreements.append(result := check_agreement(case))
        losses = f"loss {result.loss_on_device:.4f} here, {result.loss_on_cpu:.4f} on the CPU"
        show(f"{case}: {'agrees' if result.agrees else 'DIFFERS'}: {losses}")
    for case in CASES:
        try:
            timings.append(timing := time_training(case, model, steps))
        except UserError as error:  # such as full fine-tuning of a model that fits only with LoRA
            skipped[case] = str(error)
            show(f"{case} of {model}: not timed: {error}")
            continue
        speed = f"{timing.seconds_per_step:.2f} s per step of {BATCH} rows, {timing.tokens_per_second:,.0f} tokens/s"
        peak = f", peak {format_bytes(timing.peak_bytes)}" if timing.peak_bytes else ""
        show(f"{case} of {model}: {speed}; memory: estimated {format_bytes(timing.estimated_bytes)}{peak}")
    passed = bool(timings) and not unusable and all(each.agrees for each in agreements)
    if json:
        results = {"agreement": agreements, "timings": timings, "skipped": skipped}
        print_json({"ok": passed, "device": device, "model": model, **results, "versions": versions()})
    if not passed:
        raise typer.Exit(1)
