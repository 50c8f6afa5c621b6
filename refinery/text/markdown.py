"""Markdown in an answer: its blocks, the marks of its lists, its fenced code, and its words without decoration.

markdown-it-py reads the blocks. The other three are patterns, since people and models do not keep to CommonMark: they
write "•" and "Step 2:", open a fence within a line, and mean no emphasis by 2*3*4.
"""

import re
from collections.abc import Callable, Collection
from functools import cache
from typing import Literal, NamedTuple

BlockKind = Literal["heading", "table", "fence", "hr"]
ListStyle = Literal["bullet", "number", "step", "letter"]
UNLETTERED: tuple[ListStyle, ...] = ("bullet", "number", "step")
"""A letter may be what a text says: "b) Paris"."""
FENCED_CODE = re.compile(r"```(?P<language>[\w+#-]*)[ \t]*\r?\n(?P<code>.*?)```", re.DOTALL)
CODE = re.compile(r"```.*?```|`[^`\n]+`", re.DOTALL)
"""Fenced or inline."""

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
_LIST_MARK = re.compile(
    r"""
    ^[ \t]*+(?P<decoration>(?:\#{1,6}[ \t]+)?(?:\*\*)??)(?P<bold>\*\*)?
    (?: (?P<bullet>(?<!\*)[-*+•‣·–]) | (?P<number>\d{1,3}[.)]|\(\d{1,3}\)) | (?P<step>(?i:step)\ \d{1,3}[.):])
      | (?P<letter>[a-z][.)]|\([a-z]\)) )
    (?(bold)\*\*)
    (?: [^\S\r\n]+(?=\S) | (?(step)[ \t]*(?=\r?$)|(?!))
      | (?<=•)(?=\S) | (?<=\d[.)])(?=[^\W\d]|\*\*\w) | (?<=-)(?=[^\W\da-z][^\W\d]) )  # not -5 or -x
    """,
    re.MULTILINE | re.VERBOSE,
)
_LINE_END = re.compile(r"\r\n?|\n")


class Block(NamedTuple):
    kind: BlockKind
    start: int
    end: int
    """Offsets of its whole lines."""


class ListMark(NamedTuple):
    style: ListStyle
    text: str
    line_start: int
    start: int
    """With its indent, unless a heading's or bold text's marks stand between."""
    end: int
    """Where the item's text begins."""


def read_blocks(text: str, *kinds: BlockKind) -> list[Block]:
    """Return the blocks of these kinds in their order, also those within lists and quotes."""
    starts = [0, *(end.end() for end in _LINE_END.finditer(text)), len(text)]
    blocks = ((token.type.removesuffix("_open"), token.map) for token in _load_parser()(text))
    return [Block(kind, starts[lines[0]], starts[lines[1]]) for kind, lines in blocks if kind in kinds and lines]


@cache
def _load_parser() -> Callable[[str], list]:
    from markdown_it import MarkdownIt

    # In an answer, what follows a tag or an indent is still Markdown, and a line above "---" is no heading.
    return MarkdownIt("commonmark").enable("table").disable(["inline", "html_block", "code", "lheading"]).parse


def split_cells(row: str) -> list[str]:
    """Split a table's row, given without its outer pipes, at those that are not escaped. Cells keep their spaces."""
    return re.split(r"(?<!\\)\|", row)


def find_list_marks(text: str, styles: Collection[ListStyle] = UNLETTERED) -> list[ListMark]:
    """Return the marks that open a line, outside fences and rules such as "* * *"."""
    marks = []
    for match in _LIST_MARK.finditer(text):
        if style := next((style for style in styles if match[style]), None):
            start = match.end("decoration") if match["decoration"] else match.start()
            marks.append(ListMark(style, match[style], match.start(), start, match.end()))
    if not marks or not any(sign in text for sign in ("```", "~~~", "* *", "- -")):
        return marks
    hidden = {place for block in read_blocks(text, "fence", "hr") for place in range(block.start, block.end)}
    return [mark for mark in marks if mark.line_start not in hidden]


def strip_list_marks(text: str, styles: Collection[ListStyle] = UNLETTERED) -> str:
    marks = find_list_marks(text, styles)
    starts, ends = [0, *(mark.end for mark in marks)], [*(mark.start for mark in marks), len(text)]
    return "".join(text[start:end] for start, end in zip(starts, ends, strict=True))


def strip_fence(text: str, languages: Collection[str] | None = None) -> str:
    """Return the code if the whole text is one fence, unnamed or in one of the languages; else the text."""
    fenced = FENCED_CODE.fullmatch(text.strip())
    is_wanted = fenced and (languages is None or fenced["language"].lower() in ("", *languages))
    return (fenced["code"] if fenced and is_wanted else text).strip()


def strip_markdown(text: str) -> str:
    """Lists and tables stay, since a prompt may ask for them. So do products and names with underscores."""
    text = _MARKS.sub("", _QUOTE.sub("", text))
    for wrapper in _WRAPPERS:
        text = wrapper.sub(r"\g<kept>", text)
    return text
