"""The stems of words, by Snowball. Names are compared whole instead (names.py)."""

from functools import lru_cache
from importlib import import_module

from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.words import words

LANGUAGES = {
    "ar": "arabic", "ca": "catalan", "cs": "czech", "da": "danish", "de": "german", "el": "greek", "en": "english",
    "es": "spanish", "et": "estonian", "eu": "basque", "fa": "persian", "fi": "finnish", "fr": "french", "ga": "irish",
    "hi": "hindi", "hu": "hungarian", "hy": "armenian", "id": "indonesian", "it": "italian", "lt": "lithuanian",
    "ne": "nepali", "nl": "dutch", "no": "norwegian", "pl": "polish", "pt": "portuguese", "ro": "romanian",
    "ru": "russian", "sr": "serbian", "sv": "swedish", "ta": "tamil", "tr": "turkish", "uk": "ukrainian",
}  # fmt: skip
"""Snowball's name for an ISO 639-1 code."""
MAX_LETTERS = 64
"""Nothing longer is a word."""


@lru_cache(maxsize=1 << 16)
def stem_word(word: str, language: str = "en") -> str:
    """`word` is in lower case. It stays whole in a language that Snowball lacks."""
    if language not in LANGUAGES or len(word) > MAX_LETTERS:
        return word
    # snowballstemmer.stemmer() would prefer PyStemmer, of any version. A stemmer has state, so threads share none.
    name = LANGUAGES[language]
    return getattr(import_module(f"snowballstemmer.{name}_stemmer"), f"{name.title()}Stemmer")().stemWord(word)


def read_stems(text: str) -> set[str]:
    """Return the stems of all but the English function words."""
    return {stem_word(word) for word in words(text) if word not in FUNCTION_WORDS}
