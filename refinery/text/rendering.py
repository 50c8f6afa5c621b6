"""A document in Markdown as HTML, with what documentation sites add to it: footnotes, notes, tabs and MDX."""

import re
from itertools import pairwise
from typing import Any

_TAB = re.compile(r'^( *)===[+!]* +(?=".*" *$)', re.MULTILINE)
"""Of MkDocs. It is read as a note with that title."""
_SCRIPT = re.compile(r"(?:import|export) ")
_NEED_NO_END = ("br", "hr", "wbr", "p", "li", "dd", "dt", "tr", "td", "th")


def render_html(text: str, *, is_plain: bool = False, is_mdx: bool = False) -> str:
    """In plain text, neither a tag nor an indent means anything. In MDX an indent is no code either."""
    from markdown_it import MarkdownIt
    from mdit_py_plugins.admon import admon_plugin
    from mdit_py_plugins.footnote import footnote_plugin

    parser = MarkdownIt("commonmark", {"html": not is_plain}).enable("table")
    if is_plain:
        return parser.disable(["code", "emphasis"]).render(text)
    parser.enable("strikethrough").use(admon_plugin).use(footnote_plugin, inline=False).disable(["code"] * is_mdx)
    notes: dict[str, Any] = {}
    tokens = parser.parse(_TAB.sub(r"\1!!! tab ", text), notes)
    for before, token in pairwise(tokens):
        if token.type != "inline" or not token.children:
            continue
        _show_lone_tags(token.children)
        if before.type == "admonition_title_open":  # so it stays with its text
            token.children[-1].content += ":"
        elif is_mdx and before.type == "paragraph_open" and before.level == 0 and _SCRIPT.match(token.content):
            token.children = []
    return parser.renderer.render(tokens, parser.options, notes)


def _show_lone_tags(tokens: list[Any]) -> None:
    """A bare tag that its paragraph does not close is meant as text: /home/<user>/data, "add a <script> tag"."""
    tags = {token.content.lower() for token in tokens if token.type == "html_inline"}
    for token in tokens:
        bare = token.type == "html_inline" and re.fullmatch(r"<([\w-]+)>", token.content.lower())
        if bare and bare[1] not in _NEED_NO_END and f"</{bare[1]}>" not in tags:
            token.type = "text"
