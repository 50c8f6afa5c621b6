"""The spec for a file of rows and a model: plain SFT as the control, and one recipe against forgetting."""

from collections.abc import Callable, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any

from refinery.checks.answer_kinds import SHORT_WORDS
from refinery.checks.words import count
from refinery.errors import UserError
from refinery.lab import PROMPTS
from refinery.models.local.cpu import limit_spinning
from refinery.models.weights import no_weights
from refinery.pipeline.progress import to_stderr
from refinery.recipe import cure, sections
from refinery.recipe.fit import fit_outline
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.rows import RowOptions, Rows, survey_rows
from refinery.recipe.sections import JudgeOptions
from refinery.recipe.settings import Settings
from refinery.recipe.spec_file import format_command, is_written, name_after, write_spec
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec

FORMS = ("labels", "calls", "json")
"""The kinds of answers whose form is the task."""

SENTENCE = "Context: {{ question }} {{ answer }}.\n\nUsing the context, answer in one full sentence: {{ question }}"
"""For short references, which small models answer with chatter under the longer default prompt."""


def init(
    rows: Path | str,
    model: str,
    *,
    to: Path | str = ".",
    test: Path | str | None = None,
    answers: str | None = None,
    prompt_column: str | None = None,
    answer_column: str | None = None,
    judge: str | None = None,
    judge_url: str | None = None,
    overrides: Sequence[str] = (),
    log: Callable[[str], None] = to_stderr,
) -> Spec:
    """Write a spec that fine-tunes `model` on a file of rows, as ROWS.yaml in the folder `to`, and return it for
    `refinery.run`. If the same call has written it before, it is loaded with any edits.

    `test`: a file of test rows; by default test.jsonl beside train.jsonl, else rows are held out. `answers`: labels,
    facts, numbers, calls, json or prose, if not to be detected. `judge` grades prose: a local model, or with
    `judge_url` a name at an OpenAI-compatible server. `overrides`: as `--set`; settings are chosen with them. Raises
    UserError for unusable rows before anything is downloaded, and if another file has that name.
    """
    limit_spinning()
    path, name = str(Path(rows)), name_after(str(rows))
    options, grader = (
        RowOptions(str(test) if test else None, answers, prompt_column, answer_column),
        JudgeOptions(judge, judge_url),
    )
    command = format_command("init", path, model=model, **asdict(options), judge=judge, judge_url=judge_url)
    target = Path(to, f"{name}.yaml")
    if target.resolve() == Path(path).resolve():  # the rows are a YAML list
        target = target.with_name(f"{name}_spec.yaml")
    if is_written(target, command, "move it away"):
        log(f"{target} is there already, and is used as it is; delete it to have the rows looked at again")
        return load_spec(target, overrides)
    surveyed = survey_rows(path, options)
    grader.check(surveyed)
    if wrong := no_weights(model) if "/" in model or Path(model).exists() else None:
        raise UserError(f"--model: {wrong}")
    for line in sections.describe_rows(surveyed, grader):
        log(line)
    log(f"choosing settings for {model} on this machine")
    outline, _ = fit_outline(partial(outline_spec, name, model, surveyed, grader), model, surveyed, overrides, target)
    write_spec(target, command, outline)
    log(f"wrote {target}")
    return load_spec(target, overrides)


def outline_spec(name: str, model: str, rows: Rows, judge: JudgeOptions, settings: Settings) -> Block:
    steps = _outline_rewriting(rows, settings)
    train = Block(data="source", seeds=Entry([0], "[0, 1, 2] also shows how much depends on chance"))
    if not rows.recall_only:
        train["tune"] = Entry({"stop_after": [1, 0.5]}, "stop half-way if validation is better there")
    epochs = Entry(float(settings.epochs), f"{settings.steps:,} steps over {rows.count_in('train'):,} rows")
    return merge_blocks(
        Block(name=name, graph=steps, train=train),
        sections.outline_models(model, settings, judge),
        sections.outline_source(rows),
        sections.outline_defaults(settings),
        Block(train=Block(defaults=Block(epochs=epochs))),
        sections.outline_evaluation(rows, settings, judge),
        cure.outline_finetuning(settings, "grounded" if steps.value else "source"),
        sections.outline_validation(rows, judge),
    )


def _outline_rewriting(rows: Rows, settings: Settings) -> Entry:
    if rows.kind in FORMS:
        return Entry(Block(), f"The rows are not rewritten: the form of {rows.kind} is the task.")
    if rows.reasons:
        return Entry(Block(), "The rows are not rewritten: their reasoning is part of what they teach.")
    short = sum(count(row.answer) <= SHORT_WORDS for row in rows.sample) > len(rows.sample) / 2
    samples = 4 if settings.tier != "cpu" else 3 if short else 1
    rewrite: dict[str, Any] = {"op": "rewrite", "from": "source", "samples": samples}
    rewrite["max_tokens"] = settings.answer_tokens
    rewrite |= {"prompt": PROMPTS["rewrite"]} if settings.tier == "lab" else {"prompt": SENTENCE} if short else {}
    verify: dict[str, Any] = {"op": "check_answer", "from": "rewritten", "kind": rows.answers.rule}
    if rows.answers.rule is None:
        verify = {"op": "semantic_filter", "from": "rewritten", "min_cosine": 0.8, "short_references": "with_question"}
    ground = {"op": "grounding_filter", "from": "verified", **({"max_new_words": 1} if short else {})}
    steps = Block(
        rewritten=Entry(rewrite, "The model says each answer in its own words, which changes it less."),
        verified=Entry(verify, "A rewrite that fails either filter gives way to the row's own answer."),
        grounded=Entry(ground, "no names or numbers of its own"),
    )
    return Entry(steps)
