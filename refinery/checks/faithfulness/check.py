"""Whether a response says what its reference says: by rules, then by entailment or by a judge."""

import asyncio
import re
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Literal, Protocol, get_args

import numpy as np
from pydantic import Field, model_validator

from refinery.checks import agrees, forms
from refinery.checks.faithfulness.entailment import Predict, check_claims, list_claims
from refinery.checks.faithfulness.judge import read_verdict, write_request
from refinery.checks.faithfulness.known_pairs import KNOWN_PAIRS, MIN_JUDGE_RIGHT
from refinery.checks.faithfulness.layout import Part, find_changed_layout
from refinery.checks.faithfulness.options import compare_choice, remove_choice
from refinery.checks.faithfulness.records import STRICT, Checked, Doubt, Leeway, Method, Texts, read_texts
from refinery.checks.faithfulness.rules import apply_rules, find_lost_words, find_reply
from refinery.checks.language import is_english
from refinery.checks.worked import review
from refinery.checks.worked.equations import find_false_equation
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.local.entailment import DEFAULT, TextPair
from refinery.models.replies import said
from refinery.params import AUTO, EncoderName, ModelName, OpParams
from refinery.records import Example, Message
from refinery.text.courtesy import strip_courtesies
from refinery.text.negation import is_negated
from refinery.text.sentences import split_sentences
from refinery.text.words import words

CHECK_VERSION = 16 + review.VERSION
"""Part of the version of the steps that run the check, so that none keeps the decisions of older rules."""
MIN_ENTAILMENT = 0.5


class Models(Protocol):
    """What the check needs of a step's `Context`."""

    remembered: dict[str, Any]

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
    min_entailment: float = Field(default=MIN_ENTAILMENT, ge=0, le=1)
    """Every sentence of either text must follow from the other text with this probability."""
    judge: ModelName | None = None
    """A model that reads every row in place of entailment, calculations too. No rule on names rejects one first."""
    judge_trial: bool = False
    """Try the judge on 20 pairs whose verdict is known, and use it only if it makes at most half as many mistakes as
    the default cross-encoder. Default: true for `judge: self`, which would else pass its own mistakes."""
    judge_max_tokens: int = Field(default=256, ge=1)
    """A reasoning model needs more, or `reasoning_tokens` in its entry under `models`."""
    unchecked: Literal["reject", "pass"] = "reject"
    """For a text that passes the rules, and that neither model can read."""
    allow: tuple[Literal["added", "dropped"], ...] = ()
    """Claims that are no fault: added ones, dropped ones. None may be contradicted."""
    keeps_layout: tuple[Part, ...] = get_args(Part)
    """What must keep its form: a list its items, a table its rows and columns, code its text, and a closing line such
    as "#### 12" or "Source: ..." its mark."""
    translation: bool = False
    """The text is in another language than its reference. Only a judge can read it; rules compare its digits."""
    instruction: str | None = None
    """What the writer was told. The judge also says whether it was followed, and allows the changes that it asks for.
    Its numbers and names are not new."""
    worked: Literal["number", "boxed", "math"] | None = None
    """Every text is a solution, which may take other steps than its reference, even if that is a bare result. This rule
    compares the results. Entailment then reads nothing, and by default steps and layout are free."""

    @model_validator(mode="before")
    @classmethod
    def _dependent_defaults(cls, data: Any) -> Any:
        if not isinstance(data, dict):
            return data
        if data.get("judge") == "self":
            data = {"judge_trial": True, **data}
        if data.get("worked") not in (None, AUTO):
            data = {"cross_encoder": None, "allow": ("added", "dropped"), "keeps_layout": (), **data}
        return data

    @property
    def leeway(self) -> Leeway:
        return Leeway("added" in self.allow, "dropped" in self.allow, self.translation, self.instruction or "")


def suits_entailment(texts: Texts) -> bool:
    """A terse question and answer have too few words to tell their language by, and a list of names has none."""
    given = [texts.question, texts.reference]
    if is_english(given):
        return True
    names = set(words(texts.reference)) if texts.reference.istitle() else set()
    telling = [" ".join(word for word in words(text) if word not in names) for text in (*given, texts.response)]
    return all(map(str.isascii, given)) and is_english(telling)


def choose_method(texts: Texts, params: Faithfulness, *, has_judge: bool) -> Method:
    if has_judge:
        return "judge"
    is_readable = params.cross_encoder is not None and not params.translation and suits_entailment(texts)
    return "entailment" if is_readable else "rules"


def find_checked_form(reference: str) -> forms.Form | None:
    """Return its form if that has a rule of its own, and None if its sentences are read."""
    form = forms.find_form(reference)
    is_prose = form in ("prose", "short", "bare_number") or (form == "worked" and not re.search("=|####", reference))
    return None if is_prose else form


def check_rules(texts: Texts, reader: Method = "rules", leeway: Leeway = STRICT) -> Checked:
    """Code, JSON and calls must be the same; a calculation may take other steps to the same result."""
    if doubt := compare_choice(texts):
        return Checked("rules", doubt)
    if leeway.is_excerpt or (form := find_checked_form(texts.reference)) is None:
        return Checked("rules", apply_rules(_strip_courtesies(texts), reader, leeway) or _find_false_equation(texts))
    return _check_kind(texts, forms.RULES[form], leeway)


def _check_kind(texts: Texts, rule: str, leeway: Leeway) -> Checked:
    if not agrees(rule, texts.response, texts.reference):
        return Checked("kind", Doubt("disagrees", "contradicted", "".join(split_sentences(texts.response)[-1:])))
    return Checked("kind", find_reply(texts) or (_find_flaw(texts, leeway) if rule in forms.CALCULATIONS else None))


def _find_false_equation(texts: Texts) -> Doubt | None:
    equation = find_false_equation(texts.response, f"{texts.prompt}\n{texts.reference}")
    return Doubt("false_equation", "contradicted", "", equation) if equation else None


def _find_flaw(texts: Texts, leeway: Leeway) -> Doubt | None:
    """An instruction may ask for anything but a false equation, and the rules on working read English."""
    if leeway.instruction or leeway.is_translation:
        return _find_false_equation(texts)
    if (flaw := review.find_flaw(texts.response, texts.reference, texts.prompt or texts.question)) is None:
        return None
    return Doubt(flaw.reason, "dropped" if flaw.reason.startswith("lost_") else "contradicted", "", flaw.detail)


def _strip_courtesies(texts: Texts) -> Texts:
    strip = partial(strip_courtesies, with_assent=not is_negated("".join(split_sentences(texts.reference)[:1])))
    return replace(texts, reference=strip(texts.reference), response=strip(texts.response))


async def check_text(example: Example, response: str, params: Faithfulness, ctx: Models) -> Checked:
    """Raises RowError: empty_reference, unknown_verdict if the judge's reply is neither YES nor NO, judge_cut_off, or
    the judge's failure."""
    return await check_texts(read_texts(example, response), params, ctx)


async def check_texts(texts: Texts, params: Faithfulness, ctx: Models) -> Checked:
    leeway = params.leeway
    if not texts.reference.strip():
        raise RowError("empty_reference")
    if texts.response.split() == texts.reference.split():
        return Checked("rules")
    if doubt := find_changed_layout(texts, params.keeps_layout, leeway):
        return Checked("rules", doubt)
    score = await score_judge(params, ctx)
    has_judge = params.judge is not None and (score is None or score >= MIN_JUDGE_RIGHT)
    method = choose_method(texts, params, has_judge=has_judge)
    if params.worked:  # math may take seconds
        ruled = await asyncio.to_thread(_check_kind, texts, params.worked, leeway)
    else:
        ruled = check_rules(replace(texts, prompt=f"{texts.prompt}\n{leeway.instruction}"), method, leeway)
    if ruled.doubt or (ruled.by == "kind" and not has_judge):
        return ruled
    if method == "entailment":
        models = [partial(ctx.entail, name) for name in (params.cross_encoder, params.second_cross_encoder) if name]
        return await check_entailment(texts, models, params.min_entailment, leeway)
    if method == "judge":
        return Checked("judge", await _ask_judge(texts, leeway, params, ctx))
    return Checked("rules", is_unchecked=params.cross_encoder is not None)


async def _ask_judge(texts: Texts, leeway: Leeway, params: Faithfulness, ctx: Models) -> Doubt | None:
    assert params.judge is not None
    try:
        reply = await ctx.ask(params.judge, write_request(texts, leeway), max_tokens=params.judge_max_tokens)
        return read_verdict(said(reply, most=params.judge_max_tokens), texts)
    except RowError as error:
        if error.reason != "cut_off":
            raise
        used = f"the judge used up `judge_max_tokens` ({params.judge_max_tokens:,})"
        raise RowError("judge_cut_off", f"{used}: raise it, or turn thinking off") from None


async def score_judge(params: Faithfulness, ctx: Models) -> int | None:
    """Return how many of the known pairs the judge gets right, or None if it is not on trial."""

    async def is_right(texts: Texts, is_faithful: bool) -> bool:
        try:
            return (await _ask_judge(texts, STRICT, params, ctx) is None) == is_faithful
        except RowError as error:
            if error.transient:
                raise
            return False

    if not (params.judge and params.judge_trial):
        return None
    key = f"{params.judge} {params.judge_max_tokens}"
    if key not in ctx.remembered:  # the first rows all ask, and equal requests are sent once
        results = await asyncio.gather(*(is_right(*pair) for pair in KNOWN_PAIRS), return_exceptions=True)
        if error := next((each for each in results if isinstance(each, BaseException)), None):
            raise error
        ctx.remembered.setdefault(key, results.count(True))
    return int(ctx.remembered[key])


async def check_entailment(
    texts: Texts, models: Sequence[Predict], threshold: float = MIN_ENTAILMENT, leeway: Leeway = STRICT
) -> Checked:
    """Return the reading with the lowest entailment. A model reads only what those before it have passed."""
    explanations = remove_choice(_strip_courtesies(texts))
    if not leeway.may_drop and (doubt := find_lost_words(explanations)):
        return Checked("rules", doubt)
    claims, readings = list_claims(explanations, leeway), list[Checked]()
    for predict in models:
        supports = partial(_predict_consistency, predict) if leeway.may_add and leeway.may_drop else predict
        readings.append(await check_claims(claims, supports, threshold))
        if readings[-1].doubt:
            break
    return min(readings, key=lambda each: each.entailment or 0)


async def _predict_consistency(predict: Predict, pairs: list[TextPair]) -> np.ndarray:
    """Where claims may come and go, one holds unless it is contradicted."""
    contradiction = (await predict(pairs))[:, 1]
    return np.stack([1 - contradiction, contradiction], axis=1)
