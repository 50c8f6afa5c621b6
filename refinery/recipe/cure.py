"""The methods of a written spec, the choice among them, and the test of general skill.

Each function returns a part of a spec, which finetune.py or repair.py merges with the parts about the rows.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from evals.skills import SKILLS
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.settings import Settings
from refinery.records import SOURCE
from refinery.spec.auto.anchor_sets import LAB, LARGE, SMALL, Anchors, PromptSet
from refinery.spec.auto.anchors import RECIPE
from refinery.spec.auto.measures import list_general
from trainers.methods import anchored
from trainers.setup import Tier

ANCHORS: dict[Tier, Anchors] = {"lab": LAB, "cpu": SMALL, "gpu": LARGE}
REPAIR_STEPS: dict[Tier, int] = {"lab": 200, "cpu": 60, "gpu": 200}
BASELINE = "the baseline: plain fine-tuning"
PROMPT_TOKENS = 384
"""Room for the longest general prompt."""


def count_anchor_tokens(settings: Settings) -> int:
    """Return the length of a general prompt and its answer."""
    return PROMPT_TOKENS + max(ANCHORS[settings.tier].tokens.values()) + settings.reasoning_tokens


def outline_answering(settings: Settings, prompts: PromptSet) -> dict[str, Any]:
    """Return the step in which the base model answers these prompts."""
    anchors = ANCHORS[settings.tier]
    step = anchors.answer(prompts)
    if prompts == anchors.long:
        step["max_tokens"] += settings.reasoning_tokens
    return step


def outline_finetuning(settings: Settings, data: str | None, *, baseline: bool, can_compare: bool) -> Block:
    """`data`: the step whose rows the recipe learns; None for the baseline's. `can_compare`: validation rows can show
    that the baseline learnt more."""
    recipe = {"method": RECIPE}
    if data:
        recipe["data"] = data
    if settings.tier == "gpu":
        recipe["scale"] = "large"
    reason = "anchored SFT: it stays close to the base model on general prompts"
    outline = _outline_methods(RECIPE, Entry(recipe, reason), baseline=baseline, can_compare=can_compare)
    if not settings.reasoning_tokens:
        return outline
    long = ANCHORS[settings.tier].long
    room = {"max_tokens": outline_answering(settings, long)["max_tokens"]}
    return merge_blocks(outline, Block(graph=Block({long.step: Entry(room, "anchors need room for reasoning")})))


def outline_unanchored(name: str, data: str, params: Mapping[str, Any], *, baseline: bool) -> Block:
    """For an aim that is meant to change the answers to general prompts."""
    reason = "SFT on your rows among general prompts, which are answered as the aim wants."
    method = Entry({"method": "sft", "data": data, **params}, reason)
    return _outline_methods(name, method, baseline=baseline, can_compare=False)


def _outline_methods(name: str, recipe: Entry, *, baseline: bool, can_compare: bool) -> Block:
    methods = Block(sft=Entry({"method": "sft"}, BASELINE)) if baseline else Block()
    methods[name] = recipe
    if baseline and can_compare:
        select = Entry({"among": [name, "sft"]}, "the better one, by task and general skill, goes to runs/NAME/model")
    else:
        select = Entry({"among": [name]}, "its weights go to runs/NAME/model")
    return Block(train=Block(methods=methods, select=select))


def outline_repair(settings: Settings, data: str | None, checked_rows: int) -> Block:
    """`data`: the step with the tuned model's answers; None without rows. `checked_rows`: validation rows that a rule
    or a judge marks."""
    anchors, steps = ANCHORS[settings.tier], REPAIR_STEPS[settings.tier]
    per_step = anchors.count_per_step(settings.batch_size)
    outline = _outline_anchors(settings, steps * per_step, is_source=data is None)
    prompts = list(outline["graph"])[-1]
    repaired: dict[str, Any] = {"method": "lwf", "data": data or prompts, "prompts": prompts, "answers": "stored"}
    repaired["kl_rows" if data else "batch_size"] = per_step
    repaired |= {key: anchored.Params.model_fields[key].default for key in ("mu", "adam_beta1", "max_drift")}
    reason = "KL divergence from the base along its own answers, and cross-entropy on "
    interpolated = {"method": "wise_ft", "data": SOURCE, "coefficient": 0.5}
    methods = Block(
        repaired=Entry(repaired, reason + ("the tuned model's." if data else "them.")),
        interpolated=Entry(interpolated, "the cheap candidate: half-way back"),
    )
    defaults = Block(
        max_steps=Entry(steps, "more steps bring back more"),
        epochs=Entry(100, "so that max_steps alone ends the training"),
        schedule="cosine",
    )
    select: dict[str, Any] = {"among": ["repaired", "interpolated"], "keep": "general"}
    if checked_rows:
        select["within"] = round(min(0.5, max(0.02, 2 / checked_rows)), 3)  # one row is noise
    choice = "Of the candidates near the best validation score, the one" if data else "The candidate"
    train = Block(
        defaults=defaults, methods=methods, select=Entry(select, f"{choice} that keeps most goes to `model`.")
    )
    return merge_blocks(outline, Block(train=train), outline_general_test(settings))


def _outline_anchors(settings: Settings, wanted: int, *, is_source: bool) -> Block:
    """`is_source`: there are no other rows, so the general prompts are the spec's `source`."""
    anchors = ANCHORS[settings.tier]
    sources, graph = anchors.outline(anchors.count_prompts(wanted))
    graph[anchors.long.step] = outline_answering(settings, anchors.long)
    outline = Block(graph=Block(graph))
    if is_source:
        unchecked = "Without --rows the domain is neither held nor checked."
        outline[SOURCE] = Entry(sources.pop(anchors.long.source), unchecked)
        graph[anchors.long.step]["from"] = SOURCE
    if sources:
        outline["sources"] = Block(sources)
    return outline


def outline_general_test(settings: Settings, earlier: Sequence[str] = (), changed: Sequence[str] = ()) -> Block:
    """`earlier`: benchmarks of the tasks that the model has learnt before. `changed`: skills that are left out."""
    kept = [name for name in SKILLS if name not in changed]
    if not kept:
        return Block(evaluate=Block(general=Entry(list(earlier), "general requests are meant to be declined")))
    is_lab = settings.tier == "lab"
    skills = kept if changed and not is_lab else list_general(is_lab_model=is_lab)
    reason = "" if is_lab else "shipped items, checked by rules; public_skills adds public benchmarks"
    return Block(evaluate=Block(general=Entry([*earlier, *skills], reason)))
