"""How the rows are tested and validated on, and which general skills are tested beside them."""

from typing import Any

from refinery.lab import SKILLS
from refinery.models import encoder
from refinery.spec.auto.survey import Survey
from refinery.spec.auto.training import round_up

LEAST_TOKENS = 512
BYTES_PER_TOKEN = 2
"""Fewer than most texts have, so that a limit errs on the long side."""


def choose_measures(rows: Survey, *, has_judge: bool, asks_trained_facts: bool) -> dict[str, str]:
    """Return the `check` of each domain benchmark, by the end of its name."""
    if rows.purpose == "pairs":
        return {"_preference": "preference"}
    if rows.purpose == "documents":  # a continuation need not resemble the original to be learnt
        return {"_loss": "loss"}
    if rule := rows.answers.rule:
        return {"": rule, "_loss": "loss"} if rule in ("own_kind", "call_or_words") else {"": rule}
    if has_judge:
        return {"_judged": "judge"}
    if rows.has_key_facts and asks_trained_facts:
        return {"": "key_facts", "_loss": "loss"}
    return {"_similarity": "similarity", "_loss": "loss"}


def choose_items(rows: Survey) -> dict[str, Any]:
    """Return the keys that say how rows become test items. Two labels for one text are noise, not both right."""
    keys: dict[str, Any] = {}
    if rows.has_turns:
        keys["turns"] = "all"
    if rows.repeats_prompts and rows.purpose == "answers" and rows.kind not in ("labels", "decisions"):
        keys["merge_prompts"] = True
    if not rows.answers.rule and rows.encoder != encoder.DEFAULT:
        keys["encoder"] = rows.encoder
    return keys


def choose_answer_tokens(rows: Survey) -> int:
    """Room for 95% of the references."""
    sizes = sorted(len(row.answer.encode()) for row in rows.sample)
    return max(LEAST_TOKENS, round_up(sizes[len(sizes) * 95 // 100] / BYTES_PER_TOKEN, 256))


def choose_validation(rows: Survey, rule: str | None, *, has_judge: bool) -> dict[str, Any]:
    """Return keys of `train.select`. The loss also covers the prose among mixed answers."""
    if rule and rule != "own_kind":
        return {"check": rule, "by": "check"}
    return {"by": "judge" if has_judge and rows.purpose == "answers" else "loss"}


def list_general(*, is_lab_model: bool) -> list[str]:
    return [f"lab_{skill}" for skill in SKILLS] if is_lab_model else ["skills"]
