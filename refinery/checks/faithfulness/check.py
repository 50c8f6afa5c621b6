"""Whether a response says what its reference says: by rules, then by entailment or by a judge."""

import difflib
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal, Protocol

import numpy as np
from pydantic import Field

from refinery.checks import agrees, forms
from refinery.checks.faithfulness.alignment import align_sentences
from refinery.checks.faithfulness.bounds import find_changed_bound
from refinery.checks.faithfulness.claims import (
    Claim,
    Doubt,
    Texts,
    apply_rules,
    find_reply,
    list_claims,
    split_sentences,
)
from refinery.checks.faithfulness.lists import find_borrowed_item, find_moved_item
from refinery.checks.faithfulness.omissions import find_omission
from refinery.checks.faithfulness.options import compare_choice, remove_choice
from refinery.checks.grades import parse_verdict
from refinery.checks.language import is_english
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.local.entailment import DEFAULT, TextPair
from refinery.models.replies import said, without_thinking
from refinery.params import EncoderName, ModelName, OpParams
from refinery.records import Example, Message
from refinery.text.words import count, words

CHECK_VERSION = 12
"""Part of the version of the steps that run the check, so that none keeps the decisions of older rules."""
MIN_ENTAILMENT = 0.5
SURE = 0.9
"""From this probability on, no further premise is tried for a sentence."""
PROMPT = """\
Does the response say what the reference says? Other words and another order do not matter. It does not if it adds a \
claim, drops a claim or contradicts one. If it does, reply YES. If it does not, reply NO, and on the next line write \
ADDED, DROPPED or CONTRADICTED, a colon, and the sentence concerned.

Question:
{question}

Reference:
{reference}

Response:
{response}

Does the response say what the reference says?"""
_NAMED = re.compile(r"\b(added|dropped|contradicted)\b[*_ ]*:?(.*)", re.IGNORECASE | re.DOTALL)

Method = Literal["rules", "kind", "entailment", "judge"]
"""kind: the rule for an answer of that kind, such as JSON."""
Predict = Callable[[list[TextPair]], Awaitable[np.ndarray]]
"""See `Context.entail`."""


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


@dataclass(frozen=True, slots=True)
class Checked:
    by: Method
    """The last one that read the text."""
    doubt: Doubt | None = None
    entailment: float | None = None
    """That of the least supported sentence."""
    is_unchecked: bool = False
    """A model should have read it, but none can."""

    def find_reason(self, params: Faithfulness) -> str | None:
        """Return why the text is rejected, or None."""
        if self.doubt:
            return self.doubt.reason
        return "unchecked" if self.is_unchecked and params.unchecked == "reject" else None


def read_texts(example: Example, response: str) -> Texts:
    reference = without_thinking(example.answer)
    return Texts(reference, without_thinking(response), example.question, example.conversation)


def suits_entailment(texts: Texts) -> bool:
    """A terse question and answer have too few words to tell their language by, and a list of names has none."""
    given = [texts.question, texts.reference]
    if is_english(given):
        return True
    names = set(words(texts.reference)) if texts.reference.istitle() else set()
    telling = [" ".join(word for word in words(text) if word not in names) for text in (*given, texts.response)]
    order = texts.request.partition(": ")[0]  # "Sort the following into two groups", before a list of nouns
    is_sorted = is_english([order]) and set(words(texts.reference)) <= set(words(texts.request))
    return all(map(str.isascii, given)) and (is_sorted or is_english(telling))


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
        return await _check_english(remove_choice(texts), params, ctx)
    if method == "judge":
        return Checked("judge", await _ask_judge(texts, params, ctx))
    return Checked("rules", is_unchecked=params.cross_encoder is not None)


async def _check_english(texts: Texts, params: Faithfulness, ctx: Models) -> Checked:
    if doubt := _find_overlooked(texts):
        return Checked("rules", doubt)
    return await _ask_cross_encoders(texts, params, ctx)


def _find_overlooked(texts: Texts) -> Doubt | None:
    """Return a change that a cross-encoder may pass."""
    passages = align_sentences(texts)
    return find_omission(texts) or find_moved_item(texts) or find_borrowed_item(passages) or find_changed_bound(texts)


async def _ask_cross_encoders(texts: Texts, params: Faithfulness, ctx: Models) -> Checked:
    """Return the reading with the lowest entailment."""
    claims, readings = list_claims(texts), list[Checked]()
    for name in filter(None, (params.cross_encoder, params.second_cross_encoder)):
        readings.append(await _check_claims(claims, partial(ctx.entail, name), params.min_entailment))
        if readings[-1].doubt:
            break
    return min(readings, key=lambda each: each.entailment or 0)


async def check_entailment(texts: Texts, predict: Predict) -> Checked:
    """As a step with the default keys does."""
    explanations = remove_choice(texts)
    if overlooked := _find_overlooked(explanations):
        return Checked("rules", overlooked)
    return await _check_claims(list_claims(explanations), predict, MIN_ENTAILMENT)


async def _check_claims(claims: Sequence[Claim], predict: Predict, threshold: float) -> Checked:
    """A sentence's further premises are tried only while it is not supported."""
    best = np.zeros((len(claims), 2))
    for attempt in range(max((len(claim.premises) for claim in claims), default=0)):
        todo = [i for i, claim in enumerate(claims) if attempt < len(claim.premises) and best[i, 0] < SURE]
        pairs = [(claims[i].premises[attempt], claims[i].hypothesis) for i in todo]
        if todo:
            best[todo] = np.maximum(best[todo], await predict(pairs))
    lowest = round(float(best[:, 0].min(initial=1.0)), 4)
    if lowest >= threshold:
        return Checked("entailment", None, lowest)
    failing = [i for i in np.argsort(best[:, 0]) if round(float(best[i, 0]), 4) < threshold]
    opposed = [i for i in failing if best[i, 1] > 0.5 and claims[i].change == "added"]
    claim = claims[(opposed or failing)[0]]
    doubt = Doubt("not_entailed", "contradicted" if opposed else claim.change, claim.sentence, claim.clause)
    return Checked("entailment", doubt, lowest)


async def _ask_judge(texts: Texts, params: Faithfulness, ctx: Models) -> Doubt | None:
    assert params.judge is not None
    content = PROMPT.format(question=texts.prompt, reference=texts.reference, response=texts.response)
    reply = await ctx.ask(params.judge, [{"role": "user", "content": content}], max_tokens=params.judge_max_tokens)
    text = said(reply, most=params.judge_max_tokens)
    named = _NAMED.search(text)
    verdict = parse_verdict(text[: named.start()] if named else text)
    if verdict is None:
        raise RowError("unknown_verdict", text[:80])
    if verdict:
        return None
    change: Any = named[1].lower() if named else "changed"
    sentences = split_sentences(texts.reference if change == "dropped" else texts.response)
    return Doubt("judged_unfaithful", change, _find_quoted(named[2] if named else "", sentences))


def _find_quoted(quote: str, sentences: Sequence[str]) -> str:
    """A judge seldom quotes to the letter."""
    quote = quote.strip(' \n*"“”')
    holding = [sentence for sentence in sentences if quote and (quote in sentence or sentence in quote)]
    return next(iter(holding or difflib.get_close_matches(quote, sentences, 1, 0.4)), "")
