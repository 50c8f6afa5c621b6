"""Train the rewriters that a spec's steps use, before the graph runs and only if an unfinished step needs them."""

from dataclasses import replace
from functools import partial

from refinery.graph.steps import remember, stands
from refinery.models import identity
from refinery.models.local.devices import describe_device
from refinery.params import marked
from refinery.pipeline.context import RunContext
from refinery.plan.outlines import outline_rewriter
from refinery.records import Example
from refinery.spec.sections import StepSpec
from refinery.spec.spec import Spec, needs, order, rewriter_identity


def train_rewriters(spec: Spec, run: RunContext) -> None:
    """Train every rewriter that a step still needs, in dependency order. The steps that supply its data run first.
    Raises UserError if one cannot be trained."""
    for name in _in_order(spec):
        part = spec.model_copy(update={"graph": _before(spec, spec.rewriters[name].data)})
        run.run_graph(part)
        models = {model for model, entry in spec.models.items() if entry.from_ == name}
        asking = [s for s, one in spec.graph.items() if models & {model for _, model in marked(one.params, "model")}]
        if not asking or any(not stands(run.store, run.steps(spec)[step]) for step in asking):
            _train(spec, run, name)


def _in_order(spec: Spec) -> list[str]:
    """Rewriters sorted so that each comes after those that its data needs."""
    done: list[str] = []

    def bring(name: str) -> None:
        for step in _before(spec, spec.rewriters[name].data).values():
            for _, model in marked(step.params, "model"):
                if other := spec.models[model].from_:
                    bring(other)
        if name not in done:
            done.append(name)

    for name in spec.rewriters:
        bring(name)
    return done


def _before(spec: Spec, step: str) -> dict[str, StepSpec]:
    """The steps up to and including this one; none for a source."""
    wanted = {step}
    for name in reversed(order(spec)):
        if name in wanted:
            wanted.update(needs(spec, spec.graph[name]))
    return {name: one for name, one in spec.graph.items() if name in wanted}


def _train(spec: Spec, run: RunContext, name: str) -> None:
    from refinery.pipeline.training.jobs import Jobs
    from trainers.train import train

    rewriter, label = spec.rewriters[name], f"train {name}"
    heldout = _held_out(spec, run, rewriter.data)
    job = Jobs(spec, run).job(outline_rewriter(spec, name).stages[0])
    job = replace(job, extra={**job.extra, "heldout": heldout})

    def show(done: int, total: int, loss: float) -> None:
        run.progress.update(label, done, total, f"loss {loss:.3f}")

    run.note_once(f"training on {describe_device(dtype=job.params.dtype)}")
    run.progress.doing = f"the first step of {name}"
    folder = train(job, show, run.progress.note)
    remember(spec, rewriter_identity(spec, name, partial(identity, fetch=True), run.steps(spec)), folder)
    run.progress.note(f"{name}: trained ({rewriter.method} on {rewriter.data}), {folder}")


def _held_out(spec: Spec, run: RunContext, data: str) -> list[Example]:
    """Return validation rows for the rewriter, from its step and every step and source before it, because a step passes
    on only training rows."""
    names = [data]
    for name in names:
        names += [each for each in spec.graph[name].upstream if each not in names] if name in spec.graph else []
    return [row for name in names for row in run.examples(spec, name, "validation")]
