"""What to tell the user about their rows before anything is paid for: how they are read, and what is left out."""

import re
import textwrap
from collections.abc import Iterator

from evals.skills import title_of
from refinery.checks.answer_kinds import find_spellings
from refinery.checks.labels import read_label
from refinery.data import columns
from refinery.recipe.aims.testing import list_changed_skills
from refinery.recipe.aims.training import can_embed
from refinery.recipe.cleaning import decide_cleaning, describe_faults
from refinery.recipe.rows import UNWANTED, Rows
from refinery.recipe.sections import JudgeOptions, describe_check
from refinery.recipe.settings import Settings
from refinery.records import OWN_PREFIX
from refinery.templates import same
from refinery.versions import install_command

SHOWN = 12
"""Columns listed by name."""
_TESTS = re.compile(
    r"(?:unit|public|private|hidden|example|challenge)?test(?:s|list|cases?|code)?|assert(?:s|ions)|inputoutput"
)
AIMS = {
    "knowledge": "every row is learnt, and its facts are asked for",
    "manner": "every row is learnt, and the test counts new prompts on which it shows",
    "scope": "every row is learnt, and other topics are declined",
    "task": "it is tested on rows that are not learnt",
}
PARTS = {
    "later_turns_left_out": "turns after the last answer",
    "earlier_turns_left_out": "the earlier turns, which the prompt's template replaces",
    "thoughts_left_out": "the reasoning, which --answer does not name",
    "system_left_out": "their own system prompt, which --system replaces",
    "other_answers_left_out": "a reply's further choices",
    "marked_text_left_out": "text that is marked as not to be trained on",
    "keys_left_out": "keys",
}
"""What a source's remark on a row says is left out of it."""


def describe_example(rows: Rows) -> str:
    """A row as it was read shows a wrong column at once."""
    row = rows.scan.sample[0]
    texts = [row.prompt[-1]["content"], row.answer]
    prompt, answer = (" ".join(text.split())[:200] + " …" * (len(text) > 200) for text in texts)
    return f"{rows.count:,} rows, such as: {prompt} → {answer}"


def describe_rows(rows: Rows, judge: JudgeOptions) -> list[str]:
    lines = [describe_example(rows), *_describe_aim(rows), describe_check(rows, judge), *rows.notes]
    return [*lines, *_describe_task(rows), *_describe_labels(rows), *_describe_test(rows), *_describe_left_out(rows)]


def describe_file(rows: Rows) -> list[str]:
    """What `init` would say, for `refinery diagnose FILE`."""
    closing = "No copies, conflicts, cut-off answers, template slots, special tokens or leaks were found."
    if rows.purpose != "answers":
        closing = f"Faults are looked for in rows with one answer, not in {rows.purpose}."
    elif rows.faults:
        closing = "`refinery run ROWS --model MODEL --clean` trains with the fixes."
    return [*describe_rows(rows, JudgeOptions()), *describe_faults(rows, decide_cleaning(rows, None)), closing]


def _describe_aim(rows: Rows) -> Iterator[str]:
    aim, effect = rows.aim, AIMS[rows.aim.name]
    if rows.learns_all and not aim.learns_all:
        effect = "every row is learnt"
    elif aim.name == "manner" and not aim.has_traits:
        effect = f"no rule can see this one, so {AIMS['task']}"
    others = "" if rows.options.aim else f" (or --aim {', '.join(name for name in AIMS if name != aim.name)})"
    if aim.reason:
        yield f"The aim is {'a ' * (aim.name != 'knowledge')}{aim.name}, since {aim.reason}: {effect}{others}."
    if aim.has_facts and not can_embed():
        yield f"The questions are not reworded, since an encoder must check that: {install_command('embed')}"
    if aim.name == "scope":
        yield f"General skills are neither held nor tested: such requests are to get {aim.replies[0][:80]!r}."
    elif changed := list_changed_skills(aim):
        yield f"The style is meant to change these skills, which are not tested: {', '.join(map(title_of, changed))}."


def _describe_task(rows: Rows) -> Iterator[str]:
    if rows.has_turns:
        yield f"All {rows.scan.answers:,} answers of the dialogues are learnt and tested, not only the last ones."
    if rows.reasons:
        yield "The reasoning is learnt too, in its marks before each answer; only what follows it is checked."
    if rows.leaves_reasoning_out:
        yield (
            "The prompts ask for reasoning that the answers lack, so plain SFT teaches the model to skip it. The test "
            "leaves room for it; the operation `demonstrate` writes it for each row."
        )
    if tests := _find_tests(rows):
        yield f"The rows' tests ({tests}) are not run: no check here tells whether a program works."
    has_system = any(row.prompt[0]["role"] == "system" for row in rows.sample)
    if rows.purpose != "answers" or rows.options.instruction or has_system or rows.evidence.state_the_task:
        return
    cure = "--instruction TEXT puts the task before each"
    is_request = rows.columns.lists_choices or rows.kind == "code" or rows.answers.rule == "choice"
    if is_request or (rows.evidence.are_questions and rows.columns.hint is None):
        return
    if rows.kind == "labels":
        yield f"The prompts are bare texts, so the model will learn to label any short message; {cure}."
    elif rows.columns.is_bare:
        yield f"The prompts are bare texts, so the model will learn to treat any text this way; {cure}."


def _find_tests(rows: Rows) -> str | None:
    """Return where rows of code have their tests."""
    if rows.kind != "code":
        return None
    if named := [name for name in rows.columns.names if _TESTS.fullmatch(same(name))]:
        return ", ".join(named[:SHOWN])
    asserts = rows.evidence.share_of(re.search(r"(?m)^\s*(?:assert\b|>>> )", each) for each in rows.evidence.prompts)
    return "in the prompts" if asserts > 0.5 else None


def _describe_labels(rows: Rows) -> Iterator[str]:
    if rows.answers.rule == "label" and (spellings := find_spellings(rows.evidence.texts)):
        shown = "; ".join(" and ".join(map(repr, each[:3])) for each in spellings[:3])
        yield f"{len(spellings):,} labels have several spellings, each counted as one class: {shown}."
    ((label, times),) = rows.evidence.classes.most_common(1)
    commonest = next(text for text in rows.evidence.texts if label in (read_label(text), text))
    share = times / rows.evidence.total
    if rows.answers.rule == "call_or_words":
        yield f"Never calling a function would score {1 - rows.evidence.tool_calls:.0%}."
    elif rows.answers.rule and share >= max(0.2, 1.2 / len(rows.evidence.classes)):
        yield f"Always giving the commonest answer, {commonest[:40]!r}, would score {share:.0%}."


def _describe_test(rows: Rows) -> Iterator[str]:
    if rows.validation:
        yield f"The {rows.count_in('validation'):,} validation rows are those of {rows.validation}."
    if rows.beside:
        yield f"The loss on the validation rows of {rows.beside} is shown in the report."
    if rows.learns_all and rows.test:
        yield f"All rows are trained on, and the test is {rows.test}."
    elif rows.are_few and rows.aim.learns_all:
        yield f"{rows.count} rows are few: they can teach only themselves, and the test will have a wide interval."
    elif rows.are_few and rows.learns_all:
        yield (
            f"{rows.count} rows are too few to hold some out, so all are trained on and asked again. That shows "
            "whether the model knows them, not how it answers new prompts; --test FILE gives some."
        )
    elif rows.are_few and not rows.test:
        yield f"The test has {rows.count_in('test')} of these few rows, and can show little; --test FILE gives more."
    if rows.test_in_train and not any(fault.kind == "leaks" for fault in rows.faults):
        yield f"{rows.test_in_train:,} prompts of {rows.test} are trained on too; remove them for a fair test."


def _describe_left_out(rows: Rows) -> Iterator[str]:
    used = columns.used(rows.source, rows.columns.names)
    rejected = {name for name in rows.columns.names if same(name) in map(same, columns.REJECTED)}
    used = used | rejected if rows.purpose == "pairs" else used - rejected
    bookkeeping = {name for name in rows.columns.names if same(name) == "split" or name.startswith(OWN_PREFIX)}
    if left := [name for name in rows.columns.names if name not in used and name not in bookkeeping]:
        names = textwrap.shorten(", ".join(left[:SHOWN]), 300) + f" and {len(left) - SHOWN} more" * (len(left) > SHOWN)
        yield f"Left out: the columns {names}; a template in --prompt or --answer can use them."
    for remark, count in rows.scan.remarks.items():
        label, _, keys = remark.partition(" ")
        if label in PARTS:
            yield f"Left out of {count:,} rows: {PARTS[label]} {keys}".rstrip() + "."
    if unwanted := rows.scan.bad[UNWANTED]:
        yield f"Left out: {unwanted:,} rows that are marked as bad answers, which no method here learns from."
    yield from (f"Left out: {cause}." for cause in rows.scan.unread)
    if unreadable := rows.scan.bad.total() - unwanted - len(rows.scan.unread):
        yield f"Left out: {unreadable:,} rows that cannot be read (the first: {rows.scan.first_bad})."


def describe_long_rows(settings: Settings) -> list[str]:
    """Their number is known only with the model's tokenizer."""
    if not settings.too_long:
        return []
    cure = "shorten them, or raise train.defaults.max_length with --set if the model allows"
    return [f"Left out: about {settings.too_long:,} rows that are longer than {settings.context:,} tokens; {cure}."]
