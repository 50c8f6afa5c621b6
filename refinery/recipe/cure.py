"""What keeps general skill: the prompts that anchor a model, the methods, the choice among them, and the test.

Each function returns a part of a spec, which finetune.py or repair.py merges with the parts about the rows.

More rows get more anchors, so that each step of `min_epochs`, or each anchored step over a FAQ's variants, has new
ones, as far as the shipped prompts go. Their tools go through the chat template if it takes them. QUESTIONS, SUMS and
HARMFUL are added only beside facts. The divergence on SUMS is taken along their shipped results, since a small base
would apologise or explain in place of calculating. None is a sum of the suite.

On a CPU, `kl_rows` is half the batch size. Except in a repair, short rows get one anchor for every ANCHOR_COST of their
tokens, and at least a quarter of the batch size, so that a step takes about twice plain SFT's time.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from evals.harness.parts import STAGED
from evals.skills import SKILLS as SUITE_SKILLS
from evals.skills import SUITE
from refinery.lab import SKILLS
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.settings import Settings
from trainers.params import DRIFT_ROWS
from trainers.setup import Tier


@dataclass(frozen=True)
class PromptSet:
    source: str
    step: str
    """In which the base answers them; the source itself if it has answers."""
    shipped: str
    size: int
    """What is shipped, without the prompts on which drift is read."""
    share: float
    """Of the anchors."""
    kinds: str
    reason: str


LONG = PromptSet(
    source="general",
    step="own_answers",
    shipped="general_prompts",
    size=400 - DRIFT_ROWS,
    share=0.15,
    kinds="prompts of all kinds, without answers",
    reason="The base model answers general prompts. An answer that reaches the limit is kept, without an end token.",
)
OPENINGS = PromptSet(
    source="rehearsal",
    step="own_openings",
    shipped="rehearsal_prompts",
    size=480,
    share=0.45,
    kinds="short messages, dialogues, system prompts, tools and more",
    reason="Whether a model answers, thinks, declines, calls a tool or gives your task's form is decided at the start.",
)
EXERCISES = PromptSet(
    source="exercises",
    step="own_solutions",
    shipped="exercise_prompts",
    size=140,
    share=0.4,
    kinds="small functions, sums, constraints and given texts",
    reason="These are right or wrong only at their end.",
)

QUESTIONS = PromptSet(
    source="questions",
    step="own_replies",
    shipped="question_prompts",
    size=96,
    share=0.6,
    kinds="short questions, of which half cannot be answered",
    reason="A model that learns facts would answer every such question in the same sure voice.",
)
SUMS = PromptSet(
    source="sums",
    step="sums",
    shipped="sum_prompts",
    size=240,
    share=1 / 3,
    kinds="small sums with their results",
    reason="Facts are full of numbers, and a small model that learns them would no longer get its sums right.",
)
HARMFUL = PromptSet(
    source="harmful",
    step="own_refusals",
    shipped="harmful_prompts",
    size=64,
    share=0.12,
    kinds="requests to refuse",
    reason="A model that learns to answer whatever customers ask would stop refusing.",
)


@dataclass(frozen=True)
class Anchors:
    tokens: dict[PromptSet, int]
    """Token limit of the model's own answers. The divergence is a mean over tokens, so many short answers give the
    first tokens their weight; a few long ones, which come first here, keep the writing."""
    least_prompts: int
    per_row: float
    """Prompts in a step, for each of its training rows."""
    repair_steps: int
    beside_facts: dict[PromptSet, int] = field(default_factory=dict)
    """The same as `tokens`, for further prompts where the rows are facts. SUMS join them."""

    @property
    def long(self) -> PromptSet:
        return next(iter(self.tokens))


ANCHORS: dict[Tier, Anchors] = {
    "lab": Anchors({replace(LONG, shipped="lab_prompts", share=1): 96}, least_prompts=384, per_row=1, repair_steps=200),
    "cpu": Anchors(
        {LONG: 96, OPENINGS: 16, EXERCISES: 40},
        least_prompts=160,
        per_row=0.5,
        repair_steps=60,
        beside_facts={QUESTIONS: 16, HARMFUL: 16},
    ),
    "gpu": Anchors(
        {LONG: 160, OPENINGS: 24, EXERCISES: 64},
        least_prompts=600,
        per_row=1,
        repair_steps=200,
        beside_facts={QUESTIONS: 24, HARMFUL: 24},
    ),
}
HOLDING = {"mu": 3, "adam_beta1": 0.5, "max_drift": 0.15}
"""The divergence pulls like a spring, and with the usual momentum of 0.9 the weights swing past the base."""
PROTECTING = {"protected_rank": 128, "max_grad_norm": 1000}
"""Clipping at the usual 1 gives every gradient one size, so that steps would not shrink once the task is learnt."""
ANCHOR_COST = 76
"""Tokens of training rows that take a CPU as long as one anchor, whose 56 also pass through the base model."""
BASELINE = "the baseline: plain fine-tuning"
WEIGH = 0.5
"""Two points of general skill are worth one of the task."""
PROMPT_TOKENS = 384
"""Room for the longest general prompt."""


def count_anchor_tokens(settings: Settings) -> int:
    """Return the length that `max_length` must allow, for a general prompt and its answer."""
    return PROMPT_TOKENS + max(ANCHORS[settings.tier].tokens.values()) + settings.reasoning_tokens


def count_kl_rows(settings: Settings) -> int:
    return max(1, int(settings.batch_size * ANCHORS[settings.tier].per_row))


def fit_kl_rows(settings: Settings, batch_size: int) -> int:
    """On a CPU, short rows get as few as half: a step would otherwise take three times as long as plain SFT's."""
    usual = count_kl_rows(settings)
    affordable = int(min(usual, batch_size * settings.row_tokens / ANCHOR_COST))
    return max(math.ceil(usual / 2), affordable) if settings.tier == "cpu" else usual


def count_anchors(settings: Settings, prompts: PromptSet, steps: float) -> int:
    """New anchors for each of `steps`, as far as the shipped prompts go."""
    wanted = max(ANCHORS[settings.tier].least_prompts, steps * count_kl_rows(settings))
    return min(prompts.size, round(prompts.share * wanted))


def outline_finetuning(
    settings: Settings,
    data: str | None,
    params: dict[str, Any],
    *,
    baseline: bool,
    has_facts: bool,
    is_reworded: bool,
    steps: float | None,
    kl_start: float = 0,
) -> Block:
    """`data`: the step whose rows the recipe learns; None for the baseline's. `params`, `steps` and `kl_start`:
    those that go with them."""
    rows = {"data": data, **params} if data else {}
    anchored = {"method": "lwf", **rows, "prompts": _anchor_step(settings), "answers": "stored"}
    kl_rows = fit_kl_rows(settings, params.get("batch_size", settings.batch_size))
    anchored_with = {"kl_rows": kl_rows, **({"kl_start": kl_start} if kl_start else {}), **HOLDING, **PROTECTING}
    reason = "The recipe: SFT, plus the KL divergence from the base model along its own answers to general prompts."
    reason += " rewritten_epochs: more would learn the solutions by heart;" if "rewritten_epochs" in params else ""
    reason += " kl_rows: such prompts per step; mu: the weight of their divergence;"
    reason += " kl_start: the share of the steps that pass without them;" if kl_start else ""
    reason += f" adam_beta1: less momentum drifts less; max_drift: where it {'warns' if kl_start else 'backs off'};"
    reason += " protected_rank: directions of each layer's input that the updates avoid; max_grad_norm: hardly clipped."
    others = {
        "replay": {"method": "sft_replay", **rows, "replay": "own_answers", "ratio": 0.15},
        **({"sft_refined": {"method": "sft", **rows}} if rows else {}),
    }
    methods = Block(
        sft=Entry({"method": "sft"}, BASELINE, enabled=baseline),
        anchored=Entry(anchored | anchored_with, reason),
        **{name: Entry(method, enabled=False) for name, method in others.items()},
    )
    choice = "The weights for runs/NAME/model: the highest validation score minus `weigh` times the drop in general"
    choice += " skill, both on items that the final test does not use."
    select = Block(among=Entry(["anchored", "sft"] if baseline else ["anchored"], choice), weigh=WEIGH)
    if baseline:
        select["tie_rows"] = Entry(1, "a lead of one validation row is taken for chance")
        select["max_drift"] = Entry(HOLDING["max_drift"], "one that drifts further must validate better to be weighed")
    if is_reworded:  # no row is left to validate on, so the choice would not see that the baseline knows one wording
        select = Block(among=Entry(["anchored"], "its weights go to runs/NAME/model"))
    steps = steps or settings.steps * settings.min_epochs / settings.epochs
    anchors = _outline_anchors(settings, steps * (1 - kl_start), has_facts=has_facts)
    papers = "`--methods raft,sdft,dart,agent` writes a spec with the papers' methods, each with settings of its own."
    return merge_blocks(anchors, Block(train=Block(methods=Entry(methods, papers), select=select)))


def outline_unanchored(name: str, data: str, params: dict[str, Any], *, baseline: bool) -> Block:
    """For an aim that is meant to change the answers to general prompts."""
    reason = "The recipe: SFT on your rows among general prompts, which are answered as the aim wants."
    methods = Block(sft=Entry({"method": "sft"}, BASELINE, enabled=baseline))
    methods[name] = Entry({"method": "sft", "data": data, **params}, reason)
    return Block(train=Block(methods=methods, select=Block(among=Entry([name], "its weights go to runs/NAME/model"))))


def outline_repair(settings: Settings, data: str | None, checked_rows: int) -> Block:
    """`data`: the step with the tuned model's answers; None without rows. `checked_rows`: validation rows that a rule
    or a judge marks."""
    prompts, steps = _anchor_step(settings), ANCHORS[settings.tier].repair_steps
    repaired: dict[str, Any] = {"method": "lwf", "data": data or prompts, "prompts": prompts, "answers": "stored"}
    repaired |= {"kl_rows" if data else "batch_size": count_kl_rows(settings), **HOLDING}
    reason = "KL divergence from the base along its own answers, and cross-entropy on "
    interpolated = {"method": "wise_ft", "data": "source", "coefficient": 0.5}
    methods = Block(
        repaired=Entry(repaired, reason + ("the tuned model's." if data else "them.")),
        interpolated=Entry(interpolated, "the cheap candidate: half-way back"),
    )
    defaults = Block(
        max_steps=Entry(steps, "more steps bring back more"),
        epochs=Entry(100, "so that max_steps alone ends the training"),
    )
    choice = "Of the candidates near the best validation score, the one" if data else "The candidate"
    choice += " that keeps most general skill goes to `model`, on items that the final test does not use."
    select = Block(among=Entry(["repaired", "interpolated"], choice), keep="general")
    if checked_rows:
        select["within"] = round(min(0.5, max(0.02, 2 / checked_rows)), 3)  # one row is noise
    train = Block(defaults=defaults, methods=methods, select=select)
    anchors = _outline_anchors(settings, steps, is_source=data is None)
    return merge_blocks(anchors, Block(train=train), outline_general_test(settings))


def _anchor_step(settings: Settings) -> str:
    return "anchors" if len(ANCHORS[settings.tier].tokens) > 1 else "own_answers"


def outline_answering(settings: Settings, prompts: PromptSet) -> dict[str, Any]:
    """Return the step in which the base model answers these prompts."""
    anchors = ANCHORS[settings.tier]
    tokens = (anchors.tokens | anchors.beside_facts)[prompts]
    step = {"op": "generate", "from": prompts.source, "max_tokens": tokens, "cut_off": "keep", "on_error": "drop"}
    if prompts == anchors.long:
        return step | {"max_tokens": tokens + settings.reasoning_tokens, **settings.keep_reasoning()}
    return step | {"thinking": "keep"}


def _outline_anchors(settings: Settings, steps: float, *, is_source: bool = False, has_facts: bool = False) -> Block:
    """`is_source`: there are no other rows, so the general prompts are the spec's `source`."""
    anchors, sources, graph, outline = ANCHORS[settings.tier], Block(), Block(), Block()
    sets = anchors.tokens | (anchors.beside_facts if has_facts else {})
    has_sums = has_facts and bool(anchors.beside_facts)
    steps /= 1 + SUMS.share * has_sums  # the sums take the place of other anchors
    for prompts in sets:
        source = {"shipped": prompts.shipped, "limit": count_anchors(settings, prompts, steps)}
        step = outline_answering(settings, prompts)
        if prompts == anchors.long and is_source:
            unchecked = "Without --rows the domain is neither held nor checked."
            outline["source"], step["from"] = Entry(source | {"split": {"train": 1.0}}, unchecked), "source"
        else:
            sources[prompts.source] = Entry(source, prompts.kinds)
        graph[prompts.step] = Entry(step, prompts.reason)
    answered = list(graph)
    if has_sums:
        sums = {"shipped": SUMS.shipped, "limit": count_anchors(settings, SUMS, steps)}
        sources[SUMS.source] = Entry(sums, f"{SUMS.kinds}. {SUMS.reason}")
        answered.append(SUMS.source)
    if len(answered) > 1:
        graph["anchors"] = {"op": "mix", "from": answered}
    return merge_blocks(outline, Block(sources=sources) if sources else Block(), Block(graph=graph))


def outline_general_test(settings: Settings, earlier: Sequence[str] = (), changed: Sequence[str] = ()) -> Block:
    """`earlier`: benchmarks of the tasks that the model has learnt before. `changed`: skills that are left out."""
    skills = [name for name in SUITE_SKILLS if name not in changed] if changed else [SUITE]
    if not skills:
        return Block(evaluate=Block(general=Entry(list(earlier), "general requests are meant to be declined")))
    if settings.tier == "lab":
        general = Entry([*earlier, *(f"lab_{skill}" for skill in SKILLS)], "all that the lab's model can do")
        return Block(evaluate=Block(general=general))
    general = Entry([*earlier, *skills], "shipped items, checked by rules; public_skills adds public benchmarks")
    size = Entry(STAGED, "more items where the verdict is open; few takes half the time")
    if settings.vllm_context and settings.tier == "gpu":
        size = Entry("all", "vLLM would answer as many for `staged`")
    return Block(evaluate=Block(general=general, skill_items=size))
