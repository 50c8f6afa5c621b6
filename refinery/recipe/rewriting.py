"""Whether the model says the answers in its own words before it learns them, and the steps that verify the result."""

from dataclasses import dataclass
from typing import Any

from refinery.checks.answer_kinds import AnswerKind
from refinery.checks.language import is_english
from refinery.errors import UserError
from refinery.lab import PROMPTS
from refinery.recipe.outline import Block, Entry
from refinery.recipe.rows import Rows
from refinery.recipe.sections import JudgeOptions, choose_encoder
from refinery.recipe.settings import Settings

NEVER: dict[AnswerKind, str] = {
    "labels": "the form of labels is the task",
    "json": "the form of JSON is the task",
    "yaml": "the form of YAML is the task",
    "xml": "the form of XML is the task",
    "calls": "a reworded call is no call",
    "mixed": "some of them have a form that is the task",
    "code": "one changed sign makes another program",
    "translations": "the wording of a translation is the task",
}
SENTENCE = "Context: {{ question }} {{ answer }}.\n\nUsing the context, answer in one full sentence: {{ question }}"
"""For short references, which small models answer with chatter under the longer default prompt."""
LAST_STEP = "grounded"
GIVES_WAY = "A rewrite that fails gives way to the row's answer."


@dataclass(frozen=True)
class Rewriting:
    is_on: bool
    is_possible: bool
    reason: str
    """A sentence for the user."""


def find_obstacle(rows: Rows) -> str | None:
    """Return why rewording these answers would do harm."""
    never = NEVER.get(rows.kind) or ("their reasoning is part of what they teach" if rows.reasons else None)
    never = f"{rows.purpose} are learnt as they are" if rows.purpose != "answers" else never
    return "their wording is the manner" if rows.aim.name == "manner" else never


def decide_rewriting(rows: Rows, judge: JudgeOptions, wanted: bool | None) -> Rewriting:
    """`wanted`: --rewrite or --no-rewrite. Raises UserError if it asks for what would do harm."""
    never = find_obstacle(rows)
    if never and wanted:
        raise UserError(f"{rows.path}: --rewrite: these answers are not reworded, since {never}; leave it out")
    if never:
        return Rewriting(False, False, f"The answers are not rewritten: {never}.")
    doubt = _find_doubt(rows, judge)
    if wanted is False or (wanted is None and doubt):
        why = "--no-rewrite says so" if wanted is False else f"{doubt} (--rewrite does it all the same)"
        return Rewriting(False, True, f"The answers are not rewritten: {why}.")
    risk = f"; note that {doubt}" if doubt else " (--no-rewrite keeps them as they are)"
    return Rewriting(True, True, f"The model says each answer in its own words, which changes it less{risk}.")


def _find_doubt(rows: Rows, judge: JudgeOptions) -> str | None:
    """Return why the rows are not rewritten by default."""
    doubts = {
        "without a rule or a judge, some rewrites that change a fact pass the check": not rows.answers.rule
        and not judge.model,
        "a rule can verify the decision, but not its reason": rows.kind == "decisions",
        "quoting the prompt is the task": rows.kind == "facts" and rows.evidence.are_extracted,
        "the prompts ask for no facts, so the short form may be the task": rows.kind == "facts"
        and not (rows.options.answers or rows.evidence.ask_for_facts or rows.evidence.are_computed),
        "the rewriting prompt and its filters are made for English": not is_english(rows.evidence.prompts)
        and not all(map(str.isascii, rows.evidence.prompts)),
    }
    return next((doubt for doubt, holds in doubts.items() if holds), None)


def outline_rewriting(
    rows: Rows, judge: JudgeOptions, rewriting: Rewriting, settings: Settings, data: str, *, has_writer: bool
) -> Block:
    """Steps that are off stand in the spec as comments. `data`: the step whose rows are rewritten."""
    if not rewriting.is_possible:
        return Block(graph=Entry(Block(), rewriting.reason))
    is_short = rows.evidence.share("short", "bare_number") > 0.5
    op, verify = _choose_verifier(rows, judge)
    ground: dict[str, Any] = {"max_new_words": 1} if is_short else {}
    if rows.kind != "numbers":  # working may take other steps to the same result
        ground["keeps"] = ["names", "numbers", "negation"]
    rewrite: dict[str, Any] = {"op": "rewrite", "from": data, "only_prose": True}
    rewrite |= {"samples": 4 if settings.tier != "cpu" else 3 if is_short else 1, "max_tokens": settings.rewrite_tokens}
    rewrite |= {"prompt": PROMPTS["rewrite"]} if settings.tier == "lab" else {"prompt": SENTENCE} if is_short else {}
    rewrite |= {"model": "writer"} if has_writer else {}
    filters = {"verified": (op, verify), LAST_STEP: ("grounding_filter", ground)}
    if not rows.answers.rule and settings.tier != "lab":
        rewrite |= {} if is_short else {"preset": "faithful"}
        check = {"cross_encoder": None, "judge": "judge"} if judge.model else outline_check(rows, judge, is_lab=False)
        filters[LAST_STEP] = "faithfulness_filter", check
        if "unchecked" not in check:  # where rules are all there is, a cosine still sees a change of subject
            del filters["verified"]
    trial = "If hardly any of 16 rewrites passes these filters, the other rows keep their answers."
    rewrite["trial"] = Entry(Block(filters.values()), trial)
    steps: dict[str, tuple[Any, str]] = {"rewritten": (Block(rewrite), "")}
    for name, (op, keys) in filters.items():
        steps[name] = (
            {"op": op, "from": list(steps)[-1], **keys},
            "no names or numbers of its own" if op == "grounding_filter" else GIVES_WAY,
        )
    graph = Block({name: Entry(step, comment, rewriting.is_on) for name, (step, comment) in steps.items()})
    if not rewriting.is_on:
        how = f"To rewrite them, uncomment these steps and give a method `data: {LAST_STEP}`."
        return Block(graph=Entry(graph, f"{rewriting.reason} {how}"))
    limits = Entry({"failed": 0.9}, "a row whose rewrite fails keeps its answer, so the run can go on")
    return Block(graph=Entry(graph, rewriting.reason), limits=limits)


def are_english(rows: Rows) -> bool:
    return is_english([*rows.evidence.prompts[:250], *rows.evidence.texts[:250]])


def outline_check(rows: Rows, judge: JudgeOptions, *, is_lab: bool) -> dict[str, Any]:
    """Return the keys of a `faithfulness_filter`. The cross-encoder does not know the lab's words. In a file of another
    language it reads nothing, so that without a judge the rules have to do."""
    keys: dict[str, Any] = {"cross_encoder": None} if is_lab else {}
    if judge.model:
        return keys | {"judge": "judge"}
    return keys if is_lab or are_english(rows) else {"unchecked": "pass"}


def _choose_verifier(rows: Rows, judge: JudgeOptions) -> tuple[str, dict[str, Any]]:
    if rows.answers.rule:
        return "check_answer", {"kind": rows.answers.rule}
    if judge.model:
        return "check_answer", {"kind": "judge", "model": "judge"}
    return "semantic_filter", {"min_cosine": 0.8, "short_references": "with_question", **choose_encoder(rows)}
