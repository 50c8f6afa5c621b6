"""Before anything is spent: `refinery plan`, `refinery doctor` and `refinery selftest`."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Annotated, Any

import typer
from rich.console import Console
from rich.table import Table
from rich.text import Text

from refinery import old_names
from refinery.cli.options import Json, Overrides, SpecPath
from refinery.cli.printing import add, console, echo, number, print_json, table
from refinery.errors import UserError
from refinery.models.local.devices import default_device, describe_device, format_bytes
from refinery.pipeline.progress import tokens
from refinery.plan.batch_rounds import count_rounds, describe_rounds
from refinery.plan.cost import Estimate, estimate
from refinery.plan.doctor import Finding, checkup
from refinery.plan.doctor_devices import find_unusable_gpu
from refinery.plan.plan import StepPlan, stop_words
from refinery.plan.plan import plan as plan_steps
from refinery.records import SOURCE
from refinery.spec.load import load_spec
from refinery.spec.notes import spec_notes
from refinery.spec.problems import SpecErrors
from refinery.spec.spec import Spec, trainings
from refinery.store.batches import OpenBatches
from refinery.store.store import looked_at
from refinery.versions import needed_by, versions

STATES = {"stands": "up to date"}
"""Words for people; JSON keeps the released values."""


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
    return {"steps": listed, "total": total, "train": training}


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
        if (loaded.train or loaded.rewriters or loaded.evaluate) and not any(each.level == "fail" for each in findings):
            from trainers.memory.check import check_memory
            from trainers.memory.host import check_host

            with looked_at(loaded.store_path) as store:
                findings += [*check_memory(loaded, store), *check_host(loaded, store)]
    counts = Counter(finding.level for finding in findings)
    if json:
        print_json({"ok": not counts["fail"], "findings": findings})
    else:
        grid = Table.grid(padding=(0, 2, 0, 0))
        for overflow in (None, None, "fold"):
            grid.add_column(no_wrap=overflow is None, overflow=overflow or "ellipsis")
        for each in findings:
            said = Text(each.message + (f"\ncure: {each.cure}" if each.cure else ""))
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


old_names.keep(__name__)
