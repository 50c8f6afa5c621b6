"""The spec for a file of rows and a model: plain SFT as the control, and one recipe against forgetting."""

import math
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from refinery.checks.answer_kinds import SHORT_WORDS
from refinery.checks.words import count
from refinery.errors import UserError
from refinery.lab import PROMPTS
from refinery.models.local.cpu import limit_spinning
from refinery.models.weights import no_weights
from refinery.pipeline.progress import to_stderr
from refinery.recipe import sections
from refinery.recipe.rows import RowOptions, Rows, survey_rows
from refinery.recipe.sections import JudgeOptions
from refinery.recipe.settings import Settings, choose_settings
from refinery.recipe.spec_file import format_command, format_comment, format_entry, is_written, name_after, write_spec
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
    log: Callable[[str], None] = to_stderr,
) -> Spec:
    """Write a spec that fine-tunes `model` on a file of rows, as ROWS.yaml in the folder `to`, and return it for
    `refinery.run`. If the same call has written it before, it is loaded with any edits.

    `test`: a file of test rows; by default test.jsonl beside train.jsonl, else rows are held out. `answers`: labels,
    facts, numbers, calls, json or prose, if not to be detected. `judge` grades prose: a local model, or with
    `judge_url` a name at an OpenAI-compatible server. Raises UserError for unusable rows before anything is downloaded,
    and if another file has that name.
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
        return load_spec(target)
    surveyed = survey_rows(path, options)
    grader.check(surveyed)
    if wrong := no_weights(model) if "/" in model or Path(model).exists() else None:
        raise UserError(f"--model: {wrong}")
    for line in sections.describe_rows(surveyed, grader):
        log(line)
    log(f"choosing settings for {model} on this machine")
    write_spec(target, command, spec_lines(name, model, surveyed, choose_settings(model, surveyed), grader))
    log(f"wrote {target}")
    return load_spec(target)


def spec_lines(name: str, model: str, rows: Rows, settings: Settings, judge: JudgeOptions) -> list[str]:
    parts = [
        [*format_entry("name", name), *sections.model_lines(model, settings, judge)],
        [*sections.source_lines(rows), *sections.general_source_lines(settings)],
        ["graph:", *sections.own_answers_lines(settings), *_refine_lines(rows, settings)],
        _train_lines(rows, settings, judge),
        sections.evaluate_lines(rows, settings, judge),
    ]
    return [line for part in parts for line in ("", *part)]


def _has_short_answers(rows: Rows) -> bool:
    return sum(count(row.answer) <= SHORT_WORDS for row in rows.sample) > len(rows.sample) / 2


def _rewrite_prompt(rows: Rows, settings: Settings) -> dict[str, str]:
    return (
        {"prompt": PROMPTS["rewrite"]} if settings.is_lab else {"prompt": SENTENCE} if _has_short_answers(rows) else {}
    )


def _refine_lines(rows: Rows, settings: Settings) -> list[str]:
    if rows.kind in FORMS:
        return format_comment(f"The rows are not rewritten: the form of {rows.kind} is the task.", 2)
    if rows.reasons:
        return format_comment("The rows are not rewritten: their reasoning is part of what they teach.", 2)
    short = _has_short_answers(rows)
    samples = 4 if not settings.is_slow else 3 if short else 1
    rewrite: dict[str, Any] = {"op": "rewrite", "from": "source", "samples": samples}
    rewrite |= {"max_tokens": settings.answer_tokens, **_rewrite_prompt(rows, settings)}
    verify: dict[str, Any] = {"op": "check_answer", "from": "rewritten", "kind": rows.answers.rule}
    if rows.answers.rule is None:
        verify = {"op": "semantic_filter", "from": "rewritten", "min_cosine": 0.8, "short_references": "with_question"}
    ground = {"op": "grounding_filter", "from": "verified", **({"max_new_words": 1} if short else {})}
    return [
        *format_entry("rewritten", rewrite, "The model says each answer in its own words, which changes it less.", 2),
        *format_entry("verified", verify, "A rewrite that fails either filter gives way to the row's own answer.", 2),
        *format_entry("grounded", ground, "no names or numbers of its own", 2),
    ]


def _train_lines(rows: Rows, settings: Settings, judge: JudgeOptions) -> list[str]:
    refined = rows.kind not in FORMS and not rows.reasons
    data = {"data": "grounded"} if refined else {}
    steps = math.ceil(rows.count_in("train") * settings.epochs / settings.batch_size)
    lines = ["train:", "  data: source", "  seeds: [0] # [0, 1, 2] also shows how much depends on chance"]
    lines += sections.defaults_lines(settings)
    lines += format_entry("epochs", float(settings.epochs), f"{steps:,} steps over {rows.count_in('train'):,} rows", 4)
    if not rows.recall_only:
        lines += format_entry("tune", {"stop_after": [1, 0.5]}, "stop half-way if validation is better there", 2)
    anchor = {"method": "lwf", **data, "prompts": "own_answers", "answers": "stored"}
    lines += ["  methods:", *format_entry("sft", {"method": "sft"}, "the control: plain fine-tuning", 4)]
    reason = "The recipe: SFT, plus the KL divergence from the base model along its own answers to general prompts."
    reason += " kl_rows: such prompts per step; mu: the weight of their divergence. More of either keeps more."
    lines += format_entry("anchored", anchor | {"kl_rows": settings.batch_size // 4, "mu": 1}, reason, 4)
    rollout = {"max_completion_length": settings.answer_tokens}
    others = {
        "replay": {"method": "sft_replay", **data, "replay": "own_answers", "ratio": 0.15},
        **({"sft_refined": {"method": "sft", **data}} if refined else {}),
        "raft": {"method": "raft", **data, **rollout},
        "sdft": {"method": "sdft", "skip_tokens": 0, **rollout},
    }
    lines += [f"    # {format_entry(name, method)[0]}" for name, method in others.items()]
    reason = "The weights for runs/NAME/model: the first of these whose validation score is as good as any."
    return lines + format_entry("select", {**sections.select_by(rows, judge), "among": ["anchored", "sft"]}, reason, 2)
