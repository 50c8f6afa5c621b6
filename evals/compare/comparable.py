"""Decide whether two scores are comparable, and report what differs if not. Every comparison uses this check.

Scores with the same fingerprint were measured the same way. Scores from other tools (evals/foreign/store.py) have some
UNKNOWN settings. Settings that determine the prompt (task, template, shots) may be unknown if both runs used the same
prompts and targets, item by item. Settings that determine the answer or its grading may not. Unknown settings with a
small effect (precision, batch size, hardware, the tool's version) give a warning.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from refinery.records import Score

UNKNOWN = "unknown"
"""A setting that cannot be known. None is a value: no chat template, no limit."""

NO_SETTINGS = ("prompts_cut", "own_max_tokens", "chance", "parts", "imported", "primary_metric", "called", "thoughts",
               "weights", "scoring")  # fmt: skip
"""Stored with a score's settings, but not compared as such; metrics are compared separately."""

SEEN_IN_QUESTIONS = ("task", "task_config", "limit")
SEEN_IN_PROMPTS = (*SEEN_IN_QUESTIONS, "chat_template", "shots", "system_prompt")
"""Settings that show in the items' questions or prompts, and in their targets."""

SMALL = ("harness", "dtype", "device", "batch_size", "backend")
"""Settings with a small effect on scores: an unknown one gives a warning, a differing one is refused."""
SMALLEST = ("harness", "batch_size")
"""Settings that only affect rounding: they may differ, with a warning, if one score is imported."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """Reasons to refuse a comparison, and warnings. Empty if the scores were measured the same way."""

    refused: dict[str, str] = field(default_factory=dict)
    """Maps a setting to a description of the difference."""
    warnings: dict[str, str] = field(default_factory=dict)

    def without(self, accepted: Collection[str]) -> Verdict:
        """Turn refusals of the `accepted` settings into warnings."""
        kept = {key: words for key, words in self.refused.items() if key not in accepted}
        said = {key: f"{words} (accepted)" for key, words in self.refused.items() if key in accepted}
        return Verdict(kept, {**self.warnings, **said})

    @property
    def words(self) -> str:
        return ", ".join(self.refused.values())


def judge(score: Score, like: Score, same_items: bool = False, same_questions: bool = False) -> Verdict:
    """Check whether `score` is comparable with `like`. `same_items`: both are known to have used the same prompts and
    targets; `same_questions`: the same questions, possibly in different prompts. In that case a model that learned a
    chat template may be compared with one that has none; a model that lost its template may not."""
    if score.metric != like.metric:
        return Verdict({"metric": f"metric {score.metric!r} instead of {like.metric!r}"})
    alike = score.fingerprint == like.fingerprint
    foreign = bool(score.settings.get("imported") or like.settings.get("imported"))
    missing = UNKNOWN if foreign else None
    seen = SEEN_IN_PROMPTS if same_items else SEEN_IN_QUESTIONS if same_questions else ()
    refused: dict[str, str] = {}
    warnings: dict[str, str] = {}
    for key in sorted({*score.settings, *like.settings} - {*NO_SETTINGS}):
        mine, other = score.settings.get(key, missing), like.settings.get(key, missing)
        if UNKNOWN not in (mine, other):
            if mine == other or alike:
                continue
            if key == "chat_template" and same_questions and other is None:
                warnings[key] = "prompted with its own chat template, unlike a model without one"
            else:
                words = "other items" if key == "items" else f"{key} {_short(mine)} instead of {_short(other)}"
                (warnings if foreign and key in SMALLEST else refused)[key] = words
        elif key not in seen:
            sides = "both sides" if mine == other else "one side"
            (warnings if alike or key in SMALL else refused)[key] = f"{key} unknown on {sides}"
    if not (alike or foreign or refused or warnings):
        refused["fingerprint"] = "another fingerprint"
    return Verdict(refused, warnings)


def counting(own: Sequence[Score], others: Iterable[Sequence[Score]]) -> tuple[Score | None, str]:
    """Return which of a checkpoint's evaluations of a benchmark to use, and a note on the choice. All lists are oldest
    first, as in the store.

    Use the newest evaluation that any of the `others` shares, or the newest if none is shared. A later unshared one may
    be a new evaluation that has not reached the others yet, or belong to another matrix point (which has a different
    task and gets no note).
    """
    known = [{score.fingerprint for score in scores} for scores in others]
    shared = {score.fingerprint: sum(score.fingerprint in prints for prints in known) for score in own}
    chosen = next((score for score in reversed(own) if shared[score.fingerprint]), own[-1] if own else None)
    if chosen is None:
        return None, ""
    place = own.index(chosen)
    task = chosen.settings.get("task")
    if later := [score for score in own[place + 1 :] if score.settings.get("task") == task]:
        return chosen, (
            "the previous evaluation is used, as no other model has the newest settings "
            f"({judge(later[-1], chosen).words})"
        )
    wider = [score for score in own[:place] if shared[score.fingerprint] > shared[chosen.fingerprint]]
    if wider:
        words = judge(wider[-1], chosen).words
        return chosen, f"the newest evaluation is used; an older one ({words}) covers more checkpoints"
    return chosen, ""


def _short(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= 40 else f"{text[:36]}...{text[-1]}"


def alike(scores: Sequence[Score], like: Score) -> Score:
    """Return the score with the fingerprint of `like`, or else the newest."""
    return next((score for score in scores if score.fingerprint == like.fingerprint), scores[-1])


def grouped(reasons: Iterable[tuple[str, str]]) -> list[str]:
    """Format (benchmark, reason) pairs as one line per reason, listing the benchmarks that it applies to."""
    alike: dict[str, dict[str, None]] = {}
    for name, why in reasons:
        alike.setdefault(why, {})[name] = None
    return [f"{', '.join(names)}: {why}" for why, names in alike.items()]
