"""English function words."""

import tomllib
from pathlib import Path

_CLASSES = tomllib.loads(Path(__file__).with_suffix(".toml").read_text("utf-8"))


def list_words(*classes: str) -> frozenset[str]:
    """Return the words of these classes of grammar.toml."""
    return frozenset(word for name in classes for word in _CLASSES[name].split())


ARTICLES = list_words("articles")
FUNCTION_WORDS = list_words(*_CLASSES) - {"us", "am"}
"""Those two are also a country and a time of day."""
