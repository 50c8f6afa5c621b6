"""Lists, blocks and fences."""

import pytest
from markdown_it import MarkdownIt

from refinery.text.markdown import find_list_marks, read_blocks, strip_fence, strip_list_marks


@pytest.mark.parametrize(
    ("line", "style", "left"),
    [
        ("  - salt", "bullet", "salt"),
        ("•salt", "bullet", "salt"),
        ("12) salt", "number", "salt"),
        ("(1) salt", "number", "salt"),
        ("1.Salt", "number", "Salt"),
        ("1.苹果", "number", "苹果"),
        ("-Salt", "bullet", "Salt"),
        ("**1.** salt", "number", "salt"),
        ("**1. salt**", "number", "**salt**"),
        ("### Step 2: salt", "step", "### salt"),
        ("Step 2:", "step", ""),
        ("b) salt", "letter", "b) salt"),
    ],
)
def test_list_marks(line, style, left):
    assert [mark.style for mark in find_list_marks(f"Pack\n{line}", [style])] == [style]
    assert strip_list_marks(f"Pack\n{line}") == f"Pack\n{left}"


@pytest.mark.parametrize(
    "text",
    [
        "-5 degrees",
        "15.",
        "15.\nSo it is",
        "1.5 kg",
        "1999. Then",
        "9:45",
        "404: gone",
        "-v is short",
        "**bold** x",
        "* * *",
        "```\n- a\n```",
    ],
)
def test_what_is_no_list(text):
    assert not find_list_marks(text)


def test_the_items_of_a_proper_list_are_those_of_commonmark():
    text = "Pack:\n\n1. boots\n   - left\n   + right\n2) map\n\n- - -\n\n~~~\n* code\n~~~\n* last"
    lines = [token.map[0] for token in MarkdownIt().parse(text) if token.type == "list_item_open"]
    assert [text.count("\n", 0, mark.start) for mark in find_list_marks(text)] == lines


def test_blocks_have_their_whole_lines():
    parts = ["# Title\r\n", "```\n# comment\n```\n", "| a | b |\n|---|---|\n| 1 | 2 |"]
    text = f"{parts[0]}Text\n{parts[1]}\n{parts[2]}"
    blocks = read_blocks(text, "heading", "fence", "table")
    assert [(kind, text[start:end]) for kind, start, end in blocks] == [
        *zip(["heading", "fence", "table"], parts, strict=True)
    ]


def test_only_a_whole_fence_of_the_language_is_stripped():
    assert [strip_fence(f"```{name}\r\n1\n```", ["json"]) == "1" for name in ("", "JSON", "sql")] == [True, True, False]
    assert strip_fence("So:\n```\n1\n```").startswith("So")
