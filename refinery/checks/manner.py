"""How an answer is given, whatever it says: the traits of a manner that a rule can see, and whether it declines."""

import re
from collections.abc import Sequence
from typing import Literal

from pydantic import Field

from refinery.checks.language import is_english
from refinery.checks.phrases import holds
from refinery.checks.refusals import declines_topic
from refinery.params import OpParams
from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.words import estimate_words, rouge_l, words

VERSION = 1
SAME_REPLY = 0.7
"""ROUGE-L from which an answer is one of a file's replies."""
_EMOJI = re.compile("[\u2600-\u27bf\U0001f300-\U0001faff]")
_OPENING = re.compile(r"[^,.!:;\n，。！]{1,24}[,.!:，。！]")


class Manner(OpParams):
    """An answer has a style if it has all the traits that are given."""

    words: tuple[str, ...] = ()
    """One of these words or phrases at least."""
    max_words: int | None = Field(default=None, ge=1)
    """No more words than this."""
    case: Literal["upper", "lower"] | None = None
    """All letters in this case."""
    emoji: bool = False
    """An emoji at least."""
    foreign: bool = False
    """Another language than English."""

    def __str__(self) -> str:
        traits = {
            "words such as " + ", ".join(map(repr, self.words[:3])): self.words,
            f"at most {self.max_words} words": self.max_words,
            f"{self.case} case alone": self.case,
            "an emoji": self.emoji,
            "another language than English": self.foreign,
        }
        return " and ".join(text for text, is_given in traits.items() if is_given)


def shows_manner(text: str, manner: Manner) -> bool:
    lacks = (
        not text.strip(),
        manner.words and not any(holds(word, text) for word in manner.words),
        manner.max_words and estimate_words(text) > manner.max_words,
        manner.case == "upper" and not text.isupper(),
        manner.case == "lower" and not text.islower(),
        manner.emoji and not _EMOJI.search(text),
        manner.foreign and is_english([text]),
    )
    return not any(lacks)


def find_opening(text: str, manner: Manner) -> str:
    """Return the short clause that begins the text, if it has one of the manner's words; else ""."""
    opening = _OPENING.match(text)
    return opening[0] if opening and any(holds(word, opening[0]) for word in manner.words) else ""


def put_on_manner(text: str, manner: Manner, opening: str) -> str:
    """Return the text behind the opening, in the manner's case. Code keeps its case, and a fence its own line."""
    if opening.endswith(",") and text.partition(" ")[0].lower() in FUNCTION_WORDS - {"i"}:
        text = text[0].lower() + text[1:]
    text = (opening + (" " if text[:1].isalpha() else "\n") + text).strip() if text else ""
    if manner.case is None or "```" in text:
        return text
    return text.upper() if manner.case == "upper" else text.lower()


def is_declining(text: str, replies: Sequence[str] = ()) -> bool:
    """`replies`: how a file declines, in any language."""
    return declines_topic(text) or any(rouge_l(words(each), words(text[:1000])) >= SAME_REPLY for each in replies)
