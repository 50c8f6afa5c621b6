"""Make a demonstration of each answer: sample the model's own answers until one is right.

Use it if only final answers are known, or the references are in another style. An answer that the model generated and
that passed a check is a demonstration in the model's own words. On-policy self-distillation shows such answers to its
teacher (SDFT, arXiv:2601.19897, section 4), and plain SFT can train on them too. With `show_answer` the model
sees the reference while it answers, which makes hard rows answerable but reveals less about the model.
"""

from typing import TYPE_CHECKING, Any

from pydantic import Field, StrictBool, model_validator

from refinery.checks import Kind
from refinery.errors import RowError
from refinery.ops import _rewrite_presets
from refinery.ops._auto import require_rule
from refinery.ops._context import Context
from refinery.ops._row import (
    Fallback,
    WriterParams,
    answer_key,
    conversation,
    give_up,
    is_right,
    refusals,
    same_texts,
    settle,
    unable,
    write_all,
)
from refinery.params import Template, auto
from refinery.records import Example, Outcome

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 2

SHOWN = """\
Below are a question and the answer to which it should lead.

Question:
{{ question }}

Known answer:
{{ answer }}

Answer the question in full and by yourself: show how the answer comes about, step by step where there are steps, and \
write as if you had not been shown it."""


class Params(WriterParams):
    show_answer: StrictBool = False
    """Changes the defaults of `prompt` and `banned` to those that show the reference; either can still be set."""
    prompt: Template = "{{ question }}"
    banned: tuple[str, ...] = ()
    tries: int = Field(8, ge=1, le=64)
    """Maximum answers sampled, with sample indices 0 to tries - 1."""
    batch: int = Field(1, ge=1, le=64)
    """Answers sampled at a time: 1 requests no more than needed, `tries` samples all for an unbiased pass rate."""
    check: Kind = auto("exact")
    """The rule that tells a right answer. auto: the one that suits `of` in the source's rows."""
    of: Template = "{{ answer }}"
    """What an answer must agree with: a column that holds the bare answer, or the whole reference text."""
    fallback: Fallback = "answer"

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        return {"check": require_rule(rows, self.of, "set `of` to a column with the bare answer")}

    @model_validator(mode="before")
    @classmethod
    def _shown(cls, data: Any) -> Any:
        if isinstance(data, dict) and data.get("show_answer") is True:
            return {"prompt": SHOWN, "banned": _rewrite_presets.BANNED, **data}
        return data


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The first right answer becomes the response, the right ones of its batch the candidates.

    scores: `tries` (answers sampled), `verdicts` (per answer: right or not, None if the text was unusable or the check
    could not decide), `refused` (count of each reason), `winner` (its index), `pass_rate` (share of verdicts that are
    right, None without any; biased upwards if the search stopped early, see `batch`), `check`. Reasons: none_right,
    with the fallback; if there is no verdict at all, the first unusable text's reason, else unknown_verdict;
    unreadable_reference if there is nothing to check against.
    """
    fields = example.fields()
    key = await answer_key(params.check, params.of, fields)
    messages = conversation(example, params.prompt, params.system, fields)
    drawn: list[str | RowError] = []
    verdicts: list[bool | None] = []
    while len(drawn) < params.tries and True not in verdicts:
        numbers = range(len(drawn), min(len(drawn) + params.batch, params.tries))
        batch = await write_all(example, params, ctx, messages, numbers)
        drawn += batch
        verdicts += [await is_right(params.check, text, key) if isinstance(text, str) else None for text in batch]
    right = [number for number, verdict in enumerate(verdicts) if verdict]
    judged = sum(verdict is not None for verdict in verdicts)
    scores = {
        "tries": len(drawn),
        "verdicts": verdicts,
        "refused": refusals(drawn),
        "winner": right[0] if right else None,
        "pass_rate": len(right) / judged if judged else None,
        "check": params.check,
    }
    if right:
        texts = [str(drawn[number]) for number in right]
        return settle(example, texts[0], texts, scores)
    if not judged:
        failure = next((each for each in drawn if isinstance(each, RowError)), RowError("unknown_verdict"))
        return unable(example, params.on_error, failure.reason, scores, failure.detail)
    return give_up(example, params.fallback, "none_right", scores)


def requests(params: Params) -> int:
    """Requests for each row, at most; a search that stops early needs fewer."""
    return params.tries


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    return same_texts(params, params.tries, "tries")
