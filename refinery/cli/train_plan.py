"""`refinery train --plan`: a spec's training runs, what each needs, and which are complete. Loads no weights."""

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

from refinery.cli.printing import add, console, number, print_json, table
from refinery.cli.progress import spinner
from refinery.errors import UserError
from refinery.models.files.reference import ModelRef
from refinery.models.local.devices import Machine, format_bytes, using_device
from refinery.pipeline.context import NotRefined, RunContext
from refinery.pipeline.progress import Progress, tokens
from refinery.pipeline.training.jobs import Cell, Jobs
from refinery.plan.outlines import CellOutline, list_cells
from refinery.spec import catalog
from refinery.spec.spec import Spec
from refinery.store.store import Store, looked_at
from trainers.distill import teacher_check as gate
from trainers.job import TrainJob, course, directory, fingerprint, parent
from trainers.memory.check import Samples, sharing_processes, training_machine
from trainers.memory.fitting import Workload, advise, choose_settings, fits, usable_memory

STATES = {"stands": "complete"}
"""How the table words the states of the JSON output."""
UNLIMITED = Machine("cpu", 1 << 60)


@dataclass(frozen=True)
class Planned:
    """One job of the plan."""

    cell: str
    name: str
    method: str
    role: str
    state: str
    """stands, new, unfinished (it resumes from its last checkpoint), or failed."""
    why: str
    """Why it failed, or why its rows are unusable or not known yet; otherwise which rows are left out."""
    rows: int | None
    steps: int | None
    tokens: int | None
    """Prompts and answers of all steps; what is generated on the way is not counted."""
    memory: int | None
    """Bytes on each device; see trainers/memory/estimate.py."""
    fingerprint: str
    advice: str = ""
    """If `memory` exceeds the device's: how to make the job fit."""
    chosen: str = ""
    """The settings that are chosen automatically to make it fit; `memory` is with them."""


@dataclass(frozen=True)
class Gated:
    """What is measured of a method's teacher before it is trained (trainers/distill/teacher_check.py)."""

    training: str
    fingerprint: str
    measured: bool
    says: str


def size_of(text: str) -> int:
    """Bytes of "24GB", as GPUs are sold: 24 times 2^30."""
    found = re.fullmatch(r"\s*(\d+(?:\.\d+)?)\s*(?:GI?B?)?\s*", text, re.IGNORECASE)
    if found is None or not float(found[1]):
        raise UserError(f'--memory {text}: write it as "24GB"')
    return int(float(found[1]) * 2**30)


def machine_of(text: str) -> Machine:
    """The GPUs of `--memory`: "24GB", or "4x80GB" for several."""
    several = re.fullmatch(r"\s*([1-9]\d*)\s*x(.*)", text, re.IGNORECASE)
    return Machine("cuda", size_of(several[2]), int(several[1])) if several else Machine("cuda", size_of(text))


def show_train_plan(spec: Spec, as_json: bool = False, memory: str | None = None) -> None:
    """Print the plan without creating a missing store. `memory`: the GPUs to plan for, instead of this machine."""
    if spec.train is None and not spec.rewriters:
        raise UserError("there is no train: in the spec, nothing to train")
    with using_device(spec.device):
        machine = machine_of(memory) if memory else training_machine()
    with spinner("reading rows and models"), looked_at(spec.store_path) as store:
        jobs, gates = plan_jobs(spec, store, machine)
    is_tuned = spec.train and spec.train.tune
    unknown = "these are the tuning runs; the final ones get the settings that validation chooses" if is_tuned else ""
    if as_json:
        return print_json({"jobs": jobs, "gates": gates, "note": unknown})
    found = table(
        "training", "method", "state", "rows", "steps", "tokens", "memory", right=("rows", "steps", "tokens", "memory")
    )
    for job in jobs:
        label = job.cell if job.role != "stage" else f"{job.cell}, {job.name.rpartition('@')[2]}"
        memory = format_bytes(job.memory) if job.memory else ""
        size = tokens(job.tokens) if job.tokens is not None else ""
        add(
            found,
            label,
            job.method,
            STATES.get(job.state, job.state),
            number(job.rows),
            number(job.steps),
            size,
            memory,
        )
    out = console()
    out.print(found)
    said = [(job.cell, words) for job in jobs for words in (job.why, job.chosen, job.advice) if words]
    for words in dict.fromkeys(words for _, words in said):
        cells = ", ".join(dict.fromkeys(cell for cell, each in said if each == words))
        out.print(f"{cells}: {words}", highlight=False, markup=False, soft_wrap=True)
    if machine.device != "cpu" and any(job.memory for job in jobs) and all(_fits(job) for job in jobs):
        out.print(f"every training run fits {machine}")
    for one in gates:
        out.print(f"gate {one.training}: {one.says}", highlight=False, markup=False, soft_wrap=True)
    if unknown:
        out.print(unknown, style="dim")


def plan_jobs(spec: Spec, store: Store, machine: Machine | None = None) -> tuple[list[Planned], list[Gated]]:
    """All jobs of all points of the matrix, each training run measured once; and their gates. `machine`: by default
    a CPU with any amount of memory."""
    jobs: list[Planned] = []
    known: dict[str, Planned] = {}
    gates: dict[tuple[str, str], Gated] = {}
    looking = RunContext(store, "", Progress(), is_planning=True)
    for point in spec.points:
        try:
            cells = _build_cells(Jobs(point.spec, looking))
        except UserError as error:
            if not point.keys:
                raise
            jobs.append(Planned(point.label, "", "", "", "failed", str(error), None, None, None, None, ""))
            continue
        samples = Samples(point.spec)
        for cell in cells:
            label = " ".join(filter(None, [point.label, cell.label]))
            devices = replace(machine, count=1) if machine and cell.role == "rewriter" else machine
            if not isinstance(cell, Cell):
                jobs.append(replace(_await_rows(samples, cell, devices), cell=label))
                continue
            for job in cell.jobs:
                if (name := fingerprint(job)) not in known:
                    known[name] = plan_job(cell, job, store, devices)
                jobs.append(replace(known[name], cell=label, name=job.name, role=job.role))
                for one in _gated(point.spec, label, job, store):
                    gates.setdefault((job.name, one.fingerprint), one)
    return jobs, list(gates.values())


def _build_cells(jobs: Jobs) -> list[CellOutline]:
    """A cell that waits for a step stays an outline."""
    cells = list_cells(jobs.spec)
    for index, cell in enumerate(cells):
        with suppress(NotRefined):
            cells[index] = jobs.build(cell)
    return cells


def _await_rows(samples: Samples, cell: CellOutline, machine: Machine | None) -> Planned:
    """Its memory is that of its source's rows; with stages, the largest."""
    why = f"rows not known yet: `{samples.spec.command('run', '--stage', 'refine')}` makes them"
    method = cell.stages[-1].method.method
    planned = Planned(cell.label, cell.method, method, cell.role, "new", why, None, None, None, None, "")
    try:
        sizes = [_memory(each, machine) for each in samples.list_workloads(cell.stages)]
    except UserError:  # the model is not here; the rows' own note is what matters first
        return planned
    return replace(planned, **max(sizes, key=lambda size: size["memory"], default={}))


def _gated(spec: Spec, label: str, job: TrainJob, store: Store) -> Iterator[Gated]:
    if spec.train is None or job.role == "rewriter":
        return
    settings = spec.train.gate
    if settings is None or not gate.applies(job.method, job.params):
        return
    question = gate.Question(job, settings, spec.train.select)
    if rows := gate.known(question, store):
        says = "; ".join(filter(None, [gate.sentence(rows), gate.warning(rows, settings)]))
    elif (directory(job) / "manifest.json").exists():
        return
    else:
        says = f"is measured first: {min(settings.rows, len(job.examples))} rows, three answers to each"
    yield Gated(label, question.fingerprint(), bool(rows), says)


def _fits(job: Planned) -> bool:
    """A job of no steps needs no memory."""
    return (bool(job.memory) or job.steps == 0) and not job.advice


def plan_job(cell: Cell, job: TrainJob, store: Store, machine: Machine | None = None) -> Planned:
    known, stands = store.checkpoint(fingerprint(job)), (directory(job) / "manifest.json").exists()
    states = {"failed": "failed", "running": "unfinished"}
    state = "stands" if stands else states.get(known["status"] if known else "", "new")
    why = str((known["manifest"] or {}).get("error", "")) if known and state == "failed" else ""
    size: dict[str, Any] = dict.fromkeys(("rows", "steps", "tokens", "memory"))
    try:
        size = measure_job(job, machine)
        told = "; ".join(size.pop("told"))
        size |= {"advice": "", "chosen": ""} if stands else {}
        why = why or told
    except UserError as error:
        why = why or str(error)
    return Planned(cell.label, job.name, job.method, job.role, state, why, **size, fingerprint=fingerprint(job))


def measure_job(job: TrainJob, machine: Machine | None = None) -> dict[str, Any]:
    """Return a job's rows, steps, tokens and memory, and how it fits the machine. For weights derived from another
    run's, return that run's figures."""
    method = catalog.method(job.method)
    if method.change and job.params.init:
        return {"rows": 0, "steps": 0, "tokens": 0, "memory": None, "told": [], "advice": ""}
    if method.change:
        return measure_job(parent(job, method.AFTER), machine)
    tokenizer, model = _load_shapes(job.base)
    planned = course(job, tokenizer)
    steps = job.params.last_step(planned.steps)
    size = {"rows": len(planned.prepared.rows), "steps": steps, "tokens": sum(planned.tokens()[:steps])}
    return {**size, "told": planned.told, **_memory(Workload(job, planned, model), machine)}


def _memory(workload: Workload, machine: Machine | None) -> dict[str, Any]:
    """Return the fields of Planned that are about memory."""
    machine = machine or UNLIMITED
    machine = replace(machine, count=sharing_processes([workload.job.params], machine.count))
    chosen = choose_settings(workload, machine)
    assert chosen is not None
    if fits(chosen.memory, usable_memory(workload.job, machine)):
        return {"memory": chosen.memory, "chosen": f"will train with {chosen}" if str(chosen) else "", "advice": ""}
    return {"memory": chosen.memory, "advice": f"may not fit {machine}; {advise([workload], machine)}"}


_load_shapes = lru_cache(maxsize=1)(ModelRef.load_shapes)
