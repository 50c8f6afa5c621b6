"""Whether the model says the answers in its own words before it learns them, and the steps that verify the result."""

from dataclasses import dataclass

from refinery.checks.faithfulness import KNOWN_PAIRS
from refinery.checks.language import is_english
from refinery.data.settings import AnswerKind
from refinery.errors import UserError
from refinery.ops._auto import are_calculations
from refinery.recipe.aims.solving import describe_solving
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.outline import Block, Entry
from refinery.recipe.refine.graph import (
    Writer,
    asks_for_solutions,
    outline_rewording,
    outline_solving,
)
from refinery.recipe.refine.purposes import (
    CLOSER,
    IN_A_SENTENCE,
    SAME,
    RewritePurpose,
    choose_purpose,
    describe_purpose,
)
from refinery.recipe.rows import Rows
from refinery.recipe.sections import JudgeOptions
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
    return "their wording is the style to learn" if rows.aim.name == "manner" else never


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
    solving = describe_solving(rows, has_writer=bool(writer.model), has_judge=bool(judge.model))
    if purpose is not None:
        chosen = choose_purpose(purpose, are_english=rows.is_english)
        tested = "Rows that are tested or validated on keep theirs; to change those too, run `refinery refine` first."
        described = f"{describe_purpose(chosen)} {describe_checks(chosen, judge, writer)}"
        if asks_for_solutions(rows, chosen):
            described = f"{solving}."
        return Rewriting(True, True, f"{described} {tested}", chosen)
    if never:
        return Rewriting(False, False, f"The answers are not rewritten: {never}.")
    doubt = _find_doubt(rows, judge)
    if wanted is False or (wanted is None and doubt):
        why = "--no-rewrite says so" if wanted is False else f"{doubt} (--rewrite does it all the same)"
        return Rewriting(False, True, f"The answers are not rewritten: {why}.")
    risk = f"; note that {doubt}" if doubt else " (--no-rewrite keeps them as they are)"
    if are_calculations(rows):
        return Rewriting(True, True, f"{solving}{risk}.")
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


def outline_rewriting(
    rows: Rows, judge: JudgeOptions, rewriting: Rewriting, settings: Settings, data: str, writer: ModelOptions
) -> Block:
    """`data`: the step whose rows are rewritten."""
    if not rewriting.is_on:
        return Block()
    purpose = rewriting.purpose or CLOSER
    solves = asks_for_solutions(rows, purpose)
    if purpose is CLOSER and rows.are_short:
        purpose = IN_A_SENTENCE
    drafting = Writer(
        name="writer" if writer.model else "self",
        tier=settings.tier,
        is_served=bool(writer.url),
        samples=_count_samples(purpose, settings),
        max_tokens=choose_rewrite_tokens(purpose, settings),
    )
    if solves:
        graph = outline_solving(judge, drafting, data)
    else:
        graph = outline_rewording(rows, purpose, judge, drafting, data, is_trained_on=True)
    failed = Entry({"failed": 0.9}, "a row whose rewrite fails keeps its answer, so the run can go on")
    return Block(graph=Entry(graph, rewriting.reason), limits=failed)


def _count_samples(purpose: RewritePurpose, settings: Settings) -> int:
    """A CPU needs its time for training."""
    if not purpose.lowers_loss:
        return 2
    if settings.tier != "cpu":
        return 4
    return 3 if purpose is IN_A_SENTENCE else 1


def choose_rewrite_tokens(purpose: RewritePurpose, settings: Settings) -> int:
    """For a local writer. Another language may take far more tokens."""
    return (
        settings.rewrite_tokens if purpose.language == SAME else min(2 * settings.rewrite_tokens, settings.context // 2)
    )


def describe_checks(purpose: RewritePurpose, judge: JudgeOptions, writer: ModelOptions) -> str:
    """Say what `outline_check` sets up."""
    keeps = "a row whose rewrite fails keeps its answer"
    if judge.model:
        is_writer = (judge.model, judge.url) == (writer.model, writer.url)
        who = "the writer, which judges itself and may overlook its own mistakes" if is_writer else "the judge"
        return f"Each rewrite is checked by rules, then by {who}; {keeps}."
    if not writer.url:
        return f"Each rewrite is checked by rules, then by entailment; {keeps}."
    trial = f"The writer is tried as a judge on {len(KNOWN_PAIRS)} known pairs, and judges itself if it passes."
    if purpose.instruction:
        return f"{trial} Else nothing is rewritten, since only a judge can tell whether the instruction was followed."
    return f"{trial} Else each rewrite is checked by rules, then by entailment; {keeps}."
