"""Plan a run without doing it: which steps are up to date, why the others would run, and how many requests they need.

Pending steps run on a copy of their input, with models that only look up stored answers (refinery/plan/dry_run.py).
Unanswered requests are counted, and requests that depend on their answers get an upper bound.
"""

import tempfile
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from refinery.graph.steps import Step, again, is_complete, located, lost, not_done, readings, resolve
from refinery.models import event_loop
from refinery.plan.changes import why_source, why_step
from refinery.plan.dry_run import DryRun
from refinery.records import SOURCE
from refinery.spec.load import resolve_rest
from refinery.spec.spec import Spec, step_notes
from refinery.store.store import Store


@dataclass(frozen=True, slots=True)
class StepPlan:
    """One step, before a run."""

    name: str
    op: str
    upstream: list[str]
    fingerprint: str
    status: Literal["stands", "runs"]
    why: list[str]
    """Why it runs: "min_cosine: 0.8 -> 0.7", "upstream close changed", "new", "12 rows to retry"."""
    rows: int | None
    """Rows to process; an upper bound if an upstream step still has requests to send and may then drop rows."""
    requests: int = 0
    """Requests that will be sent, at most; a search that stops early, or a row that falls back, needs fewer."""
    at_least: int = 0
    """Requests that will certainly be sent. Equal to `requests` if nothing depends on pending answers."""
    answered: int = 0
    """Requests for these rows that are already answered in the store."""
    notes: list[str] = field(default_factory=list)
    stops: str = ""
    """The error message with which the run will stop at this step."""
    stops_if: str = ""
    """The condition under which it stops; empty if it is certain."""

    def __str__(self) -> str:
        why = f" ({'; '.join(self.why)})" if self.why else ""
        return f"{self.name}: {self.status}{why}"


def stop_words(step: StepPlan) -> str:
    """Return "the run will stop here: ...", or "the run may stop here, if ..." with the condition."""
    may = f"may stop here, if {step.stops_if}" if step.stops_if else "will stop here"
    return f"the run {may}: {step.stops}"


def plan(spec: Spec, store: Store) -> list[StepPlan]:
    """Return the plan of every step, sources first. Reads the sources and hashes local weights; calls no model."""
    resolve_rest(spec)
    with tempfile.TemporaryDirectory() as folder, readings(spec, store) as read:
        dry = DryRun(spec, store, Path(folder))
        plans: dict[str, StepPlan] = {}
        known: dict[str, str] = {}
        last = {row["name"]: row for row in store.last_steps()}
        stored = {row["fingerprint"]: row for row in store.query("SELECT * FROM steps")}
        for name, each in read.items():
            known[name] = each if isinstance(each, str) else each.fingerprint()
            if is_complete(store, known[name]):
                plans[name] = StepPlan(name, SOURCE, [], known[name], "stands", [], 0)
            else:
                assert not isinstance(each, str)
                why = why_source(spec, name, last.get(name))
                plans[name] = StepPlan(name, SOURCE, [], known[name], "runs", why, each.rows)
                dry.add_source(known[name], each)
        steps = resolve(spec, known)

        async def run() -> None:
            for step in steps:
                running = [up for up in step.upstream if plans[up].status == "runs"]
                notes = _notes(step, spec, known)
                where = (step.name, step.op, step.upstream, step.fingerprint)
                if not running and _stands(store, step):
                    plans[step.name] = StepPlan(*where, "stands", [], 0, notes=notes)
                else:
                    why = why_step(step, stored.get(step.fingerprint), last.get(step.name), store, running)
                    guess = await dry.run(step)
                    most, counts = guess.at_least + guess.more, (guess.at_least, guess.answered)
                    plans[step.name] = StepPlan(
                        *where, "runs", why, guess.rows, most, *counts, notes, guess.stops, guess.stops_if
                    )
                known[step.name] = step.fingerprint

        event_loop.run(run())
    return list(plans.values())


def _stands(store: Store, step: Step) -> bool:
    with store.held(write=False):
        done = is_complete(store, step.fingerprint) and not lost(step)
        return done and not not_done(store, step) and not again(store, step)


def _notes(step: Step, spec: Spec, known: Mapping[str, str]) -> list[str]:
    """The operation's own notes, and the rewriters that the step uses."""
    found = step_notes(spec, step.name)
    models = located(spec, known)
    for name in step.models:
        if (rewriter := spec.models[name].from_) is not None:
            one = spec.rewriters[rewriter]
            waits = models[name].from_ is not None
            state = "trained first" if waits else f"checkpoint {Path(models[name].model).name[:12]}"
            found.append(f"{name}: {one.method} on {one.data}, {state}")
    return found
