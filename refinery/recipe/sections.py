"""The parts of YAML that the generated specs share, each choice with its reason."""

import textwrap
from dataclasses import dataclass
from typing import Any

from refinery.errors import UserError
from refinery.lab import SKILLS
from refinery.recipe.rows import Rows
from refinery.recipe.settings import Settings
from refinery.recipe.spec_file import format_comment, format_entry

CHECKS = {
    "exact": "an answer is right if it is exactly the label",
    "choice": "an answer is right if it names the same letter",
    "contains": "an answer is right if it contains the reference",
    "number": "an answer is right if its last number is the reference's",
    "boxed": "an answer is right if its last box holds the reference's",
    "tool_call": "an answer is right if it makes the same calls with the same arguments",
    "json": "an answer is right if it is the same JSON, in any order of keys",
}
MAX_TEST_ROWS = 500


@dataclass(frozen=True)
class JudgeOptions:
    """The model that grades prose: local weights, or with `url` a name at an OpenAI-compatible server."""

    model: str | None = None
    url: str | None = None

    def check(self, rows: Rows | None) -> None:
        if self.url and not self.model:
            raise UserError("--judge-url needs --judge, the model's name at that server")
        if self.url and ("@" in self.url or "?" in self.url):
            raise UserError("--judge-url is written into the spec, so it takes no credentials; set OPENAI_API_KEY")
        if self.model and (rows is None or rows.kind != "prose"):
            raise UserError("--judge grades prose, and these answers have a rule; leave it out, or add --answers prose")


def describe_check(rows: Rows, judge: JudgeOptions) -> str:
    """Say what the answers were taken for, and how they are checked."""
    how = CHECKS.get(rows.answers.rule or "") or (
        "a judge grades them"
        if judge.model
        else "no rule can mark them right, so held-out loss and similarity to the reference are measured (--judge "
        "names a model that grades them)"
    )
    return f"The answers are treated as {rows.kind}, since {rows.answers.reason}: {how}."


def describe_rows(rows: Rows, judge: JudgeOptions) -> list[str]:
    """Return what to tell the user before the model is fetched. A row as it was read shows a wrong column at once."""
    row = rows.sample[0]
    prompt, answer = (textwrap.shorten(text, 200, placeholder=" …") for text in (row.prompt[-1]["content"], row.answer))
    lines = [f"{rows.count:,} rows, such as: {prompt} → {answer}", describe_check(rows, judge), *rows.notes]
    if rows.recall_only:
        lines.append(
            "Each row has a fact of its own, so all are trained on and the test asks them again; --test FILE gives "
            "other wordings, and --answers labels holds rows out."
        )
    return lines


def format_size(parameters: int) -> str:
    return f"{parameters / 1e9:.1f}B" if parameters >= 1e9 else f"{parameters / 1e6:.0f}M"


def model_lines(model: str, settings: Settings, judge: JudgeOptions, **others: dict[str, Any]) -> list[str]:
    lines = format_entry("model", model)
    if settings.chat_template_kwargs:
        reason = "no reasoning in the rows, so none in training and tests"
        lines += format_entry("chat_template_kwargs", settings.chat_template_kwargs, reason)
    batch = {"batch_size": settings.generation_batch_size}
    lines += ["models:", *format_entry("self", batch, f"prompts at a time, to fit {settings.machine}", 2)]
    for name, entry in others.items():
        lines += format_entry(name, entry | batch, indent=2)
    if judge.url:
        entry = {"backend": "openai", "model": judge.model, "base_url": judge.url}
        lines.append(format_entry("judge", entry, indent=2)[0].removesuffix("}") + ', api_key: "${OPENAI_API_KEY:-}"}')
    elif judge.model:
        lines += format_entry("judge", {"model": judge.model}, indent=2)
    return lines


def source_lines(rows: Rows) -> list[str]:
    lines = ["source:", *format_entry("path", rows.path, f"{rows.count:,} rows", 2)]
    for key, template in rows.templates.items():
        lines += format_entry(key, template, indent=2)
    if rows.bad:
        reasons = ", ".join(f"{reason} {count:,}" for reason, count in rows.bad.most_common())
        lines += format_entry("on_bad_row", "drop", f"{rows.bad.total():,} rows are left out ({reasons})", 2)
    reason = f"{rows.count_in('validation')} rows choose settings"
    reason += f"; the test is {rows.test}" if rows.test else f", {rows.count_in('test')} others are the test"
    if rows.recall_only:
        reason = "each row has a fact of its own, so a held-out one could be neither learnt nor answered"
    return lines + format_entry("split", rows.split, reason, 2)


def general_source(settings: Settings) -> dict[str, Any]:
    return {"shipped": "lab_prompts" if settings.is_lab else "general_prompts", "limit": settings.general_prompts}


def general_source_lines(settings: Settings) -> list[str]:
    reason = "prompts of all kinds, without answers" + ("; all 400 on a GPU" if settings.is_slow else "")
    return ["sources:", *format_entry("general", general_source(settings), reason, 2)]


def keep_reasoning(settings: Settings) -> dict[str, str]:
    """Answers without their reasoning would teach the model to skip it."""
    return {"thinking": "keep"} if settings.reasons else {}


def own_answers_lines(settings: Settings, prompts: str = "general") -> list[str]:
    step = {"op": "generate", "from": prompts, "max_tokens": settings.general_tokens, "cut_off": "keep"}
    reason = (
        "The base model answers the general prompts. An answer that reaches the limit is kept, without an end token."
    )
    return format_entry("own_answers", step | keep_reasoning(settings) | {"on_error": "drop"}, reason, 2)


def defaults_lines(settings: Settings) -> list[str]:
    """The settings that all methods share, without the number of steps."""
    savers = settings.memory_savers
    how = "LoRA on" if "lora" in savers else "full fine-tuning of"
    reason = f"for {how} {format_size(settings.parameters)} parameters"
    lines = ["  defaults:", *format_entry("learning_rate", settings.learning_rate, reason, 4)]
    fits = f"training takes about {settings.memory / 2**30:.1f} of {settings.machine}"
    lines += format_entry("batch_size", settings.batch_size, fits, 4)
    lines += format_entry("max_length", settings.max_length, "longer rows would be left out, and counted", 4)
    for key, value in savers.items():
        lines += format_entry(key, value, "all weights would not fit", 4)
    return lines


def select_by(rows: Rows | None, judge: JudgeOptions) -> dict[str, Any]:
    """The keys of `train.select` that say how validation rows are scored."""
    if rows is None:
        return {}
    return {"check": rows.answers.rule} if rows.answers.rule else {"by": "judge" if judge.model else "loss"}


def evaluate_lines(rows: Rows | None, settings: Settings, judge: JudgeOptions) -> list[str]:
    lines = ["evaluate:", *(_domain_lines(rows, settings, judge) if rows else [])]
    if settings.is_lab:
        lines += format_entry("general", [f"lab_{skill}" for skill in SKILLS], "all that the lab's model can do", 2)
    else:
        reason = "78 shipped requests to write, checked by rules: forgetting shows here first"
        lines += format_entry("general", ["free_writing"], reason, 2)
        lines.append("  # general: [free_writing, ifeval, arc_easy, gsm8k] # a wider test, with data from the hub")
    lines += format_entry("judge", "judge", indent=2) if judge.model else []
    lines += format_entry("batch_size", settings.generation_batch_size, indent=2)
    return lines + format_entry("movement", 0, "32 also measures the KL divergence from the base model", 2)


def _domain_lines(rows: Rows, settings: Settings, judge: JudgeOptions) -> list[str]:
    rule, lines = rows.answers.rule, format_comment(describe_check(rows, judge), 2)
    measures = {"": rule} if rule else {"_judged": "judge"} if judge.model else {"_similarity": "similarity"}
    measures |= {} if rule or judge.model else {"_loss": "loss"}
    if rows.test or rows.recall_only:
        stem = "test" if rows.test else "recall"
        if rows.recall_only:
            lines += format_comment("This asks training rows again. For other wordings, give a file with --test.", 2)
        if rows.test_in_train:
            lines += format_comment(f"{rows.test_in_train:,} of its prompts are among the training rows too.", 2)
        lines.append("  own:")
        for suffix, check in measures.items():
            entry = {"path": rows.test or rows.path, **rows.templates, "check": check}
            lines += format_entry(stem + suffix, entry | ({} if rows.test else {"limit": MAX_TEST_ROWS}), indent=4)
    else:
        stem = "heldout"
        lines += format_entry("check", rule, indent=2) if rule else []
    lines += format_entry("domain", [stem + suffix for suffix in measures], indent=2)
    tokens = max(settings.answer_tokens, 96 if settings.is_lab else 0)
    return lines + format_entry("max_tokens", tokens, "room for 95% of the references, and a quarter more", 2)
