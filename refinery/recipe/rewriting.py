"""Whether the model says the answers in its own words before it learns them, and the steps that verify the result."""

from dataclasses import dataclass, replace
from typing import Any

from refinery.checks.answer_kinds import AnswerKind
from refinery.checks.faithfulness import KNOWN_PAIRS
from refinery.checks.language import is_english
from refinery.errors import UserError
from refinery.lab import PROMPTS
from refinery.ops._trial import Trial
from refinery.recipe.aims.solving import can_solve, describe_solving, outline_solving
from refinery.recipe.outline import Block, Entry, Lines
from refinery.recipe.refine.purposes import (
    CLOSER,
    SAME,
    RewritePurpose,
    choose_purpose,
    describe_purpose,
    outline_form_filters,
    outline_prompt,
    outline_terms,
    outline_wording,
)
from refinery.recipe.rows import Rows
from refinery.recipe.sections import JudgeOptions, ModelOptions, choose_encoder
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
    purpose: RewritePurpose | None = None
    """The one that the user has named."""


def find_obstacle(rows: Rows) -> str | None:
    """Return why rewording these answers would do harm."""
    never = NEVER.get(rows.kind) or ("their reasoning is part of what they teach" if rows.reasons else None)
    never = f"{rows.purpose} are learnt as they are" if rows.purpose != "answers" else never
    return "their wording is the manner" if rows.aim.name == "manner" else never


def decide_rewriting(
    rows: Rows, judge: JudgeOptions, wanted: bool | None, purpose: str | None = None, writer: ModelOptions | None = None
) -> Rewriting:
    """`wanted`: --rewrite or --no-rewrite; a `purpose` asks for rewriting too. Raises UserError if either asks for what
    would do harm."""
    never, writer = find_obstacle(rows), writer or ModelOptions()
    if purpose is not None and wanted is False:
        raise UserError(
            "--purpose says how the answers are rewritten, and --no-rewrite that they are not; leave one out"
        )
    if never and (wanted or purpose is not None):
        option = "--rewrite" if wanted else "--purpose"
        raise UserError(f"{rows.path}: {option}: these answers are not reworded, since {never}; leave it out")
    if purpose is not None:
        chosen = choose_purpose(purpose, are_english=are_english(rows))
        tested = "Rows that are tested or validated on keep theirs; to change those too, run `refinery refine` first."
        described = f"{describe_purpose(chosen)} {describe_checks(rows, chosen, judge, writer)}"
        if asks_for_solutions(rows, chosen):
            described = f"{describe_solving(rows, has_writer=bool(writer.model))}."
        return Rewriting(True, True, f"{described} {tested}", chosen)
    if never:
        return Rewriting(False, False, f"The answers are not rewritten: {never}.")
    doubt = _find_doubt(rows, judge)
    if wanted is False or (wanted is None and doubt):
        why = "--no-rewrite says so" if wanted is False else f"{doubt} (--rewrite does it all the same)"
        return Rewriting(False, True, f"The answers are not rewritten: {why}.")
    risk = f"; note that {doubt}" if doubt else " (--no-rewrite keeps them as they are)"
    if can_solve(rows):
        return Rewriting(True, True, f"{describe_solving(rows, has_writer=bool(writer.model))}{risk}.")
    does = "The model says each answer in its own words, which changes it less"
    return Rewriting(True, True, f"{'The writer rewords each answer' if writer.model else does}{risk}.")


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


def asks_for_solutions(rows: Rows, purpose: RewritePurpose | None) -> bool:
    return can_solve(rows) and purpose in (None, CLOSER)


def outline_rewriting(
    rows: Rows, judge: JudgeOptions, rewriting: Rewriting, settings: Settings, data: str, writer: ModelOptions
) -> Block:
    """Steps that are off stand in the spec as comments. `data`: the step whose rows are rewritten."""
    if not rewriting.is_possible:
        return Block(graph=Entry(Block(), rewriting.reason))
    if asks_for_solutions(rows, rewriting.purpose):
        tier, tokens, has_writer = settings.tier, settings.rewrite_tokens, bool(writer.model)
        steps = outline_solving(rows, judge, data, LAST_STEP, tier=tier, max_tokens=tokens, has_writer=has_writer)
    else:
        steps = _outline_rewording(rows, judge, rewriting, settings, data, writer)
    graph = Block({name: replace(step, enabled=rewriting.is_on) for name, step in steps.items()})
    if not rewriting.is_on:
        how = f"To rewrite them, uncomment these steps and give a method `data: {LAST_STEP}`."
        return Block(graph=Entry(graph, f"{rewriting.reason} {how}"))
    failed = Entry({"failed": 0.9}, "a row whose rewrite fails keeps its answer, so the run can go on")
    return Block(graph=Entry(graph, rewriting.reason), limits=failed)


def _outline_rewording(
    rows: Rows, judge: JudgeOptions, rewriting: Rewriting, settings: Settings, data: str, writer: ModelOptions
) -> dict[str, Entry]:
    is_short = rows.evidence.share("short", "bare_number") > 0.5
    op, verify = _choose_verifier(rows, judge)
    ground: dict[str, Any] = {"max_new_words": 1} if is_short else {}
    ground["keeps"] = ["names", "numbers", "negation"]
    rewrite: dict[str, Any] = {"op": "rewrite", "from": data, "only_prose": True}
    rewrite |= {"samples": 4 if settings.tier != "cpu" else 3 if is_short else 1, "max_tokens": settings.rewrite_tokens}
    rewrite |= {"prompt": PROMPTS["rewrite"]} if settings.tier == "lab" else {"prompt": SENTENCE} if is_short else {}
    rewrite |= {"model": "writer"} if writer.model else {}
    filters = {"verified": (op, verify), LAST_STEP: ("grounding_filter", ground)}
    purpose = rewriting.purpose or CLOSER
    check = outline_check(
        rows, judge, purpose, is_lab=settings.tier == "lab", on_trial="writer" if writer.url else None
    )
    if not purpose.lowers_loss:
        rewrite |= {"samples": 1, **outline_prompt(purpose, 2), "max_tokens": choose_rewrite_tokens(purpose, settings)}
        rewrite |= outline_form(rows, purpose)
        forms = {name: (keys.pop("op"), keys) for name, keys in outline_form_filters(purpose).items()}
        filters = {
            "worded": ("lexical_filter", outline_wording(purpose)),
            **forms,
            LAST_STEP: ("faithfulness_filter", check),
        }
    elif not rows.answers.rule and settings.tier != "lab":
        rewrite |= {} if is_short else {"preset": "faithful", "prompt": Lines(purpose.prompt)}
        filters[LAST_STEP] = "faithfulness_filter", check
        if "unchecked" not in check:  # where rules are all there is, a cosine still sees a change of subject
            del filters["verified"]
    trial = "If hardly any of 16 rewrites passes these filters, the other rows keep their answers."
    rewrite["trial"] = Entry(Block(each for each in filters.values() if each[0] in Trial.model_fields), trial)
    steps = {"rewritten": Entry(Block(rewrite))}
    for name, (op, keys) in filters.items():
        comment = "no names or numbers of its own" if op == "grounding_filter" else GIVES_WAY
        steps[name] = Entry({"op": op, "from": list(steps)[-1], **keys}, comment)
    return steps


def outline_form(rows: Rows, purpose: RewritePurpose) -> dict[str, bool]:
    """Return the key with which a `rewrite` of a calculation gets its closing line back. That is not translated."""
    keeps_form = rows.kind in ("numbers", "mixed") and "closing_line" in purpose.layout and purpose.language == SAME
    return {"keep_form": True} if keeps_form else {}


def are_english(rows: Rows) -> bool:
    return is_english([*rows.evidence.prompts[:250], *rows.evidence.texts[:250]])


def choose_rewrite_tokens(purpose: RewritePurpose, settings: Settings) -> int:
    """For a local writer. Another language may take far more tokens."""
    return (
        settings.rewrite_tokens if purpose.language == SAME else min(2 * settings.rewrite_tokens, settings.context // 2)
    )


def outline_check(
    rows: Rows, judge: JudgeOptions, purpose: RewritePurpose, *, is_lab: bool, on_trial: str | None
) -> dict[str, Any]:
    """Return the keys of a `faithfulness_filter`. `on_trial`: the name of a served writer, which may do as a judge.
    The cross-encoder does not know the lab's words. In another language it reads nothing, so that without a judge the
    rules have to do."""
    reader = outline_reader(judge, is_lab=is_lab, can_entail=_can_entail(rows, purpose), on_trial=on_trial)
    return outline_terms(purpose) | reader


def outline_reader(
    judge: JudgeOptions, *, is_lab: bool, can_entail: bool, on_trial: str | None = None
) -> dict[str, Any]:
    """Return those of its keys that say what reads a rewrite."""
    keys: dict[str, Any] = {"cross_encoder": None} if is_lab else {}
    if judge.model:
        return keys | {"judge": "judge", "judge_reads": "all"}
    keys |= {"judge": on_trial, "judge_reads": "all", "judge_trial": True} if on_trial else {}
    return keys if is_lab or can_entail else keys | {"unchecked": "pass"}


def _can_entail(rows: Rows, purpose: RewritePurpose) -> bool:
    return purpose.language == SAME and are_english(rows)


def describe_checks(rows: Rows, purpose: RewritePurpose, judge: JudgeOptions, writer: ModelOptions) -> str:
    """Say what `outline_check` sets up."""
    plain = (
        "rules, then by entailment"
        if _can_entail(rows, purpose)
        else "rules alone, since entailment reads only English"
    )
    plain += " (neither can tell whether the instruction was followed; a --judge can)" * bool(purpose.instruction)
    keeps = "a row whose rewrite fails keeps its answer"
    if judge.model:
        is_writer = (judge.model, judge.url) == (writer.model, writer.url)
        who = "the writer, which judges itself and may overlook its own mistakes" if is_writer else "the judge"
        return f"Each rewrite is checked by rules, then by {who}; {keeps}."
    if not writer.url:
        return f"Each rewrite is checked by {plain}; {keeps}."
    trial = f"The writer is tried as a judge on {len(KNOWN_PAIRS)} known pairs, and judges itself if it does far better"
    return f"{trial} than the cross-encoder. Else each rewrite is checked by {plain}; {keeps}."


def _choose_verifier(rows: Rows, judge: JudgeOptions) -> tuple[str, dict[str, Any]]:
    if rows.answers.rule:
        return "check_answer", {"kind": rows.answers.rule}
    if judge.model:
        return "check_answer", {"kind": "judge", "model": "judge"}
    return "semantic_filter", {"min_cosine": 0.8, "short_references": "with_question", **choose_encoder(rows)}
