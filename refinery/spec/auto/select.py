"""Fill in `train.select`: how validation rows are scored, and which weights may be delivered."""

from functools import partial
from typing import Any

from refinery.records import SOURCE
from refinery.spec.auto.anchors import RECIPE
from refinery.spec.auto.measures import choose_validation
from refinery.spec.auto.resolver import Resolver
from refinery.spec.sections import EvaluateSpec, TrainSpec
from refinery.spec.spec import Spec

WEIGH = 0.5
"""Two points of general skill are worth one of the task."""
GRID_DRIFT = 0.15
"""The recipe's limit."""


def resolve_select(resolver: Resolver) -> None:
    if train := resolver.spec.train:
        resolver.fill(("train", "select"), train.select, partial(_choose, resolver, train))


def _choose(resolver: Resolver, train: TrainSpec) -> dict[str, Any]:
    select, evaluate = train.select, resolver.spec.evaluate or EvaluateSpec()
    open_keys = select.list_open_keys()
    among = _list_candidates(resolver.spec, train) if "among" in open_keys else select.among
    chosen: dict[str, Any] = {"among": among} if among else {}
    if len(among) > 1 and evaluate.general and not (select.keep or select.within):
        chosen["weigh"] = WEIGH
        preferred = train.methods.get(among[0])
        if max_drift := preferred and getattr(preferred.params, "max_drift", None):
            chosen["max_drift"] = max_drift
    if train.tune and not select.keep:
        chosen.setdefault("max_drift", GRID_DRIFT)
    if among:
        chosen["against_base"] = True
    rows = resolver.survey(SOURCE)
    if rows is None or rows.source.shipped:
        return chosen
    rule = (evaluate.check or rows.find_rule(select.of)) if "check" in open_keys else select.check
    return chosen | choose_validation(rows, rule, has_judge=bool(evaluate.judge))


def _list_candidates(spec: Spec, train: TrainSpec) -> list[str]:
    """The recipe's weights are meant to be delivered, unless the spec asks for a comparison."""
    recipes = [name for name, method in train.methods.items() if method.method == RECIPE]
    if not recipes or spec.report.comparisons:
        return []
    has_validation = spec.source and (spec.source.split.validation or spec.source.validation_path)
    if not (has_validation and spec.evaluate and spec.evaluate.general):  # nothing could show that another is better
        return recipes[:1]
    return [*recipes, *(name for name in train.methods if name not in recipes)]
