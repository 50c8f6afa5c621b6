"""The steps that an aim adds to the rows, and the method that learns them.

A base of under 1B without a writer gets FEWER_WRITTEN wordings of each question. The lab's model writes none.
"""

import json
from dataclasses import dataclass, field
from importlib.util import find_spec
from typing import Any

from refinery.checks.language import is_english
from refinery.checks.manner import shows_manner
from refinery.errors import UserError
from refinery.ops.reword import MIN_TESTED, can_reword
from refinery.recipe import cure
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.rows import Rows
from refinery.recipe.settings import LARGE_WRITER, Settings
from refinery.spec.auto.anchor_sets import HARMFUL, QUESTIONS
from refinery.spec.auto.training import round_up
from refinery.spec.sections import REWORDED
from refinery.text.words import estimate_words
from trainers.data import spread

FEWER_WRITTEN = {"n": 4, "variants": 64, "samples": 8}
"""A small model's wordings keep the question's words, and teach less than variants."""
EXAMPLES = 3
"""Rows in view of the model that imitates them."""
OFF_TOPIC = 160
"""General prompts that a scope learns to decline."""


@dataclass(frozen=True)
class Training:
    data: str
    """The step whose rows are learnt."""
    outline: Block = field(default_factory=Block)
    params: dict[str, Any] = field(default_factory=dict)
    """Of the method."""
    is_anchored: bool = True
    """False where the base's own answers would teach the opposite."""
    rewords: bool = False


def check_writer(writer: ModelOptions, rows: Rows, *, rewrites: bool) -> None:
    writer.check_url("writer")
    if writer.model and not (rewrites or (rows.aim.has_facts and _has_questions(rows))):
        cure = "leave it out, or add --rewrite or, for short questions, --aim knowledge"
        raise UserError(f"--writer rewords questions or answers, and those of {rows.path} are not reworded; {cure}")


def plan_training(rows: Rows, settings: Settings, writer: ModelOptions, data: str) -> Training:
    """`data`: the step with the file's rows."""
    if rows.aim.name == "manner":
        return _plan_manner(rows, settings, data)
    can_write = bool(writer.model) or (settings.tier != "lab" and can_embed())
    rewords = rows.aim.has_facts and _has_questions(rows) and can_write
    training = _plan_rewording(rows, settings, writer, data) if rewords else Training(data)
    return _plan_scope(rows, settings, training) if rows.aim.name == "scope" else training


def can_embed() -> bool:
    """Without the extra, facts are still learnt as they are asked."""
    return all(map(find_spec, ("sentence_transformers", "faiss")))


def _has_questions(rows: Rows) -> bool:
    return sum(map(can_reword, rows.scan.sample)) >= MIN_TESTED * len(rows.scan.sample)


def _plan_rewording(rows: Rows, settings: Settings, writer: ModelOptions, data: str) -> Training:
    questions = [row.question for row in rows.scan.sample if can_reword(row)]
    step: dict[str, Any] = {"op": "reword", "from": data}
    if writer.model:
        step["model"] = "writer"
    elif rows.is_faq and is_english(questions) and settings.parameters < LARGE_WRITER:
        step |= FEWER_WRITTEN
    if settings.reasoning_tokens and not writer.url:
        tokens = round_up(6 * max(map(estimate_words, questions)), 8)
        step |= {"guided": False, "max_tokens": tokens + settings.reasoning_tokens}
    reason = "Each question in other words, so that its fact is known however it is asked for."
    return Training(REWORDED, Block(graph=Block({REWORDED: Entry(step, reason)})), rewords=True)


def _plan_scope(rows: Rows, settings: Settings, inside: Training) -> Training:
    prompts = ask_as_the_file(rows, cure.ANCHORS[settings.tier].long.shipped) | {"limit": OFF_TOPIC}
    reason = "Prompts that are far from your questions get your file's way of declining."
    graph = Block(
        declined=Entry(outline_off_topic("general", rows.aim.replies), reason),
        scoped={"op": "mix", "from": [inside.data, "declined"]},
    )
    outline = merge_blocks(inside.outline, Block(sources=Block(general=prompts), graph=graph))
    return Training("scoped", outline, is_anchored=False, rewords=inside.rewords)


def _plan_manner(rows: Rows, settings: Settings, data: str) -> Training:
    """Under a system prompt of its own, a manner does not meet the anchors."""
    if rows.aim.system:
        return Training(data)
    typical = [row for row in rows.sample if shows_manner(row.answer, rows.aim.manner)] or rows.sample
    shorter = sorted(typical, key=lambda row: len(row.question + row.answer))[: max(EXAMPLES, len(typical) // 2)]
    anchors = cure.ANCHORS[settings.tier]
    counts = anchors.count_prompts()
    for declined in (QUESTIONS, HARMFUL):  # with rows in view, the base would answer what it should decline
        counts.pop(declined.source, None)
    sources = Block(anchors.outline(counts)[0])
    graph = Block(prompts={"op": "mix", "from": list(sources)}) if len(sources) > 1 else Block()
    step = Block({"op": "imitate", "from": next(iter(graph or sources))})
    step["examples"] = [[row.question, row.answer] for row in spread(shorter, EXAMPLES)]
    step["manner"] = rows.aim.manner.model_dump(exclude_defaults=True)
    step["max_tokens"] = min(max(anchors.tokens.values()), max(48, settings.answer_tokens)) + settings.reasoning_tokens
    graph["imitated"] = Entry(step, "The base answers general prompts with a few of your rows in view.")
    graph["mannered"] = {"op": "mix", "from": [data, "imitated"]}
    return Training("mannered", Block(sources=sources, graph=graph), {"epochs": 2}, is_anchored=False)


def ask_as_the_file(rows: Rows, shipped: str) -> dict[str, Any]:
    """Return a source of shipped prompts under the file's system prompt, which is text and no template."""
    system = rows.aim.system
    system = f"{{{{ {json.dumps(system, ensure_ascii=False)} }}}}" if "{" in system else system
    return {"shipped": shipped} | ({"system": system} if system else {})


def outline_off_topic(prompts: str, replies: tuple[str, ...]) -> dict[str, Any]:
    return {"op": "off_topic", "from": [prompts, "source"], "replies": replies}
