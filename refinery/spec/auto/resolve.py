"""Fill in every key of a spec that is `auto`."""

from functools import partial
from typing import Any

from refinery.params import OpParams
from refinery.spec.auto.anchors import resolve_anchors
from refinery.spec.auto.evaluation import resolve_benchmarks, resolve_scoring
from refinery.spec.auto.methods import resolve_methods
from refinery.spec.auto.resolver import AutoValues, Resolver
from refinery.spec.auto.select import resolve_select
from refinery.spec.auto.split import resolve_splits
from refinery.spec.auto.survey import Survey
from refinery.spec.spec import Spec, list_steps_behind
from refinery.spec.trials import choose_trial
from refinery.templates import variables


def resolve_auto(spec: Spec, recorded: AutoValues | None = None, *, is_final: bool = False) -> Resolver:
    """Change `spec` in place. The result has the problems: a key that the rows do not decide."""
    resolver = Resolver(spec, recorded or {}, is_final)
    # Each part may depend on those before it.
    resolve_splits(resolver)
    _resolve_steps(resolver)
    resolve_methods(resolver)
    resolve_anchors(resolver)
    resolve_benchmarks(resolver)
    resolve_select(resolver)
    resolve_scoring(resolver)
    return resolver


def _resolve_steps(resolver: Resolver) -> None:
    for name, step in resolver.spec.graph.items():
        if isinstance(step.params, OpParams) and (rows := resolver.survey(step.params.name_surveyed(step.upstream))):
            resolver.fill_params(("graph", name), step, partial(_choose_for_step, resolver.spec, name, rows))


def _choose_for_step(spec: Spec, name: str, rows: Survey) -> dict[str, Any]:
    step = spec.graph[name]
    assert isinstance(step.params, OpParams)
    chosen = step.params.choose_auto(rows)
    writers = [each.params for each in list_steps_behind(spec, name) if each.op == "rewrite"]
    if step.op == "rewrite" and "trial" in step.params.list_open_keys():
        chosen["trial"] = choose_trial(spec, name, rows)
    if step.op == "rewrite" and _may_use_second_sample(spec, name):
        chosen["samples"] = 2
    if step.op == "join_turns":
        chosen["all_or_none"] = not all(getattr(each, "keep_language", True) for each in writers)
    if step.op == "faithfulness_filter" and any(map(_solves_from_reference, writers)):
        chosen["guided"] = True
    return chosen


def _may_use_second_sample(spec: Spec, name: str) -> bool:
    """It is paid for in vain if it would be the same text, or if no step could prefer it."""
    rewrite: Any = spec.graph[name].params
    readers = {step.op for step in spec.graph.values() if name in step.upstream}
    return rewrite.preset in ("closer", "shorten") and rewrite.temperature > 0 and readers != {"export"}


def _solves_from_reference(rewrite: Any) -> bool:
    return getattr(rewrite, "preset", None) == "worked" and "answer" in variables(rewrite.prompt)
