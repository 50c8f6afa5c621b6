"""The steps that rewrite answers and check the rewrites, for `refine` and `run ROWS` alike. They hold only the keys
that the purpose and the writer call for: the operations' defaults do the rest."""

from dataclasses import dataclass
from typing import Any, Literal

from refinery.lab import PROMPTS
from refinery.ops._auto import are_calculations
from refinery.recipe.outline import Block, Entry
from refinery.recipe.refine.purposes import (
    CLOSER,
    IN_A_SENTENCE,
    SAME,
    RewritePurpose,
    outline_form_filters,
    outline_prompt,
    outline_terms,
)
from refinery.recipe.rows import Rows
from refinery.recipe.sections import JudgeOptions
from refinery.records import SOURCE

FIRST_STEP, LAST_STEP = "rewritten", "faithful"
TURNS_STEP = "turns"
RowTexts = Literal["last", "answers", "all"]
"""Those of a row that are rewritten."""
SOLVE = "{{ question }}\n\nSolve this step by step, in its language, and write out every calculation."
SOLUTIONS = {"gpu": 4, "server": 2}
"""Samples in each stage of solving. A CPU writes one."""

Steps = dict[str, tuple[dict[str, Any], str]]
"""By name: the keys without `from`, and a comment."""


@dataclass(frozen=True, kw_only=True)
class Writer:
    name: str = "self"
    """Under `models`."""
    tier: str
    """As in `Settings`, or server."""
    is_served: bool
    samples: int
    max_tokens: int
    is_large: bool = False
    """A local one with the time for a copy edit beside its paraphrases."""
    is_strict: bool = False
    """Its rewrites are good enough to be saved by restoring a sentence."""


def asks_for_solutions(rows: Rows, purpose: RewritePurpose | None) -> bool:
    return are_calculations(rows) and purpose in (None, CLOSER)


def outline_solving(judge: JudgeOptions, writer: Writer, data: str) -> Block:
    """The model's own right solution, else one that it wrote with the reference in view, else the reference. Another
    model sees the reference only if a judge reads its solutions. `data`: the step with the rows."""
    first: dict[str, Any] = {"op": "self_first"}
    if writer.name != "self":
        first = {"op": "rewrite", "model": writer.name, "preset": "worked"}
        if not judge.model:
            first["prompt"] = SOLVE
    elif writer.tier == "lab":
        first |= {"preset": "worked", "guided_prompt": PROMPTS["rewrite"]}
    first |= {"samples": SOLUTIONS.get(writer.tier, 1), "max_tokens": writer.max_tokens}
    check = {"op": "faithfulness_filter"}
    if judge.model:
        check["judge"] = "judge"
    if judge.model and writer.name == "self":
        first["guided_judge"] = "judge"
    reading = "Rules cannot see a step that is wrongly reasoned; a `judge` here reads for that."
    return _chain({FIRST_STEP: (first, ""), LAST_STEP: (check, reading)}, data)


def outline_rewording(
    rows: Rows, purpose: RewritePurpose, judge: JudgeOptions, writer: Writer, data: str, *, is_trained_on: bool
) -> Block:
    """`data`: the step with the rows. `is_trained_on`: for `run`, which has an encoder at hand, and whose spec for a
    FAQ has a step `reworded` of its own."""
    steps: Steps = {FIRST_STEP: (_outline_drafts(purpose, writer), "")}
    if purpose is IN_A_SENTENCE and rows.answers.rule:
        steps["verified"] = {"op": "check_answer"}, "the sentence gives the row's answer"
        steps[LAST_STEP] = {"op": "grounding_filter", "max_new_words": 1}, "and adds nothing to it"
        return _chain(steps, data)
    wording_step = "worded" if is_trained_on else "reworded"
    if purpose.must_differ:
        steps[wording_step] = {"op": "lexical_filter"}, "copies teach no new style"
    else:
        steps[wording_step] = {"op": "lexical_filter", "mere_copies": False}, "a light edit will do"
    if writer.tier != "lab":
        steps |= {name: (keys, "") for name, keys in outline_form_filters(purpose).items()}
    check = outline_check(judge, purpose, writer)
    has_rules_alone = not judge.model and writer.tier == "lab"
    if purpose.lowers_loss and rows.kind in ("decisions", "prose") and rows.answers.rule:
        steps["verified"] = {"op": "check_answer"}, "the rewrite gives the row's answer"
    elif purpose.lowers_loss and has_rules_alone and is_trained_on:
        steps["verified"] = {"op": "semantic_filter"}, "a cosine sees a change of subject, which rules do not"
    if writer.is_strict:
        restoring = "If no rewrite passes, a doubtful sentence gives way to the reference's."
        steps["restored"] = {"op": "restore_sentences", **check}, restoring
    if are_calculations(rows) and not (purpose.instruction or purpose.language != SAME):
        check["worked"] = None  # it is the same working in other words, and no new solution
    faithful = "Nothing is contradicted, and no fact added or dropped unless `allow` says so."
    steps[LAST_STEP] = {"op": "faithfulness_filter", **check}, faithful
    return _chain(steps, data)


def outline_splitting(texts: RowTexts) -> Block:
    """The step before the first, whose name is TURNS_STEP."""
    step = {"op": "split_turns", "from": SOURCE}
    if texts == "all":
        return Block({TURNS_STEP: Entry(step | {"texts": texts}, "a row for each text, questions too")})
    return Block({TURNS_STEP: Entry(step, "a row for each answer of a dialogue")})


def outline_joining(last_step: str) -> Block:
    return Block(joined=Entry({"op": "join_turns", "from": last_step}, "each text goes back to its turn"))


def _chain(steps: Steps, data: str) -> Block:
    graph = Block()
    for name, (keys, comment) in steps.items():
        step = {"op": keys["op"], "from": data, **keys}
        has_entries = any(isinstance(value, Entry) for value in keys.values())
        graph[name] = Entry(Block(step) if has_entries else step, comment)
        data = name
    return graph


def _outline_drafts(purpose: RewritePurpose, writer: Writer) -> dict[str, Any]:
    keys: dict[str, Any] = {"op": "rewrite"}
    if writer.name != "self":
        keys["model"] = writer.name
    keys |= outline_prompt(purpose, writer.samples)
    if writer.is_large:
        keys["copy_edit"] = Entry(True, "a further text, which keeps the answer's own terms")
    if writer.tier == "lab" and purpose is not CLOSER:  # it knows no other prompt; closer takes it by itself
        keys["prompt"] = PROMPTS["rewrite"]
    return keys | {"max_tokens": writer.max_tokens}


def outline_check(judge: JudgeOptions, purpose: RewritePurpose, writer: Writer) -> dict[str, Any]:
    """Return the keys of a `faithfulness_filter`. A served writer may do as a judge."""
    on_trial = writer.name if writer.is_served else None
    return outline_terms(purpose) | outline_reader(judge, is_lab=writer.tier == "lab", on_trial=on_trial)


def outline_reader(judge: JudgeOptions, *, is_lab: bool, on_trial: str | None = None) -> dict[str, Any]:
    """Return the keys that say what reads a rewrite. No cross-encoder knows the lab's words. `on_trial`: a model to
    try as a judge."""
    keys: dict[str, Any] = {"cross_encoder": None} if is_lab else {}
    if judge.model:
        return keys | {"judge": "judge"}
    if on_trial:
        keys["judge"] = on_trial
    if on_trial not in (None, "self"):  # that one is tried by default
        keys["judge_trial"] = True
    return keys
