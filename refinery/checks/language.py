"""Whether texts are English, and whether a prompt asks for a translation. Needs no library and no model."""

import re
from collections.abc import Sequence

from refinery.text import stems
from refinery.text.words import words

_ENGLISH = frozenset(
    "the of and to is are that it for with you your this be have has from by at not or what which who how where when "
    "can my we they he she his her its their there were would should does".split()
)
"""Frequent words that are rare in other languages: not a, in, was, so."""
ENGLISH_SHARE = 0.07
"""English texts have 15 to 35% of these words, others under 3%."""
_TRANSLATE = re.compile(
    r"\btranslate|(?<!\bin )(?<!\bduring )\btranslation(?!al)"  # not that of a film's title, or of a cell's RNA
    r"|\b(?:übersetz|tradu[cizk]|vertaal|переве[дс]|перевод)|翻[译譯訳]|訳して|번역"
    r"|\b(?:in|into|to) (?:French|German|Spanish|Italian|Chinese|Japanese|Russian|Portuguese|English)\s*[:?]",
    re.IGNORECASE,
)
LANGUAGES = {name: code for code, name in stems.LANGUAGES.items()} | {
    "afrikaans": "af", "bengali": "bn", "bulgarian": "bg", "chinese": "zh", "croatian": "hr", "hebrew": "he",
    "icelandic": "is", "japanese": "ja", "korean": "ko", "latvian": "lv", "malay": "ms", "slovak": "sk",
    "slovenian": "sl", "swahili": "sw", "tagalog": "tl", "thai": "th", "urdu": "ur", "vietnamese": "vi", "welsh": "cy",
}  # fmt: skip
"""Their ISO 639-1 codes. Answers can be translated into others too, but no step then checks the language."""
_IN_LANGUAGE = re.compile(rf"\b(?:in|into|to) (?:\w+ )?({'|'.join(LANGUAGES)})\b", re.IGNORECASE)


def find_named_language(instruction: str) -> str | None:
    """Return the code of the language in which an instruction wants the text."""
    named = _IN_LANGUAGE.search(instruction)
    return LANGUAGES[named[1].lower()] if named else None


def may_change_language(instruction: str) -> bool:
    return bool(_TRANSLATE.search(instruction) or find_named_language(instruction))


def is_english(texts: Sequence[str]) -> bool:
    """Whether texts are English on the whole; one sentence is too little to tell."""
    tokens = [word for text in texts[:500] for word in words(text[:500]) if not word.isdigit()]
    return sum(word in _ENGLISH for word in tokens) >= ENGLISH_SHARE * len(tokens)


def asks_translation(prompt: str) -> bool:
    """The request stands before or after the text, so a mention inside a long one does not count."""
    return _TRANSLATE.search(f"{prompt[:120]}\n{prompt[-80:]}") is not None
