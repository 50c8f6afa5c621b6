"""The spans of a text that a program reads, and that must stay letter for letter: code, addresses and placeholders."""

import re
from typing import Literal, NamedTuple, cast

from refinery.text.markdown import CODE

SpanKind = Literal["code", "address", "placeholder"]

_IN_URL = r"[\w\-~:/?#@!$&+,;=.%]"
_URL_TAIL = rf"(?:{_IN_URL}|\({_IN_URL}*\))*(?:[\w/=#]|\({_IN_URL}*\))"
"""A mark at the end belongs to the sentence."""
_NAME = r"[A-Za-z_][\w.]{0,63}"
_SPANS = re.compile(
    rf"""
      (?P<code>{CODE.pattern})
    | (?P<address>
          \b(?:https?://|www\.){_URL_TAIL}
        | (?<![\w.+-])[\w.+-]{{1,64}}@[\w-]+(?:\.[\w-]+)+
        | (?<![\w.-])(?:[a-z0-9-]{{1,63}}\.){{1,4}}(?:com|org|net|edu|gov)\b(?:/{_URL_TAIL})?
      )
    | (?P<placeholder>
          \{{\{{[^{{}}\n]{{1,64}}\}}\}}
        | (?<![\w}}^\\])\$?\{{(?:{_NAME}|\d)?(?::[^{{}}\s]{{1,8}})?\}}   # not LaTeX's \text{{cm}}
        | (?<![\w%])%(?:\({_NAME}\)|\d\$)?(?:\.\d)?[sdf]\b
      )
    """,
    re.VERBOSE | re.DOTALL | re.ASCII,
)


class Span(NamedTuple):
    kind: SpanKind
    text: str
    start: int
    end: int


def find_literals(text: str) -> list[Span]:
    return [Span(cast(SpanKind, match.lastgroup), match[0], *match.span()) for match in _SPANS.finditer(text)]


def read_literals(text: str, kind: SpanKind) -> set[str]:
    return {span.text for span in find_literals(text) if span.kind == kind}


def strip_literals(text: str) -> str:
    """Return the prose around them."""
    return _SPANS.sub(" ", text)
