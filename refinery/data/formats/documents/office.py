"""Word files, slides, OpenDocument, EPUB and reStructuredText become HTML by xberg.

Most of these are archives of XML. What xberg would misread is first rewritten there: text that is withdrawn, a raised
number, a merged cell.
"""

import asyncio
import re
import zipfile
from collections.abc import Callable
from contextlib import suppress
from io import BytesIO
from pathlib import Path
from typing import Any

from refinery.data import limits
from refinery.data.formats.documents.blocks import WITHDRAWN, note_unread
from refinery.data.formats.documents.passages import Unreadable, check_unpacked
from refinery.data.formats.documents.word import replace_marks, rewrite_word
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
    return "".join(map(note_unread, warnings)) + replace_marks(document.content)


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
        r"word/document\d*\.xml": lambda root: rewrite_word(root, parse("word/styles.xml")),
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
