"""Fill in the keys of each method and rewriter, from the rows that it learns."""

from functools import partial
from typing import Any

from refinery.spec.auto.anchors import RECIPE, choose_anchoring
from refinery.spec.auto.resolver import Resolver
from refinery.spec.auto.training import TrainingRows, choose_max_length, choose_training, find_training_rows
from refinery.spec.sections import MethodSpec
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
    spec, params = resolver.spec, method.params
    sources = [resolver.survey(name) for name, source in spec.all_sources.items() if not source.shipped]
    max_length = choose_max_length(list(filter(None, sources)), list(spec.graph.values()))
    chosen = choose_training(params, rows, max_length, tuned=list(spec.train.tune) if spec.train else [])
    if method.method == RECIPE:
        chosen |= choose_anchoring(params, rows, chosen["batch_size"])
        if getattr(params, "prompts", None) in spec.all_sources:  # its answers are not the base's
            chosen["answers"] = "sampled"
    return chosen
