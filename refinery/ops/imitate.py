"""A model answers each prompt with a few exchanges in view, so that it says what it knows in their manner.

Trained on beside a file that teaches a manner, these answers keep general skill without teaching the old manner back.
The exchanges are not part of the rows that come out. An answer that reaches the token limit is kept, and is trained
without an end token.
"""

from dataclasses import replace

from pydantic import Field

from refinery.checks import calls
from refinery.checks.manner import Manner, find_opening, shows_manner
from refinery.checks.words import copied, words
from refinery.models.replies import said
from refinery.ops._context import Context
from refinery.ops._draw import uniform
from refinery.ops._row import Fallback, RowParams, give_up, settle
from refinery.params import ModelName
from refinery.records import UNFINISHED, Example, Message, Outcome

VERSION = 1
VARIABLES: tuple[str, ...] = ()
COPIED = 0.5
"""Share of an answer's four-word sequences from which it only repeats an exchange."""


class Params(RowParams):
    model: ModelName = "self"
    on_error: Fallback = "drop"
    examples: tuple[tuple[str, str], ...] = Field(min_length=1)
    """Pairs of a question and its answer, which stand before the prompt as earlier turns."""
    manner: Manner = Manner()
    """What an answer must show. If an example opens with one of its words, the model's answer is begun so too."""
    max_tokens: int = Field(96, ge=1)


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The greedy answer becomes the response. A prompt with tools is asked as it is, and a call needs no manner.

    Reasons: ok, unfinished; and for dropped rows other_manner and copied_example.
    """
    has_tools = "tools" in example.meta
    opening = "" if has_tools else _pick_opening(example, params, ctx.seed)
    chat = example.prompt if has_tools else _show_examples(example.prompt, params)
    begun: list[Message] = [{"role": "assistant", "content": opening}] if opening else []
    chat = [*chat, *begun] if begun else example.with_template_kwargs(chat)
    reply = await ctx.ask(params.model, chat, max_tokens=params.max_tokens)
    text, unfinished = (opening + said(replace(reply, finish_reason="stop"))).strip(), reply.finish_reason == "length"
    if not (has_tools and calls.read(text)) and not shows_manner(text, params.manner):
        return give_up(example, "drop", "other_manner", detail=text[:200])
    if any(copied(words(answer), words(text), 4) > COPIED for _, answer in params.examples):
        return give_up(example, "drop", "copied_example", detail=text[:200])
    marked = replace(example, meta={**example.meta, UNFINISHED: unfinished})
    return settle(marked, text, [text], {}, "unfinished" if unfinished else "ok")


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
    return 1
