"""Greetings, thanks and offers of help in English: words that state no fact."""

import re

from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.sentences import cut_sentences
from refinery.text.words import words

_FORMULA = re.compile(
    r"\b(?:hi|hello|hey|dear|greetings|good (?:morning|afternoon|evening|luck|news)|thanks|thank you|question"
    r"|(?:happy|glad|here|pleased) to|glad you|hope|let (?:me|us) know|feel free|hesitate|questions|anything else"
    r"|sorry|apologi[sz]e|no (?:problem|worries)|worry|have an? \w+ day|enjoy|regards|cheers|welcome)\b",
    re.IGNORECASE,
)
_ASSENT = re.compile(r"\W*(?:sure(?: thing)?|of course|certainly|absolutely|gladly)\W*", re.IGNORECASE)
_POLITE_WORDS = frozenset(
    "hi hello hey dear greetings customer friend morning afternoon evening day luck news thanks thank question "
    "questions ask asked asking reach reaching contact contacting getting touch patience understanding happy glad "
    "pleased hope help helps helped helpful assist assistance answers clears things let know feel free hesitate need "
    "anything else further sorry apologise apologize hear trouble inconvenience confusion problem worries worry enjoy "
    "regards cheers welcome please good great nice lovely wonderful excellent best kind warm much very really here "
    "there just more other any no not don t m s re d ll us am".split()
)
_PAUSE = re.compile(r"((?:,|\s[-–—])\s+|—)")


def strip_courtesies(text: str, *, with_assent: bool) -> str:
    """Return the text without the courtesies that are, open or close a sentence, unless nothing would be left.
    `with_assent`: "Of course!" is one too. It is not where the answer is no."""
    stripped = "".join(_strip_sentence(sentence, with_assent) for sentence in cut_sentences(text))
    return stripped if words(stripped) else text


def _strip_sentence(sentence: str, with_assent: bool) -> str:
    parts = _PAUSE.split(sentence.rstrip())
    stating = [place for place in range(0, len(parts), 2) if not _is_courtesy(parts[place], with_assent)]
    gap = sentence[len(sentence.rstrip()) :]
    if not stating:
        return "\n" * ("\n" in gap)
    return "".join(parts[stating[0] : stating[-1] + 1]) + "." * (stating[-1] < len(parts) - 1) + gap


def _is_courtesy(clause: str, with_assent: bool) -> bool:
    if _ASSENT.fullmatch(clause):
        return with_assent
    said = set(words(re.sub("['’]", " ", clause)))
    is_offer = re.match(r"\W*if you (?:have|need)\b", clause, re.IGNORECASE)
    return bool(is_offer or _FORMULA.search(clause)) and said <= _POLITE_WORDS | FUNCTION_WORDS
