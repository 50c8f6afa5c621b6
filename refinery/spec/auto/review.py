"""Put a step `review` between the rows and whatever delivers them, if the spec has a file of decisions."""

from collections.abc import Iterator
from itertools import count
from typing import Any

from refinery.data.formats.decisions import Decision, read_decisions
from refinery.records import REVIEW, SOURCE, digest
from refinery.spec import catalog
from refinery.spec.sections import StepSpec
from refinery.spec.spec import Spec, list_steps_behind, order, unread_steps

REVIEWED = "reviewed"


def apply_decisions(spec: Spec) -> None:
    """Bring the spec's steps up to the file as it is now. Raises UserError for a line that is no decision."""
    if spec.decisions_file is None:
        return
    decisions = read_decisions(spec.decisions_file)
    fields = [each.model_dump(exclude={"at", "note", "sampled"}) | {"line": each.line} for each in decisions]
    _set_review(spec, digest(fields, 12) if decisions else "", decisions)


def recall_decisions(spec: Spec, decided: str) -> None:
    """Give the spec the steps that a run had. `decided`: the digest of its decisions; "" for none."""
    _set_review(spec, decided, None)


def _set_review(spec: Spec, decided: str, decisions: tuple[Decision, ...] | None) -> None:
    """The points of a matrix share the decisions; the spec that holds them shares its steps with the first."""
    for point in spec.points:
        _remove_steps(point.spec)
        point.spec.auto_values.pop(REVIEW, None)
        if decided:
            _add_steps(point.spec, decided, decisions)
            point.spec.auto_values[REVIEW] = {"digest": decided}


def _remove_steps(spec: Spec) -> None:
    for name, step in list(spec.graph.items()):
        if step.op == REVIEW:
            del spec.graph[name]
            _redirect(spec, list(spec.graph.values()), name, step.upstream[0])


def _add_steps(spec: Spec, decided: str, decisions: tuple[Decision, ...] | None) -> None:
    delivered = list_delivered(spec)
    for name in delivered:
        params: Any = catalog.operation(REVIEW).Params(digest=decided)
        params._decisions = decisions
        wanted = REVIEWED if name == delivered[-1] else f"{name}_{REVIEWED}"
        names = (wanted if number == 1 else f"{wanted}_{number}" for number in count(1))
        new = next(each for each in names if each not in spec.graph and each not in spec.all_sources)
        _redirect(spec, [step for step in spec.graph.values() if step.op == "export"], name, new)
        spec.graph[new] = StepSpec.model_validate({"op": REVIEW, "from": name, "params": params})


def _redirect(spec: Spec, steps: list[StepSpec], old: str, new: str) -> None:
    for step in steps:
        if old in step.upstream:
            reads = [new if each == old else each for each in step.upstream]
            step.from_ = reads[0] if isinstance(step.from_, str) else reads
    for learner in _list_learners(spec):
        if learner.data == old:
            learner.data = new


def _list_learners(spec: Spec) -> Iterator[Any]:
    if spec.train:
        yield from (spec.train, *spec.train.methods.values(), *spec.train.stages)


def list_delivered(spec: Spec) -> list[str]:
    """Return the steps and sources whose rows are trained on, exported or written back, before any review. The last is
    the one that a person reads."""
    if spec.train:
        used = [each.data for each in spec.train.stages or spec.train.methods.values()]
    else:
        used = unread_steps(spec) or [SOURCE]
    used += [name for name, step in spec.graph.items() if step.op == "export"]
    names = set()
    for name in used:
        while name in spec.graph and spec.graph[name].op in ("export", REVIEW):
            name = spec.graph[name].upstream[0]
        names.add(name)
    return [name for name in (*spec.all_sources, *order(spec)) if name in names and _has_own_rows(spec, name)]


def _has_own_rows(spec: Spec, name: str) -> bool:
    """Else they are made of shipped prompts."""
    steps = list_steps_behind(spec, name)
    source = spec.all_sources.get(steps[-1].upstream[0] if steps else name)
    return source is not None and not source.shipped
