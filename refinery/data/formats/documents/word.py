"""Rewrite a Word file's XML so that xberg reads it rightly.

What xberg has no form for (a title, code, a line break) passes through it as a mark in the text.
"""

import re
from copy import deepcopy
from html import escape
from typing import Any

from refinery.data.formats.documents.blocks import MAX_SPAN, MONOSPACED
from refinery.data.formats.documents.passages import check_unpacked

CODE_STYLES = ("source code", "code", "html preformatted")
TITLE, CODE, BREAK, INNER = "⟪title⟫", "⟪code⟫", "⟪break⟫", "⟪inner⟫"
W = "{http://schemas.openxmlformats.org/wordprocessingml/2006/main}"


def replace_marks(html: str) -> str:
    def format_code(lines: re.Match[str]) -> str:
        texts = [bytes.fromhex(each).decode() for each in re.findall(f"{CODE}([0-9a-f]*)", lines[0])]
        return f"<pre>{escape(chr(10).join(texts))}</pre>"

    html = re.sub(rf"(?:<p>{CODE}[0-9a-f]*</p>\s*)+", format_code, html)
    # An inner list with a numbering of its own comes after its outer one, not in it.
    html = re.sub(rf"(?s)(</[uo]l>)\s*(<([uo]l)[^>]*>\s*<li>{INNER}.*?</\3>)", r"\2\1", html).replace(INNER, "")
    return html.replace(f"<h1>{TITLE}", "<h1 class=title>").replace(TITLE, "").replace(BREAK, "<br>")


def _get_value(element: Any, path: str, default: str = "") -> str:
    found = element.find("/".join(W + name for name in path.split("/")))
    return default if found is None else found.get(f"{W}val", "")


def _make_text(run: Any, text: str) -> Any:
    element = run.makeelement(f"{W}t")
    element.text = text
    return element


def rewrite_word(root: Any, styles: Any) -> None:
    names = {style.get(f"{W}styleId"): _get_value(style, "name").lower() for style in styles.iter(f"{W}style")}
    for paragraph in list(root.iter(f"{W}p")):
        style, runs = names.get(_get_value(paragraph, "pPr/pStyle"), ""), list(paragraph.iter(f"{W}r"))
        if style.startswith("toc "):
            paragraph.clear()
        elif _is_code(paragraph, style, runs):
            _mark_code(paragraph, runs)
        elif (text := paragraph.find(f".//{W}t")) is not None:
            is_inner = _get_value(paragraph, "pPr/numPr/ilvl", "0") != "0"
            text.text = TITLE * (style == "title") + INNER * is_inner + (text.text or "")
    for each in list(root.iter(f"{W}br")):
        if each.get(f"{W}type", "textWrapping") == "textWrapping":
            each.getparent().replace(each, _make_text(each, BREAK))
    for table in root.iter(f"{W}tbl"):
        _unmerge_cells(table)


def _is_code(paragraph: Any, style: str, runs: list[Any]) -> bool:
    """In a list or a table, or with text that is withdrawn, a paragraph is read as any other."""
    others = [f"{W}{name}" for name in ("numPr", "vanish", "strike", "dstrike", "footnoteReference")]
    if style.startswith(("list", "heading")) or paragraph.getparent().tag == f"{W}tc":
        return False
    if any(each.get(f"{W}val") not in ("0", "false") for each in paragraph.iter(*others)):
        return False
    fonts = [run.find(f"{W}rPr/{W}rFonts") for run in runs]
    is_monospaced = all(font is not None and MONOSPACED.search(font.get(f"{W}ascii", "")) for font in fonts)
    return style in CODE_STYLES or (bool(runs) and is_monospaced)


def _mark_code(paragraph: Any, runs: list[Any]) -> None:
    """In hexadecimal digits, since xberg squeezes white space."""
    signs = {f"{W}br": "\n", f"{W}tab": "\t"}
    code = "".join(signs.get(each.tag) or each.text or "" for run in runs for each in run.iter(f"{W}t", *signs))
    paragraph.clear()
    paragraph.append(paragraph.makeelement(f"{W}r"))
    paragraph[0].append(_make_text(paragraph, CODE + code.encode().hex()))


def _unmerge_cells(table: Any) -> None:
    """A merged cell stands in each of its places."""
    from lxml import etree

    above: list[Any] = []
    copied = 0
    for row in table.findall(f"{W}tr"):
        cells: list[Any] = []
        for cell in row.findall(f"{W}tc"):
            goes_on = _get_value(cell, "tcPr/vMerge", "restart") != "restart" and len(cells) < len(above)
            origin = above[len(cells)] if goes_on else cell
            span = min(int(_get_value(cell, "tcPr/gridSpan") or 1), MAX_SPAN)
            cell[:] = [each for each in cell if each.tag != f"{W}tcPr"]
            if goes_on or span > 1:
                copied += span * len(etree.tostring(origin, method="text", encoding="utf-8"))
                check_unpacked(copied)
                for _ in range(span):
                    cell.addprevious(deepcopy(origin))
                row.remove(cell)
            cells += [origin] * span
        above = cells
