"""Whether a response says what its reference says: by rules, then by entailment or by a judge."""

import asyncio
import re
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Protocol

import numpy as np

from refinery.checks import agrees, forms
from refinery.checks.faithfulness.claims import list_claims
from refinery.checks.faithfulness.entailment import Predict, check_claims
from refinery.checks.faithfulness.judge import read_verdict, write_request
from refinery.checks.faithfulness.known_pairs import KNOWN_PAIRS, KNOWN_SOLUTIONS, MIN_JUDGE_RIGHT
from refinery.checks.faithfulness.layout import find_changed_layout
from refinery.checks.faithfulness.options import compare_choice, remove_choice
from refinery.checks.faithfulness.records import STRICT, Checked, Doubt, Leeway, Method, Texts, read_texts
from refinery.checks.faithfulness.rules import find_fault, find_reply, judge_by_rules, list_doubts
from refinery.checks.faithfulness.settings import MIN_ENTAILMENT, Faithfulness
from refinery.checks.language import is_english
from refinery.checks.worked import review
from refinery.checks.worked.equations import find_false_equation
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.local.entailment import TextPair
from refinery.models.replies import said
from refinery.records import Example, Message
from refinery.text.courtesy import strip_courtesies
from refinery.text.negation import is_negated
from refinery.text.numbers import with_24_hours
from refinery.text.sentences import split_sentences
from refinery.text.words import words

CHECK_VERSION = 18 + review.VERSION
"""Part of the version of the steps that run the check, so that none keeps the decisions of older rules."""
TEXTS_AT_ONCE = 12
"""Their pairs share the cross-encoders' batches. With all rows at once, none would finish before the last."""


class Models(Protocol):
    """What the check needs of a step's `Context`."""

    remembered: dict[str, Any]

    async def entail(self, cross_encoder: str, pairs: list[TextPair]) -> np.ndarray: ...

    async def ask(self, model: str, messages: list[Message], *, max_tokens: int) -> Reply: ...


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
    is_judged = await has_judge(params, ctx)
    if params.needs_judge and not is_judged:
        return Checked("rules", is_unchecked=True)
    cross_encoders = choose_cross_encoders(texts, params)
    method: Method = "judge" if is_judged else "entailment" if cross_encoders else "rules"
    instructed = replace(texts, prompt=f"{texts.prompt}\n{leeway.instruction}")
    if params.worked:  # math may take seconds
        ruled = await asyncio.to_thread(_check_kind, texts, params.worked, leeway)
    else:
        ruled = check_rules(instructed, method, leeway)
    if ruled.doubt:
        return ruled
    if is_judged:
        doubts = [] if ruled.by == "kind" else list_doubts(_strip_courtesies(instructed), leeway)
        return Checked("judge", await ask_judge(texts, params, ctx, doubts))
    if ruled.by == "kind" and not (cross_encoders and leeway.is_translation):
        return ruled
    if not cross_encoders:
        return Checked("rules", is_unchecked=params.cross_encoder is not None)
    models = [partial(ctx.entail, name) for name in cross_encoders]
    async with ctx.remembered.setdefault("entailment", asyncio.Semaphore(TEXTS_AT_ONCE)):
        return await check_entailment(instructed, models, params.min_entailment, leeway)


# ---- rules


def check_rules(texts: Texts, reader: Method = "rules", leeway: Leeway = STRICT) -> Checked:
    """`reader`: what reads the texts afterwards. Code, JSON and calls must be the same; a calculation may take other
    steps to the same result."""
    if doubt := compare_choice(texts):
        return Checked("rules", doubt)
    if not leeway.is_excerpt and (form := _find_checked_form(texts.reference)):
        return _check_kind(texts, forms.RULES[form], leeway)
    stated = _strip_courtesies(texts)
    doubt = find_fault(stated, leeway, has_judge=reader == "judge")
    if reader == "rules":
        doubt = doubt or judge_by_rules(stated, leeway)
    return Checked("rules", doubt or _find_false_equation(texts))


def _find_checked_form(reference: str) -> forms.Form | None:
    """Return its form if that has a rule of its own, and None if its sentences are read."""
    form = forms.find_form(reference)
    is_prose = form in ("prose", "short", "bare_number") or (form == "worked" and not re.search("=|####", reference))
    return None if is_prose else form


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


# ---- entailment


def are_english(texts: Texts) -> bool:
    """A terse question and answer have too few words to tell their language by, and a list of names has none."""
    given = [texts.question, texts.reference]
    if is_english(given):
        return True
    names = set(words(texts.reference)) if texts.reference.istitle() else set()
    telling = [" ".join(word for word in words(text) if word not in names) for text in (*given, texts.response)]
    return all(map(str.isascii, given)) and is_english(telling)


def choose_cross_encoders(texts: Texts, params: Faithfulness) -> list[str]:
    if params.translation or not are_english(texts):
        names = [params.multilingual_cross_encoder]
    else:
        names = [params.cross_encoder, params.second_cross_encoder] if params.cross_encoder else []
    return [name for name in names if name]


async def check_entailment(
    texts: Texts, models: Sequence[Predict], threshold: float = MIN_ENTAILMENT, leeway: Leeway = STRICT
) -> Checked:
    """A greeting is no claim. Only English ones are known, so a translation keeps its own and the reference's."""
    explanations = remove_choice(texts if leeway.is_translation else _strip_courtesies(texts))
    if leeway.is_translation:
        models = [partial(_predict_on_one_clock, predict) for predict in models]
    if leeway.may_add and leeway.may_drop:
        models = [partial(_predict_consistency, predict) for predict in models]
    return await check_claims(list_claims(explanations, leeway), list_doubts(explanations, leeway), models, threshold)


async def _predict_on_one_clock(predict: Predict, pairs: list[TextPair]) -> np.ndarray:
    """To a cross-encoder, "18 Uhr" contradicts "6 pm"."""
    return await predict([(with_24_hours(premise), with_24_hours(hypothesis)) for premise, hypothesis in pairs])


async def _predict_consistency(predict: Predict, pairs: list[TextPair]) -> np.ndarray:
    """Where claims may come and go, one holds unless it is contradicted."""
    contradiction = (await predict(pairs))[:, 1]
    return np.stack([1 - contradiction, contradiction], axis=1)


# ---- the judge


async def ask_judge(texts: Texts, params: Faithfulness, ctx: Models, doubts: Sequence[Doubt] = ()) -> Doubt | None:
    assert params.judge is not None
    request = write_request(texts, params.leeway, doubts)
    try:
        reply = await ctx.ask(params.judge, request, max_tokens=params.judge_max_tokens)
        return read_verdict(said(reply, most=params.judge_max_tokens), texts)
    except RowError as error:
        if error.reason != "cut_off":
            raise
        used = f"the judge used up `judge_max_tokens` ({params.judge_max_tokens:,})"
        raise RowError("judge_cut_off", f"{used}: raise it, or turn thinking off") from None


async def has_judge(params: Faithfulness, ctx: Models) -> bool:
    """Whether one is named, and has not failed its trial."""
    score = await score_judge(params, ctx)
    return params.judge is not None and (score is None or score >= MIN_JUDGE_RIGHT)


async def score_judge(params: Faithfulness, ctx: Models) -> int | None:
    """Return how many of the known texts the judge gets right, or None if it is not on trial."""
    if not (params.judge and params.judge_trial):
        return None
    key = f"{params.judge} {params.judge_max_tokens} {params.guided}"
    if key not in ctx.remembered:  # the first rows all ask, and equal requests are sent once
        ctx.remembered.setdefault(key, await _try_judge(params, ctx))
    return int(ctx.remembered[key])


async def _try_judge(params: Faithfulness, ctx: Models) -> int:
    keys = {"judge": params.judge, "judge_max_tokens": params.judge_max_tokens}
    trial = Faithfulness.model_validate(keys | ({"worked": "number", "guided": True} if params.guided else {}))

    async def is_right(texts: Texts, is_faithful: bool) -> bool:
        try:
            return (await ask_judge(texts, trial, ctx) is None) == is_faithful
        except RowError as error:
            if error.transient:
                raise
            return False

    known = KNOWN_SOLUTIONS if params.guided else KNOWN_PAIRS
    results = await asyncio.gather(*(is_right(*pair) for pair in known), return_exceptions=True)
    if error := next((each for each in results if isinstance(each, BaseException)), None):
        raise error
    return results.count(True)
