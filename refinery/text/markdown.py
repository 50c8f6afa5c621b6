"""Remove Markdown's decoration from an answer, so that a rule on its words reads the same with and without it."""

import re

_EMPHASIS = (
    r"(?<![\w*])\*\*(?P<kept>[^\s*](?: \*\* |[^*]|\*(?!\*))*+)(?<=\S)\*\*(?![\w*])",
    r"(?<![\w*])(\*{1,3})(?P<kept>[^\s*](?: \*\*? |[^*])*+)(?<=\S)\1(?![\w*])",
    r"(?<!\w)(_{1,3})(?P<kept>[^\s_](?:[^_]|\B_(?=[^\W_]))*+)(?<=\S)\1(?!\w)",
)
_LINK = r"(?<![\w\]])!?\[(?P<kept>[^\[\]\n]+)\]\([^()\s]*\)"
_WRAPPERS = [re.compile(pattern) for pattern in (_LINK, *_EMPHASIS)]
_QUOTE = re.compile(r"^ {0,3}(?:> ?)+", re.MULTILINE)
_MARKS = re.compile(
    r"""
      ^[ \t]*+(?:`{3,}+|~{3,}+)[\w+#-]*+[ \t\r]*+$\n?  # a fence
    | ^\ {0,3}(?:[-*_=]\ ?){3,}+\r?$\n?               # a rule, or a heading's underline
    | ^\#{1,6}[ \t]+                                  # a heading
    | `+ | ~~ | </?(?:b|i|u|em|strong|code|mark)> | \\(?=[_*.!\#])
    """,
    re.MULTILINE | re.VERBOSE,
)
_LIST_MARK = re.compile(r"^[ \t]*(?:[-*+•]|\d{1,2}[.)])[ \t]+(?=\S)", re.MULTILINE)


def strip_markdown(text: str) -> str:
    """Lists and tables stay, since a prompt may ask for them. So do products and names with underscores."""
    text = _MARKS.sub("", _QUOTE.sub("", text))
    for wrapper in _WRAPPERS:
        text = wrapper.sub(r"\g<kept>", text)
    return text


def read_list_marks(text: str) -> list[str]:
    return [match[0].strip() for match in _LIST_MARK.finditer(text)]


def strip_list_marks(text: str) -> str:
    return _LIST_MARK.sub("", text)
