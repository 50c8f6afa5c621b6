"""The recipe's own keys, and the sources and steps that it adds to a spec to make its anchors.

More rows get more anchors, so that each step of `min_epochs`, or each anchored step over a FAQ's variants, has new
ones, as far as the shipped prompts go. A spec changes one of these entries by naming it with only the keys to change.
"""

import math
from statistics import fmean
from typing import Any

from pydantic import ValidationError

from refinery.checks.answer_kinds import shared_prefix
from refinery.data.settings import SourceSpec
from refinery.models.settings import ModelSpec
from refinery.params import varied
from refinery.spec import catalog
from refinery.spec.auto.anchor_sets import ALL_SETS, LAB, LARGE, MIXED, SMALL, Anchors
from refinery.spec.auto.resolver import Resolver
from refinery.spec.auto.training import TrainingRows, choose_batch_size, find_training_rows
from refinery.spec.sections import StepSpec
from refinery.spec.spec import Spec

RECIPE = "anchored"
BASE = "base"
"""The entry under `models` that answers, where `self` is another model."""
ANCHOR_COST = 76
"""Tokens of training rows that take a CPU as long as one anchor, whose 56 also pass through the base model."""
BYTES_PER_TOKEN, TURN_TOKENS = 4.2, 8
"""Of English, and of the marks around a question and its answer."""
FROZEN_SHARE = 0.5
"""Of the layers, over variants. The upper ones suffice for a FAQ, and the backward pass is half as long."""
KL_START = 0.67
"""Over variants. A step without anchors takes half the time and learns more, and the last third undoes the drift."""
MIN_STEPS_FOR_KL_START = 128
"""A shorter run has little time to save, and too few steps left to undo its drift."""


def _pick_anchors(params: Any, *, is_lab_model: bool) -> Anchors:
    """`params`: the recipe's."""
    if is_lab_model:
        return LAB
    return LARGE if params.scale == "large" else SMALL


def choose_anchoring(params: Any, rows: TrainingRows, batch_size: int) -> dict[str, Any]:
    """Return the recipe's own keys."""
    anchors = _pick_anchors(params, is_lab_model=rows.survey.is_lab_model)
    chosen: dict[str, Any] = {"kl_rows": _choose_kl_rows(anchors, rows, batch_size)}
    if not rows.has_variants:
        return chosen
    # Damping would lower the rate before the facts are told apart: a token or two of each answer decide that.
    chosen["damping"] = False
    if params.lora is None:  # both were measured with full weights
        chosen["freeze_layers"] = FROZEN_SHARE
        is_long = rows.count * rows.wordings / batch_size >= MIN_STEPS_FOR_KL_START
        if is_long and anchors is SMALL:
            chosen["kl_start"] = KL_START
    return chosen


def _count_usual(anchors: Anchors, rows: TrainingRows, batch_size: int) -> int:
    """Return the anchors of a step. The larger steps over variants get no more than others."""
    return anchors.count_per_step(min(batch_size, choose_batch_size(rows.count)) if rows.has_variants else batch_size)


def _count_wanted(params: Any, rows: TrainingRows, anchors: Anchors) -> float:
    """Return how many anchors the steps that a run takes at least can use."""
    steps = rows.count * rows.wordings * params.min_epochs / params.batch_size
    per_step = max(params.kl_rows or params.batch_size, _count_usual(anchors, rows, params.batch_size))
    return steps * (1 - params.kl_start) * per_step


def _choose_kl_rows(anchors: Anchors, rows: TrainingRows, batch_size: int) -> int:
    """Short rows get as few as half as many: a step would otherwise take three times as long as plain SFT's."""
    usual = _count_usual(anchors, rows, batch_size)
    if anchors is not SMALL:
        return usual
    texts = [row.question + row.answer for row in rows.survey.sample]
    shared = shared_prefix(texts)  # a step computes it once for all its rows
    row_tokens = fmean(len(text.removeprefix(shared).encode()) for text in texts) / BYTES_PER_TOKEN + TURN_TOKENS
    affordable = int(batch_size * row_tokens / ANCHOR_COST)
    return max(math.ceil(usual / 2), min(usual, affordable))


# ---- the sources and steps


def take_amendments(data: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Remove from a spec as written the entries that only change keys of the anchors' own, and return them by name."""
    train = data.get("train")
    methods = train.get("methods") if isinstance(train, dict) else None
    written = methods.values() if isinstance(methods, dict) else ()
    if not any(isinstance(each, dict) and each.get("method") == RECIPE for each in written):
        return {}
    parts = {
        "sources": ([each.source for each in ALL_SETS], {"lab", "path", "hub", "sql", "shipped"}),
        "graph": ([MIXED, *(each.step for each in ALL_SETS)], {"op"}),
    }
    amendments = {}
    for part, (names, defining_keys) in parts.items():
        entries = data.get(part)
        if not isinstance(entries, dict):
            continue
        for name in names:
            if isinstance(entries.get(name), dict) and defining_keys.isdisjoint(entries[name]):
                amendments[name] = entries.pop(name)
    return amendments


def resolve_anchors(resolver: Resolver) -> None:
    """All recipes without `prompts` share the anchors of the first."""
    spec = resolver.spec
    recipes = [each for each in spec.train.methods.values() if each.method == RECIPE] if spec.train else []
    recipes = [each for each in recipes if getattr(each.params, "prompts", "") is None]
    if not (recipes and (rows := find_training_rows(resolver, recipes[0]))):
        return
    params = recipes[0].params
    anchors = _pick_anchors(params, is_lab_model=resolver.is_lab_model)

    def count() -> dict[str, int]:
        return anchors.count_prompts(_count_wanted(params, rows, anchors), has_facts=rows.survey.aim.has_facts)

    sources, graph = anchors.outline(resolver.choose((MIXED,), count) or anchors.count_prompts())
    taken = {*spec.all_sources, *spec.graph}
    names = {name: f"anchor_{name}" if name in taken else name for name in (*sources, *graph)}
    for name in spec._amendments.keys() - names.keys():
        resolver.problems.append((_locate(name), f'the anchors have no "{name}" here (they have {", ".join(names)})'))
    for name, keys in (sources | graph).items():
        keys |= spec._amendments.get(name, {})
        try:
            if name in sources:
                spec.sources[names[name]] = SourceSpec.model_validate({"split": {"seed": spec.seed}, **keys})
            else:
                spec.graph[names[name]] = _make_step(spec, keys, names)
        except ValidationError as error:
            first = error.errors()[0]
            resolver.problems.append(((*_locate(name), *first["loc"][:1]), first["msg"].lower()))
            return
    for method in recipes:
        method.params = varied(method.params, {"prompts": names[list(graph)[-1]]})


def _locate(name: str) -> tuple[str, str]:
    return "sources" if any(name == each.source for each in ALL_SETS) else "graph", name


def _make_step(spec: Spec, keys: dict[str, Any], names: dict[str, str]) -> StepSpec:
    op, inputs = keys.pop("op"), keys.pop("from")
    inputs = [names.get(each, each) for each in inputs] if isinstance(inputs, list) else names.get(inputs, inputs)
    if op == "generate" and "model" not in keys:
        keys["model"] = _provide_base(spec)
    return StepSpec.model_validate({"op": op, "from": inputs, "params": catalog.operation(op).Params(**keys)})


def _provide_base(spec: Spec) -> str:
    """Return the name of the model that is trained. A writer's answers would be paid for, and are not the base's."""
    own = spec.models["self"]
    if own.model == spec.model and not own.adapter:
        return "self"
    name = BASE if BASE not in spec.models or spec.models[BASE].model == spec.model else f"anchor_{BASE}"
    loading = {"revision", "trust_remote_code", "chat_template_kwargs", "device", "fast_paths"}
    spec.models.setdefault(name, ModelSpec(model=spec.model, **spec.model_dump(include=loading)))
    return name
