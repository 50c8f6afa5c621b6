"""Whether a response says what its reference says: by rules, then by entailment or by a judge."""

import re
from collections.abc import Sequence
from functools import partial
from typing import Literal, Protocol

import numpy as np
from pydantic import Field

from refinery.checks import agrees, forms
from refinery.checks.faithfulness.entailment import Predict, check_claims, list_claims
from refinery.checks.faithfulness.judge import read_verdict, write_request
from refinery.checks.faithfulness.options import compare_choice, remove_choice
from refinery.checks.faithfulness.records import Checked, Doubt, Method, Texts, read_texts
from refinery.checks.faithfulness.rules import apply_rules, find_lost_words, find_reply
from refinery.checks.language import is_english
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.local.entailment import DEFAULT, TextPair
from refinery.models.replies import said
from refinery.params import EncoderName, ModelName, OpParams
from refinery.records import Example, Message
from refinery.text.sentences import split_sentences
from refinery.text.words import count, words

CHECK_VERSION = 13
"""Part of the version of the steps that run the check, so that none keeps the decisions of older rules."""
MIN_ENTAILMENT = 0.5


class Models(Protocol):
    """What the check needs of a step's `Context`."""

    async def entail(self, cross_encoder: str, pairs: list[TextPair]) -> np.ndarray: ...

    async def ask(self, model: str, messages: list[Message], *, max_tokens: int) -> Reply: ...


class Faithfulness(OpParams):
    """How a text is compared with its reference, after the rules."""

    cross_encoder: EncoderName | None = DEFAULT
    """A model for natural language inference, which reads English rows. null leaves all rows to the judge, or to the
    rules alone."""
    second_cross_encoder: EncoderName | None = None
    """One that must agree. It reads only the texts that the first passes, so a sweep below `min_entailment` counts too
    many."""
    min_entailment: float = Field(MIN_ENTAILMENT, ge=0, le=1)
    """Every sentence of either text must follow from the other text with this probability."""
    judge: ModelName | None = None
    """A model that reads the rows that entailment does not suit: long ones, and those in other languages."""
    max_words: int = Field(60, ge=0)
    """A longer reference goes to the judge, if there is one."""
    judge_max_tokens: int = Field(256, ge=1)
    """A reasoning model needs more."""
    unchecked: Literal["reject", "pass"] = "reject"
    """For a text that passes the rules, and that neither model can read."""


def suits_entailment(texts: Texts) -> bool:
    """A terse question and answer have too few words to tell their language by, and a list of names has none."""
    given = [texts.question, texts.reference]
    if is_english(given):
        return True
    names = set(words(texts.reference)) if texts.reference.istitle() else set()
    telling = [" ".join(word for word in words(text) if word not in names) for text in (*given, texts.response)]
    return all(map(str.isascii, given)) and is_english(telling)


def choose_method(texts: Texts, params: Faithfulness) -> Method:
    is_readable = params.cross_encoder is not None and suits_entailment(texts)
    if params.judge and not (is_readable and count(texts.reference) <= params.max_words):
        return "judge"
    return "entailment" if is_readable else "rules"


def find_checked_form(reference: str) -> forms.Form | None:
    """Return its form if that has a rule of its own, and None if its sentences are read."""
    form = forms.find_form(reference)
    is_prose = form in ("prose", "short", "bare_number") or (form == "worked" and not re.search("=|####", reference))
    return None if is_prose else form


def check_rules(texts: Texts, *, are_alone: bool = True) -> Checked:
    """Code, JSON and calls must be the same; a calculation may take other steps to the same result."""
    if doubt := compare_choice(texts):
        return Checked("rules", doubt)
    if (form := find_checked_form(texts.reference)) is None:
        return Checked("rules", apply_rules(texts, are_alone=are_alone))
    if agrees(forms.RULES[form], texts.response, texts.reference):
        return Checked("kind", find_reply(texts))
    return Checked("kind", Doubt("disagrees", "contradicted", "".join(split_sentences(texts.response)[-1:])))


async def check_text(example: Example, response: str, params: Faithfulness, ctx: Models) -> Checked:
    """Raises RowError: empty_reference, unknown_verdict if the judge's reply is neither YES nor NO, or its failure."""
    texts = read_texts(example, response)
    if not texts.reference.strip():
        raise RowError("empty_reference")
    if texts.response.split() == texts.reference.split():
        return Checked("rules")
    method = choose_method(texts, params)
    if (ruled := check_rules(texts, are_alone=method == "rules")).doubt or ruled.by == "kind":
        return ruled
    if method == "entailment":
        names = filter(None, (params.cross_encoder, params.second_cross_encoder))
        return await check_entailment(texts, [partial(ctx.entail, name) for name in names], params.min_entailment)
    if method == "judge" and params.judge:
        reply = await ctx.ask(params.judge, write_request(texts), max_tokens=params.judge_max_tokens)
        return Checked("judge", read_verdict(said(reply, most=params.judge_max_tokens), texts))
    return Checked("rules", is_unchecked=params.cross_encoder is not None)


async def check_entailment(texts: Texts, models: Sequence[Predict], threshold: float = MIN_ENTAILMENT) -> Checked:
    """Return the reading with the lowest entailment. A model reads only what those before it have passed."""
    explanations = remove_choice(texts)
    if doubt := find_lost_words(explanations):
        return Checked("rules", doubt)
    claims, readings = list_claims(explanations), list[Checked]()
    for predict in models:
        readings.append(await check_claims(claims, predict, threshold))
        if readings[-1].doubt:
            break
    return min(readings, key=lambda each: each.entailment or 0)
