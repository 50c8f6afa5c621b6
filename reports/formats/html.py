"""Renders blocks as one self-contained HTML file, which fetches no fonts, images or URLs.

The template page.html escapes every value. The content security policy allows one script, identified by its digest, and
no requests, so even an escaping bug could not execute a row's text. Everything is readable without the script; it adds
table sorting and filtering, the item browser and the theme switch.
"""

import base64
import hashlib
import json
import re
from collections.abc import Sequence
from functools import cache
from importlib.resources import files
from typing import Any

from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from reports import numbers
from reports.blocks import Block, Explorer, Figure, Heading, clean, numbered, plain, slug, spans
from reports.charts import svg

POLICY = (
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{}'; base-uri 'none'; form-action 'none'; "
    "frame-src 'none'; object-src 'none'"
)
WIDE = 6
"""Tables with at least this many columns may be wider than the text."""
_DARK = re.compile(r"@media screen and \(prefers-color-scheme: dark\) \{\s*:root \{(.*?)\}\s*\}", re.DOTALL)


def _file(name: str) -> str:
    return files("reports.formats").joinpath(name).read_text("utf-8")


def script() -> str:
    """Return the page's only script, exactly as it appears between its tags."""
    return "\n" + _file("page.js")


def colours() -> str:
    """Return the CSS for colours and typefaces. Dark colours apply if the reader's system prefers them or the reader
    selects them on the page."""
    text = _file("colours.css")
    dark = _DARK.search(text)
    assert dark is not None
    both = (
        f'@media screen and (prefers-color-scheme: dark) {{ :root:not([data-theme="light"]) {{{dark[1]}}} }}\n'
        f'@media screen {{ :root[data-theme="dark"] {{ color-scheme: dark; {dark[1]}}} }}'
    )
    return text[: dark.start()] + both + text[dark.end() :]


def style() -> str:
    """The report's style sheet."""
    return colours() + _file("style.css")


@cache
def _macros() -> Any:
    """The macros of page.html."""
    found = Environment(
        autoescape=True,
        undefined=StrictUndefined,
        loader=PackageLoader("reports", "formats"),
        finalize=lambda value: value if isinstance(value, Markup) else clean(str(value)),
    )
    found.globals["wide"] = WIDE
    found.filters |= {"kind": lambda one: type(one).__name__, "spans": spans, "plain": plain, "slug": slug,
                      "items": _items}  # fmt: skip
    return found.get_template("page.html").module


def render(title: str, lines: Sequence[str], blocks: Sequence[Block], folded: Sequence[Block] = ()) -> str:
    """The page: title, lines of facts under it, and the blocks. The sections of `folded` open on demand."""
    code = script()
    digest = base64.b64encode(hashlib.sha256(code.encode()).digest()).decode()
    page = Page()
    body = Markup(page.sections(blocks) + page.sections(folded, is_folded=True))
    return str(_macros().document(title, lines, body, POLICY.format(digest), style(), code))


def render_chart(figure: Figure) -> str:
    """Return the wide drawing as an SVG file with the page's colours."""
    assert figure.chart is not None
    wide = figure.chart("c", figure.title, figure.description).partition("</svg>")[0]
    sheet = f"{_file('colours.css')}:root {{ background: var(--paper); font-family: var(--sans); }}"
    opening = f'<svg xmlns="http://www.w3.org/2000/svg" width="{svg.WIDE}"'
    return f"{opening}{wide.removeprefix('<svg')}<style>{sheet}</style></svg>\n"


class Page:
    """The state of one document; gives each heading and figure a unique id."""

    def __init__(self) -> None:
        self._taken: set[str] = {"content", "theme"}

    def sections(self, blocks: Sequence[Block], *, is_folded: bool = False) -> str:
        """HTML of the blocks; each heading of level 2 opens a `<section>`."""
        sections: list[tuple[Heading | None, list[Block]]] = [(None, [])]
        for block in blocks:
            if isinstance(block, Heading) and block.level == 2:
                sections.append((block, []))
            else:
                sections[-1][1].append(block)
        return "".join(str(_macros().section(heading, inside, self, is_folded)) for heading, inside in sections)

    def anchor(self, text: str) -> str:
        """An id that no other element has."""
        anchor = slug(text)
        if anchor in self._taken:
            anchor = numbered(anchor, self._taken)
        self._taken.add(anchor)
        return anchor


def _items(one: Explorer) -> str:
    """The items as JSON; the value of an arm that was not measured is null."""
    sets = [
        {
            "name": each.name,
            "changed": each.changed,
            "items": [
                {
                    "id": item.id,
                    "prompt": clean(item.prompt),
                    "target": clean(item.target),
                    "answers": list(map(clean, item.answers)),
                    "values": [value if numbers.known(value) else None for value in item.values],
                    "marks": list(map(numbers.mark, item.values)),
                }
                for item in each.items
            ],
        }
        for each in one.sets
    ]
    return json.dumps({"arms": list(one.arms), "sets": sets}, ensure_ascii=False, separators=(",", ":"))
