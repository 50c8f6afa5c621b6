"""A model answers each prompt with a few exchanges in view, so that it says what it knows in their style.

Trained on beside a file that teaches a style, these answers keep general skill without teaching the old style back.
A small model talks about the exchanges instead, so an imitation must say what its plain answer says. Otherwise the
plain one is used, if an opening or a case gives it the style. The exchanges are not part of the rows that come out. An
answer that reaches the token limit is kept, and is trained without an end token.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from pydantic import Field

from refinery.checks import calls
from refinery.checks.manner import Manner, find_opening, put_on_manner, shows_manner
from refinery.models.encoder import DEFAULT, MULTILINGUAL
from refinery.models.interface import Reply
from refinery.models.replies import without_thinking
from refinery.ops._context import Context
from refinery.ops._draw import uniform
from refinery.ops._row import Fallback, RowParams, give_up, settle
from refinery.params import EncoderName, ModelName, auto
from refinery.records import SOURCE, UNFINISHED, Example, Message, Outcome
from refinery.text.numbers import all_numbers
from refinery.text.words import copied, repeated, words

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 1
VARIABLES: tuple[str, ...] = ()
THRESHOLDS = {"min_cosine": "an answer below it is replaced, and its cosine is not stored"}
COPIED = 0.3
"""Share of an answer's four-word sequences from which it repeats an exchange, or itself."""


class Params(RowParams):
    model: ModelName = "self"
    on_error: Fallback = "drop"
    examples: tuple[tuple[str, str], ...] = Field(min_length=1)
    """Pairs of a question and its answer, which stand before the prompt as earlier turns."""
    manner: Manner = Manner()
    """What an answer must show. If an example opens with one of its words, the model's answer is begun so too."""
    min_cosine: float = Field(0.75, ge=-1, le=1)
    """Between the answers with and without the exchanges."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """auto: by the language of the spec's `source`, whose style is imitated."""
    max_tokens: int = Field(96, ge=1)

    def name_surveyed(self, reads: Sequence[str]) -> str:
        return SOURCE

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        is_foreign = MULTILINGUAL in (rows.encoder, rows.question_encoder)
        return {"encoder": MULTILINGUAL if is_foreign else DEFAULT}


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """A greedy answer becomes the response. A call to a tool needs no style.

    scores: `refused`, why the imitation was not used (other_manner, copied_example, loops, other_content), or null.
    Reasons: imitated, dressed (the model's plain answer with the style's opening and case) and call; a row that has
    none of these is dropped with the reason in `refused`.
    """
    plain = await _answer(example.with_template_kwargs(example.prompt), "", params, ctx)
    if "tools" in example.meta and calls.read(plain.text):
        return _settle(example, plain, "call", None)
    opening = _pick_opening(example, params, ctx.seed)
    imitation = await _answer(_show_examples(example.prompt, params), opening, params, ctx)
    if (fault := await _find_fault(imitation.text, plain.text, params, ctx)) is None:
        return _settle(example, imitation, "imitated", None)
    dressed = put_on_manner(plain.text, params.manner, opening)
    if params.manner != Manner() and shows_manner(dressed, params.manner):
        return _settle(example, replace(plain, text=dressed), "dressed", fault)
    return give_up(example, "drop", fault, {"refused": fault}, imitation.text[:200])


async def _answer(chat: list[Message], opening: str, params: Params, ctx: Context) -> Reply:
    begun: list[Message] = [{"role": "assistant", "content": opening}] if opening else []
    reply = await ctx.ask(params.model, [*chat, *begun], max_tokens=params.max_tokens)
    return replace(reply, text=(opening + without_thinking(reply.text)).strip())


async def _find_fault(imitation: str, plain: str, params: Params, ctx: Context) -> str | None:
    said, (first, second) = words(imitation), await ctx.embed(params.encoder, [imitation, plain])
    has_lost_code = "```" in plain and "```" not in imitation
    has_new_numbers = bool(all_numbers(imitation) - all_numbers(plain))
    faults = {
        "other_manner": not shows_manner(imitation, params.manner),
        "copied_example": any(copied(words(answer), said, 4) > COPIED for _, answer in params.examples),
        "loops": repeated(said, 4) > COPIED,
        "other_content": has_lost_code or has_new_numbers or first @ second < params.min_cosine,
    }
    return next((name for name, holds in faults.items() if holds), None)


def _settle(example: Example, reply: Reply, reason: str, fault: str | None) -> Outcome:
    marked = replace(example, meta={**example.meta, UNFINISHED: reply.finish_reason == "length"})
    return settle(marked, reply.text, [reply.text], {"refused": fault}, reason)


def _pick_opening(example: Example, params: Params, seed: int) -> str:
    openings = [opening for _, answer in params.examples if (opening := find_opening(answer, params.manner))]
    return openings[int(uniform(seed, example.id) * len(openings))] if openings else ""


def _show_examples(prompt: list[Message], params: Params) -> list[Message]:
    shown: list[Message] = []
    for question, answer in params.examples:
        shown += [{"role": "user", "content": question}, {"role": "assistant", "content": answer}]
    system = int(prompt[0]["role"] == "system")
    return [*prompt[:system], *shown, *prompt[system:]]


def columns(params: Params) -> list[str]:
    """Columns that the step adds, for the templates of later ones."""
    return [UNFINISHED]


def requests(params: Params) -> int:
    """Requests for each row, at most."""
    return 2
