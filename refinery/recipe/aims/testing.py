"""The benchmarks of each aim beyond the file's own rows, and the skills that it is meant to change."""

from typing import Any

from evals.skills import SKILLS
from refinery.recipe.aims.training import Training, ask_as_the_file, can_embed, outline_off_topic
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.rows import Rows
from refinery.recipe.sections import JudgeOptions, list_domain
from refinery.recipe.settings import Settings
from refinery.spec.auto.aim import Aim
from refinery.spec.sections import REWORDED

OF_FORM = ("skills_writing", "skills_instructions", "skills_languages")
"""Their rules ask for a length, a layout or a language."""
IN_ANY_LANGUAGE = ("skills_maths", "skills_code", "skills_tools", "skills_no_tool", "skills_thinking")
NOT_SAID = "(The rows do not say.)"


def list_changed_skills(aim: Aim) -> list[str]:
    """Return the skills whose rules would call the intended change a loss."""
    if aim.name == "scope":
        return list(SKILLS)
    if aim.name != "manner" or aim.system:
        return []
    return [name for name in SKILLS if name not in IN_ANY_LANGUAGE] if aim.manner.foreign else list(OF_FORM)


def outline_tests(rows: Rows, training: Training, settings: Settings, judge: JudgeOptions) -> Block:
    own, other, parts = dict[str, Any](), dict[str, Any](), []
    has_wordings = training.rewords and not rows.test
    reworded = [REWORDED] if has_wordings and rows.aim.name == "knowledge" else []
    if rows.aim.name == "knowledge" and settings.tier != "lab" and can_embed():
        parts.append(_outline_prompts(rows, "unanswered_prompts", "unanswered", (NOT_SAID,), max_cosine=0.6))
        other["unanswered"] = {"step": "unanswered", "split": "train", "check": "admits"}
    if rows.aim.name == "scope":
        parts.append(_outline_prompts(rows, "test_prompts", "outside", rows.aim.replies))
        own["outside"] = {"step": "outside", "split": "train", "check": "declines", "replies": rows.aim.replies}
    if has_wordings and rows.aim.name == "scope":
        own["inside"] = {"step": REWORDED, "check": "answers", "replies": rows.aim.replies}
    if rows.aim.has_traits:
        parts.append(Block(sources=Block(test_prompts=ask_as_the_file(rows, "test_prompts"))))
        traits = rows.aim.manner.model_dump(exclude_defaults=True)
        own["manner"] = {"step": "test_prompts", "split": "train", "check": "manner", "manner": traits}
        own["manner"]["max_tokens"] = max(96, settings.answer_tokens)  # a text that is cut short would pass for brief
    if rows.beside:
        other["validation_loss"] = {"path": rows.beside, **rows.columns.keys, "check": "loss"}
    evaluate = Block(own=Block(own | other)) if own or other else Block()
    if reworded or own:
        evaluate["domain"] = [*reworded, *own, *list_domain(rows, judge)]
    evaluate |= {"other": Entry(list(other), "shown in the report, and no part of the verdict")} if other else {}
    return merge_blocks(*parts, Block(evaluate=evaluate))


def _outline_prompts(rows: Rows, shipped: str, step: str, replies: tuple[str, ...], **params: float) -> Block:
    kept = Entry(outline_off_topic(shipped, replies) | params, "For the test alone: what your rows do not cover.")
    return Block(sources=Block({shipped: ask_as_the_file(rows, shipped)}), graph=Block({step: kept}))
