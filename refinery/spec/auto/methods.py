"""Fill in the keys of each method and rewriter, from the rows that it learns."""

from functools import partial
from typing import Any

from refinery.params import marked
from refinery.spec.auto.anchors import RECIPE, choose_anchoring
from refinery.spec.auto.resolver import Resolver
from refinery.spec.auto.training import TrainingRows, choose_max_length, choose_training, find_training_rows
from refinery.spec.sections import MethodSpec
from refinery.spec.spec import Spec
from refinery.spec.yaml import KeyPath


def resolve_methods(resolver: Resolver) -> None:
    spec = resolver.spec
    methods: dict[KeyPath, MethodSpec] = {("rewriters", name): each for name, each in spec.rewriters.items()}
    if spec.train:
        methods |= {("train", "methods", name): each for name, each in spec.train.methods.items()}
    for path, method in methods.items():
        if rows := find_training_rows(resolver, method):
            resolver.fill_params(path, method, partial(_choose, resolver, method, rows))


def _choose(resolver: Resolver, method: MethodSpec, rows: TrainingRows) -> dict[str, Any]:
    spec = resolver.spec
    params: Any = method.params
    inputs = _list_inputs(spec, method)
    sources = [resolver.survey(name) for name, each in spec.all_sources.items() if name in inputs and not each.shipped]
    steps = [step for name, step in spec.graph.items() if name in inputs]
    max_length = choose_max_length(list(filter(None, sources)), steps)
    chosen = choose_training(params, rows, max_length, tuned=list(spec.train.tune) if spec.train else [])
    if method.method == RECIPE:
        chosen |= choose_anchoring(params, rows, chosen["batch_size"])
        if getattr(params, "prompts", None) in spec.all_sources:  # its answers are not the base's
            chosen["answers"] = "sampled"
    for preset in spec.train.tune.get("preset", ()) if spec.train else ():
        own_keys = params.PRESETS.get(str(preset), ())  # a preset fills only keys that are still open
        chosen = {key: value for key, value in chosen.items() if key not in own_keys}
    return chosen


def _list_inputs(spec: Spec, method: MethodSpec) -> set[str]:
    """Return the steps and sources whose rows reach a method. An edit of any other must not cost a retraining."""
    waiting = [method.data, *(name for _, name in marked(method.params, "step"))]
    waiting += [stage.data for stage in spec.train.stages] if spec.train else []
    inputs: set[str] = set()
    while waiting:
        name = waiting.pop()
        if name not in inputs and name in spec.graph:
            waiting += spec.graph[name].upstream
        inputs.add(name)
    return inputs
