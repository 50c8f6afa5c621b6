"""What keeps general skill: the prompts that anchor a model, the methods, the choice among them, and the test.

Each function returns a part of a spec, which finetune.py or repair.py merges with the parts about the rows.
"""

from dataclasses import dataclass
from typing import Any

from refinery.lab import SKILLS
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.settings import Settings, Tier


@dataclass(frozen=True)
class Anchors:
    shipped: str
    prompts: int
    prompts_if_short: int
    """The divergence on a prompt is higher at its second visit than at its first, so longer trainings get more."""
    tokens: int
    """Token limit of the model's own answer."""
    repair_steps: int


ANCHORS: dict[Tier, Anchors] = {
    "lab": Anchors("lab_prompts", prompts=400, prompts_if_short=400, tokens=96, repair_steps=200),
    "cpu": Anchors("general_prompts", prompts=128, prompts_if_short=64, tokens=96, repair_steps=60),
    "gpu": Anchors("general_prompts", prompts=400, prompts_if_short=400, tokens=256, repair_steps=200),
}
SHORT_STEPS = 50
PROMPT_TOKENS = 384
"""Room for the longest general prompt."""
REPAIR_RATE = 0.5
"""Share of fine-tuning's learning rate. At the full rate the divergence rises again."""


def count_anchor_tokens(settings: Settings) -> int:
    """Return the length that `max_length` must allow, for a general prompt and its answer."""
    return PROMPT_TOKENS + ANCHORS[settings.tier].tokens + settings.reasoning_tokens


def outline_finetuning(settings: Settings, data: str) -> Block:
    """`data`: the step whose rows the recipe learns. The control learns the source's."""
    rows = {} if data == "source" else {"data": data}
    anchored = {"method": "lwf", **rows, "prompts": "own_answers", "answers": "stored"}
    anchored_with = {"kl_rows": max(1, settings.batch_size // 4), "mu": 1}
    reason = "The recipe: SFT, plus the KL divergence from the base model along its own answers to general prompts."
    reason += " kl_rows: such prompts per step; mu: the weight of their divergence. More of either keeps more."
    rollout = {"max_completion_length": settings.answer_tokens}
    others = {
        "replay": {"method": "sft_replay", **rows, "replay": "own_answers", "ratio": 0.15},
        **({"sft_refined": {"method": "sft", **rows}} if rows else {}),
        "raft": {"method": "raft", **rows, **rollout},
        "sdft": {"method": "sdft", "skip_tokens": 0, **rollout},
    }
    methods = Block(
        sft=Entry({"method": "sft"}, "the control: plain fine-tuning"),
        anchored=Entry(anchored | anchored_with, reason),
        **{name: Entry(method, enabled=False) for name, method in others.items()},
    )
    choice = "The weights for runs/NAME/model: the first of these whose validation score is as good as any."
    train = Block(methods=methods, select=Block(among=Entry(["anchored", "sft"], choice)))
    anchors = _outline_anchors(settings, is_short=settings.steps < SHORT_STEPS)
    return merge_blocks(anchors, Block(train=train), _outline_general_test(settings))


def outline_repair(settings: Settings, data: str | None, checked_rows: int) -> Block:
    """`data`: the step with the tuned model's answers; None without rows. `checked_rows`: validation rows that a rule
    or a judge marks."""
    repaired: dict[str, Any] = {"method": "lwf", "data": data or "own_answers", "prompts": "own_answers"}
    repaired |= {"answers": "stored", "kl_rows" if data else "batch_size": max(1, settings.batch_size // 2), "mu": 3}
    reason = "KL divergence from the base along its own answers, and cross-entropy on "
    interpolated = {"method": "wise_ft", "data": "source", "coefficient": 0.5}
    methods = Block(
        repaired=Entry(repaired, reason + ("the tuned model's." if data else "them.")),
        interpolated=Entry(interpolated, "the cheap candidate: half-way back"),
    )
    defaults = Block(
        learning_rate=Entry(settings.learning_rate * REPAIR_RATE, f"half the rate for {settings.describe_training()}"),
        max_steps=Entry(ANCHORS[settings.tier].repair_steps, "more steps bring back more"),
        epochs=Entry(100, "so that max_steps alone ends the training"),
    )
    choice = "Of the candidates near the best validation score, the one" if data else "The candidate"
    choice += " that is best on a quarter of the general items goes to `model`. The final test leaves those items out."
    select = Block(among=Entry(["repaired", "interpolated"], choice), keep="general")
    if checked_rows:
        select["within"] = round(min(0.5, max(0.02, 2 / checked_rows)), 3)  # one row is noise
    train = Block(defaults=defaults, methods=methods, select=select)
    anchors = _outline_anchors(settings, is_source=data is None)
    return merge_blocks(anchors, Block(train=train), _outline_general_test(settings))


def _outline_anchors(settings: Settings, *, is_short: bool = False, is_source: bool = False) -> Block:
    """`is_source`: there are no other rows, so the general prompts are the spec's `source`."""
    anchors = ANCHORS[settings.tier]
    prompts = {"shipped": anchors.shipped, "limit": anchors.prompts_if_short if is_short else anchors.prompts}
    if is_source:
        unchecked = "Without --rows the domain is neither held nor checked."
        sources = Block(source=Entry(prompts | {"split": {"train": 1.0}}, unchecked))
    else:
        more = "; all 400 on a GPU" if settings.tier == "cpu" else ""
        sources = Block(sources=Block(general=Entry(prompts, f"prompts of all kinds, without answers{more}")))
    step: dict[str, Any] = {"op": "generate", "from": "source" if is_source else "general"}
    step |= {"max_tokens": anchors.tokens + settings.reasoning_tokens, "cut_off": "keep"}
    step |= {**settings.keep_reasoning(), "on_error": "drop"}
    reason = (
        "The base model answers the general prompts. An answer that reaches the limit is kept, without an end token."
    )
    return merge_blocks(sources, Block(graph=Block(own_answers=Entry(step, reason))))


def _outline_general_test(settings: Settings) -> Block:
    if settings.tier == "lab":
        general = Entry([f"lab_{skill}" for skill in SKILLS], "all that the lab's model can do")
    else:
        reason = "78 shipped requests to write, checked by rules: forgetting shows here first. A wider test, with data"
        general = Entry(["free_writing"], f"{reason} from the hub, adds ifeval, arc_easy and gsm8k.")
    return Block(evaluate=Block(general=general))
