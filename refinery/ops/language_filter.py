"""Keep a rewrite by its language, as detected offline by py3langid.

On short texts py3langid is unsure rather than wrong, so a language counts as known only if the text reaches
`min_confidence` and `min_letters`. Listing the possible languages (`among`) makes it much more confident on short
texts.
"""

import re
import unicodedata
from copy import copy
from functools import lru_cache
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, Field, model_validator

from refinery.ops._context import Context
from refinery.ops._row import Fallback, RowParams, candidates_of, sift
from refinery.records import Example, Outcome, is_question
from refinery.text.literals import strip_literals
from refinery.text.words import words

VERSION = 2
THRESHOLDS = {
    "min_confidence": "the language of a text below it is not stored",
    "min_letters": "how many letters a text has is not stored",
}

SURE_LANGUAGE = 0.8
"""Below this confidence a short text may be taken for one in a related language."""
NO_LANGUAGE = "zxx"
"""What the library calls code, numbers and the like."""


def _code(value: str) -> str:
    if not re.fullmatch(r"[a-z]{2,3}", value) or value == NO_LANGUAGE:
        raise ValueError(f'a language is a code such as "en", not "{value}"')
    return value


Code = Annotated[str, AfterValidator(_code)]
"""ISO 639: en, de, zh."""

_NOT_PROSE = re.compile(r"```.*|\$\$.*?\$\$|\$[^$\n]*\$", re.DOTALL)
"""Code that is left open, and formulas."""
_CHARSETS = {"simplified": "gb2312", "traditional": "big5"}
"""Each lacks the characters that only the other script has."""


class Params(RowParams):
    languages: tuple[Code, ...] = ()
    """The languages to keep, as two-letter codes."""
    same_as: Literal["question", "answer"] | None = None
    """In place of `languages`: the text whose language the candidates must have, the question or the reference."""
    script: Literal["simplified", "traditional"] | None = None
    """Of Chinese: a text with characters that belong to the other script is rejected."""
    among: tuple[Code, ...] = ()
    """The languages that may occur; by default all that the library knows."""
    min_confidence: float = Field(0.5, gt=0, le=1)
    """Below this confidence the language counts as unknown."""
    min_letters: int = Field(20, ge=1)
    """A text with fewer letters, not counting code, links and formulas, has no known language."""
    unknown: Literal["keep", "refuse"] = "keep"
    """What happens to a candidate if its language, or the required language, is unknown."""
    fallback: Fallback = "answer"

    @model_validator(mode="after")
    def _goes_together(self) -> Params:
        if bool(self.languages) == (self.same_as is not None):
            raise ValueError("give either `languages`, such as [en, de], or `same_as: question`")
        if self.among and (missing := [code for code in self.languages if code not in self.among]):
            raise ValueError(
                f"`languages` includes {', '.join(missing)}, but `among` does not; add {', '.join(missing)} to `among`"
            )
        named = (*self.languages, *self.among)
        if named:
            known = set(_identifier(()).labels) - {NO_LANGUAGE}
            for code in named:
                if code not in known:
                    raise ValueError(f'there is no language "{code}" (py3langid knows: {", ".join(sorted(known))})')
        return self


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Candidates in an accepted language stay in their order; the first becomes the response.

    scores: `languages` (per candidate, None if unknown), `confidences` (of the most likely language, even if too low;
    None if there are too few letters), `wanted` (the languages that pass, None if unknown), `reasons`, `winner`.
    Reasons: wrong_language, wrong_script; unknown_language if it is unknown, also for rows kept by `unknown: keep`.
    """
    found = [recognise(text, params) for text in candidates_of(example)]
    wanted: tuple[str, ...] | None = params.languages
    if params.same_as is not None:
        language, _ = recognise(example.question if params.same_as == "question" else example.answer, params)
        if language is None and params.same_as == "question":  # such as "Yes, please."
            language, _ = recognise("\n".join(turn["content"] for turn in example.prompt if is_question(turn)), params)
        wanted = None if language is None else (language,)
    reasons = [_reason(language, wanted, params) for language, _ in found]
    for index, text in enumerate(candidates_of(example)):
        if params.script and has_other_script(text, params.script):
            reasons[index] = reasons[index] or "wrong_script"
    scores = {
        "languages": [language for language, _ in found],
        "confidences": [confidence for _, confidence in found],
        "wanted": None if wanted is None else list(wanted),
    }
    first = next((i for i, why in enumerate(reasons) if why is None), 0)
    unknown = wanted is None or found[first][0] is None
    return sift(example, reasons, scores, params.fallback, "unknown_language" if unknown else "ok")


def _reason(language: str | None, wanted: tuple[str, ...] | None, params: Params) -> str | None:
    if language is None or wanted is None:
        return None if params.unknown == "keep" else "unknown_language"
    return None if language in wanted else "wrong_language"


def has_other_script(text: str, script: str) -> bool:
    """One such character may be a variant that the character set lacks."""
    (other,) = _CHARSETS.keys() - {script}
    foreign = [char for char in set(text) if char.isalpha() and not char.encode(_CHARSETS[script], "ignore")]
    han = [char for char in foreign if unicodedata.name(char, "").startswith("CJK")]
    return sum(bool(char.encode(_CHARSETS[other], "ignore")) for char in han) > 1


def changes_language(text: str, reference: str) -> bool:
    """Whether a text is surely in another language than its reference."""
    said, given = words(text), words(reference)
    if 2 * sum(word in given for word in said) >= len(said):  # most rewrites, so the library is seldom loaded
        return False
    params = Params.model_validate({"same_as": "answer", "min_confidence": SURE_LANGUAGE})
    languages = {recognise(each, params)[0] for each in (text, reference)}
    return len(languages - {None}) == 2


def recognise(text: str, params: Params) -> tuple[str | None, float | None]:
    """(language or None, confidence in 0..1 or None if there are too few letters)."""
    prose = _NOT_PROSE.sub(" ", strip_literals(text))
    if sum(char.isalpha() for char in prose) < params.min_letters:
        return None, None
    language, confidence = _identifier(params.among).classify(prose.encode("utf-8", "replace"))
    known = language != NO_LANGUAGE and confidence >= params.min_confidence
    return language if known else None, round(float(confidence), 4)


@lru_cache(maxsize=16)
def _identifier(among: tuple[str, ...]) -> Any:
    if among:
        identifier = copy(_identifier(()))  # reading the model takes a second
        identifier.set_languages([*among])
        return identifier
    from py3langid.langid import MODEL_FILE, LanguageIdentifier

    return LanguageIdentifier.from_model_file(MODEL_FILE, norm_probs=True)
