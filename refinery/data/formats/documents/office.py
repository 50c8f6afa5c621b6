"""Word files, slides, OpenDocument, EPUB and reStructuredText become HTML by xberg.

Most of these are archives of XML. What xberg would misread is first rewritten there: text that is withdrawn, a raised
number, a merged cell. What it has no form for (a title, code, a line break) passes through it as a mark in the text.
"""

import asyncio
import re
import zipfile
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from html import escape
from io import BytesIO
from pathlib import Path
from typing import Any

from refinery.data import limits
from refinery.data.formats.documents.blocks import MAX_SPAN, MONOSPACED, WITHDRAWN, note_unread
from refinery.data.formats.documents.passages import Unreadable, check_unpacked
from refinery.versions import needed_by

MEDIA_TYPES = {
    ".docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
    ".pptx": "application/vnd.openxmlformats-officedocument.presentationml.presentation",
    ".odt": "application/vnd.oasis.opendocument.text",
    ".odp": "application/vnd.oasis.opendocument.presentation",
    ".epub": "application/epub+zip",
    ".rst": "text/x-rst",
}
TEXT_PARTS = (".xml", ".rels", ".opf", ".ncx", ".xhtml", ".html", ".htm", "mimetype")
"""Of an archive. Pictures, fonts and embedded files are not even unpacked."""
CODE_STYLES = ("source code", "code", "html preformatted")
TITLE, CODE, BREAK, INNER = "⟪title⟫", "⟪code⟫", "⟪break⟫", "⟪inner⟫"
W = "{http://schemas.openxmlformats.org/wordprocessingml/2006/main}"
SLIDE = "{http://schemas.openxmlformats.org/presentationml/2006/main}"
DRAWING = "{http://schemas.openxmlformats.org/drawingml/2006/main}"
OPEN_STYLE = "{urn:oasis:names:tc:opendocument:xmlns:style:1.0}"
OPEN_TEXT = "{urn:oasis:names:tc:opendocument:xmlns:text:1.0}"


def convert_office(path: Path) -> str:
    suffix = path.suffix.lower()
    with needed_by(f"a {suffix} file"):
        import xberg
    if suffix == ".rst":
        check_unpacked(path.stat().st_size)
    data = path.read_bytes() if suffix == ".rst" else _repack(path)
    settings = xberg.ExtractionConfig(
        output_format="html",
        use_cache=False,
        disable_ocr=True,
        mime_detection_policy="trust_extension",
        content_filter=xberg.ContentFilterConfig(
            include_footnotes=True, include_hidden_text=False, include_comments=False
        ),
        security_limits=xberg.SecurityLimits(max_table_cells=limits.CELLS),
    )
    source = xberg.ExtractInput(kind="bytes", bytes=data, mime_type=MEDIA_TYPES[suffix])
    (document,) = asyncio.run(xberg.extract(source, settings)).results
    warnings = [each.message for each in document.processing_warnings or [] if each.source != "page_boundaries"]
    return "".join(map(note_unread, warnings)) + _replace_marks(document.content)


def _replace_marks(html: str) -> str:
    def format_code(lines: re.Match[str]) -> str:
        texts = [bytes.fromhex(each).decode() for each in re.findall(f"{CODE}([0-9a-f]*)", lines[0])]
        return f"<pre>{escape(chr(10).join(texts))}</pre>"

    html = re.sub(rf"(?:<p>{CODE}[0-9a-f]*</p>\s*)+", format_code, html)
    # An inner list with a numbering of its own comes after its outer one, not in it.
    html = re.sub(rf"(?s)(</[uo]l>)\s*(<([uo]l)[^>]*>\s*<li>{INNER}.*?</\3>)", r"\2\1", html).replace(INNER, "")
    return html.replace(f"<h1>{TITLE}", "<h1 class=title>").replace(TITLE, "").replace(BREAK, "<br>")


def _repack(path: Path) -> bytes:
    from lxml import etree

    with path.open("rb") as file:
        if file.read(4) == b"\xd0\xcf\x11\xe0":
            raise Unreadable(f"it is encrypted, or in an old format; save it as {path.suffix} without a password")
    with zipfile.ZipFile(path) as archive:
        wanted = [part for part in archive.infolist() if part.filename.lower().endswith(TEXT_PARTS)]
        check_unpacked(sum(part.file_size for part in wanted))
        parts = {part.filename: archive.read(part) for part in wanted}
    if b"encryption-data" in parts.get("META-INF/manifest.xml", b""):
        raise Unreadable("it is encrypted; save it without a password")

    def parse(name: str) -> Any:
        return etree.fromstring(parts.get(name, b"<none/>"), etree.XMLParser(resolve_entities=False))

    rewrites: dict[str, Callable[[Any], None]] = {
        r"word/document\d*\.xml": lambda root: _rewrite_word(root, parse("word/styles.xml")),
        r"ppt/slides/[^/]+\.xml": _rewrite_slide,
        r"content\.xml": lambda root: _rewrite_open_document(root, parse("styles.xml")),
        r".*\.x?html?": _rewrite_chapter,
    }
    packed = BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, content in parts.items():
            rewrite = next((each for pattern, each in rewrites.items() if re.fullmatch(pattern, name)), None)
            if rewrite:
                with suppress(etree.XMLSyntaxError):  # xberg tells whether the part can be read
                    root = parse(name)
                    rewrite(root)
                    content = etree.tostring(root.getroottree(), encoding="utf-8")
            archive.writestr(name, content)
    return packed.getvalue()


# ---- Word


def _get_value(element: Any, path: str, default: str = "") -> str:
    found = element.find("/".join(W + name for name in path.split("/")))
    return default if found is None else found.get(f"{W}val", "")


def _make_text(run: Any, text: str) -> Any:
    element = run.makeelement(f"{W}t")
    element.text = text
    return element


def _rewrite_word(root: Any, styles: Any) -> None:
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


# ---- others


def _rewrite_slide(root: Any) -> None:
    if root.get("show") in ("0", "false"):
        root.find(f".//{SLIDE}spTree").clear()
    for look in list(root.iter(f"{DRAWING}rPr")):
        text = look.getparent().find(f"{DRAWING}t")
        if text is None:
            continue
        if look.get("strike", "noStrike") != "noStrike":
            text.text = ""
        elif re.match("[1-9]", look.get("baseline", "")):
            text.text = f"^{text.text or ''}"
        look.clear()  # xberg would write bold type as Markdown does


def _rewrite_open_document(root: Any, styles: Any) -> None:
    looks: dict[str, dict[str, str]] = {}
    for style in (*styles.iter(f"{OPEN_STYLE}style"), *root.iter(f"{OPEN_STYLE}style")):
        look = dict(looks.get(style.get(f"{OPEN_STYLE}parent-style-name", ""), {}))
        for own in style.iter(f"{OPEN_STYLE}text-properties"):
            look.update(own.attrib)
        looks[style.get(f"{OPEN_STYLE}name")] = look
    for element in list(root.iter(f"{OPEN_TEXT}span", f"{OPEN_TEXT}p")):
        look = looks.get(element.get(f"{OPEN_TEXT}style-name", ""), {})
        if (
            look.get(f"{OPEN_TEXT}display") == "none"
            or look.get(f"{OPEN_STYLE}text-line-through-style", "none") != "none"
        ):
            element.clear(keep_tail=True)
        elif re.match("super|[1-9]", look.get(f"{OPEN_STYLE}text-position", "")):
            element.text = f"^{element.text or ''}"


def _rewrite_chapter(root: Any) -> None:
    for element in root.xpath("//*[@hidden or @style]"):
        if "hidden" in element.attrib or WITHDRAWN.search(element.get("style", "")):
            element.clear(keep_tail=True)
    notes = {f"#{each.get('id')}": each for each in root.xpath("//*[@id]")}
    for mark in root.xpath("//*[@*[local-name()='type']='noteref' or @role='doc-noteref']"):
        note = notes.pop(mark.get("href"), None)  # one in another chapter keeps its mark
        if note is not None:
            for back in note.xpath(".//*[@role='doc-backlink']"):
                back.clear(keep_tail=True)
        text = " ".join("".join((mark if note is None else note).itertext()).split())
        mark.clear(keep_tail=True)
        mark.text = f" ({text})"
        if note is not None:
            note.clear(keep_tail=True)
