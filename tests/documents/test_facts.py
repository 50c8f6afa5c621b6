"""A passage states what its document shows: nothing that was withdrawn, and nothing is lost without a word."""

import os
import re
import sys
import zipfile
from pathlib import Path

import pytest
from docx import Document
from docx.oxml import parse_xml
from reportlab.pdfgen.canvas import Canvas

from refinery.data import files, limits
from refinery.data.formats.documents import converting
from refinery.files.outputs import cache_folder
from tests.documents.test_reading import in_an_empty_folder, read, read_text, write_pdf  # noqa: F401

FEE = "The fee is 55 euros for 10^5 cells."


def pack(name, parts):
    with zipfile.ZipFile(name, "w") as archive:
        for part, text in parts.items():
            archive.writestr(part, text)


def write_word():
    document = Document()
    paragraph = document.add_paragraph("The fee is ")
    paragraph.add_run("40").font.strike = True
    paragraph.add_run("not ").font.hidden = True
    document.add_comment(paragraph.add_run("55 euros for 10"), text="Too dear.")
    paragraph.add_run("5").font.superscript = True
    paragraph.add_run(" cells.")
    document.save("fee.docx")
    return "fee.docx"


def write_slides():
    office, package = (
        "http://schemas.openxmlformats.org/officeDocument/2006",
        "http://schemas.openxmlformats.org/package",
    )
    spaces = 'xmlns:p="http://schemas.openxmlformats.org/presentationml/2006/main"'
    spaces += f' xmlns:a="http://schemas.openxmlformats.org/drawingml/2006/main" xmlns:r="{office}/relationships"'

    def format_slide(runs, show):
        text = "".join(f"<a:r><a:rPr {look}/><a:t>{words}</a:t></a:r>" for words, look in runs)
        title = '<p:nvSpPr><p:nvPr><p:ph type="title"/></p:nvPr></p:nvSpPr>'
        shape = f"<p:sp>{title}<p:txBody><a:p><a:r><a:t>Fees</a:t></a:r></a:p></p:txBody></p:sp>"
        shape += f"<p:sp><p:txBody><a:p>{text}</a:p></p:txBody></p:sp>"
        return f'<p:sld {spaces} show="{show}"><p:cSld><p:spTree>{shape}</p:spTree></p:cSld></p:sld>'

    runs = [("The fee is ", ""), ("40", 'strike="sngStrike"'), ("55 euros for 10", ""), ("5", 'baseline="30000"')]
    links = (
        f'<Relationship Id="r{n}" Type="{office}/relationships/slide" Target="slides/slide{n}.xml"/>' for n in "12"
    )
    slides = '<p:sldIdLst><p:sldId id="256" r:id="r1"/><p:sldId id="257" r:id="r2"/></p:sldIdLst>'
    parts = {
        "ppt/presentation.xml": f"<p:presentation {spaces}>{slides}</p:presentation>",
        "ppt/_rels/presentation.xml.rels": f'<Relationships xmlns="{package}/2006/relationships">{"".join(links)}'
        "</Relationships>",
        "ppt/slides/slide1.xml": format_slide([*runs, (" cells.", "")], 1),
        "ppt/slides/slide2.xml": format_slide([("It was free.", "")], 0),
    }
    pack("fee.pptx", parts)
    return "fee.pptx"


def write_open_document():
    spaces = " ".join(f'xmlns:{n}="urn:oasis:names:tc:opendocument:xmlns:{n}:1.0"' for n in ("office", "text", "style"))
    looks = {"40": 'style:text-line-through-style="solid"', "not": 'text:display="none"'}
    looks["5"] = 'style:text-position="super 58%"'
    style = '<style:style style:name="T{}" style:family="text"><style:text-properties {}/></style:style>'
    spans = (f'<text:span text:style-name="T{text}">{text}</text:span>' for text in looks)
    body = "<text:p>The fee is {}{}55 euros for 10{} cells.</text:p>".format(*spans)
    styles = (
        f"<office:automatic-styles>{''.join(style.format(*each) for each in looks.items())}</office:automatic-styles>"
    )
    named = styles.replace("automatic-", "").replace('"T', '"Named')
    styles = re.sub(
        r'name="T(40|5)"(.*?)>.*?</style:style>', r'name="T\1"\2 style:parent-style-name="Named\1"/>', styles
    )
    content = f"{styles}<office:body><office:text>{body}</office:text></office:body>"
    parts = {"content.xml": f"<office:document-content {spaces}>{content}</office:document-content>"}
    parts["styles.xml"] = f"<office:document-styles {spaces}>{named}</office:document-styles>"
    pack("fee.odt", {"mimetype": "application/vnd.oasis.opendocument.text"} | parts)
    return "fee.odt"


def write_book(body='<p>The fee is <del>40</del>55 euros for 10<sup>5</sup> cells.</p><p hidden="">It was free.</p>'):
    space = "urn:oasis:names:tc:opendocument:xmlns:container"
    root = '<rootfiles><rootfile full-path="b.opf" media-type="application/oebps-package+xml"/></rootfiles>'
    item = '<manifest><item id="a" href="a.xhtml" media-type="application/xhtml+xml"/></manifest>'
    parts = {
        "mimetype": "application/epub+zip",
        "META-INF/container.xml": f'<container xmlns="{space}">{root}</container>',
        "b.opf": f'<package xmlns="http://www.idpf.org/2007/opf">{item}<spine><itemref idref="a"/></spine></package>',
        "a.xhtml": f'<html xmlns="http://www.w3.org/1999/xhtml"><body>{body}</body></html>',
    }
    pack("fee.epub", parts)
    return "fee.epub"


def write_paragraph_pdf():
    from reportlab.platypus import Paragraph, SimpleDocTemplate

    text = "The fee is <strike>40</strike> 55 <u>euros</u> for 10<super rise=3.5 size=7>5</super> cells."
    SimpleDocTemplate("fee.pdf").build([Paragraph(text)])
    return "fee.pdf"


@pytest.mark.parametrize("write", [write_word, write_slides, write_open_document, write_book, write_paragraph_pdf])
def test_withdrawn_text_is_left_out_and_a_raised_number_is_marked(write):
    assert [text for _, text in read(write())] == [FEE]


@pytest.mark.parametrize(
    ("name", "old"),
    [("a.md", "~~40~~"), ("a.html", "<s>40</s>"), ("a.html", "<b style='text-decoration: line-through'>40</b>")],
)
def test_so_it_is_in_markup(name, old):
    assert read_text(name, f"The fee is {old}55 euros for 10<sup>5</sup> cells.") == [("a", FEE)]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.md", "# Leave\n\nStaff get 30 days.[^1]\n\n# Cars\n\nPark here.\n\n[^1]: Interns get 20."),
        ("a.rst", "Leave\n=====\n\nStaff get 30 days.[1]_\n\n.. [1] Interns get 20.\n\nCars\n====\n\nPark here.\n"),
    ],
)
def test_a_footnote_stays_with_its_sentence(name, text):
    (_, leave), cars = read_text(name, text)
    assert leave.startswith("Staff get 30 days.") and leave.endswith(" (Interns get 20.)")
    assert cars == ("a > Cars", "Park here.")


def test_so_does_one_in_a_book():
    marks = [f'<a href="{place}" role="doc-noteref">1</a>' for place in ("#n", "b.xhtml#n")]
    body = '<p>It costs 5{} or 6{}.</p><aside id="n"><p>Or less.</p></aside>'.format(*marks)
    assert [text for _, text in read(write_book(body))] == ["It costs 5 (Or less.) or 6 (1)."]


def test_an_included_file_is_named_and_not_read():
    Path("other.txt").write_text("Private words.")
    cause, passage = read_text("a.rst", "It is open.\n\n.. include:: other.txt\n")
    assert "other.txt" in cause and passage == ("a", "It is open.")


def test_word_keeps_equations_list_numbers_line_breaks_and_merged_cells_but_not_its_contents():
    document = Document()
    document.styles.add_style("toc 1", 1)
    document.add_paragraph("Steps 1", "toc 1")
    document.add_heading("Steps")
    document.add_paragraph("Close it.", "List Number")
    inner = document.add_paragraph("By hand.", "List Bullet")._p.get_or_add_pPr().get_or_add_numPr()
    inner.get_or_add_ilvl().val, inner.get_or_add_numId().val = 1, 1
    math = '<m:oMath xmlns:m="http://schemas.openxmlformats.org/officeDocument/2006/math"><m:r><m:t>Q=3</m:t></m:r>'
    document.add_paragraph("Wait.\nThen set ")._p.append(parse_xml(math + "</m:oMath>"))
    document.add_paragraph("Open it.", "List Number")
    table = document.add_table(3, 3)
    table.cell(1, 0).merge(table.cell(2, 0))
    table.cell(1, 1).merge(table.cell(1, 2))
    for place, text in {(0, 0): "Day", (0, 1): "A", (0, 2): "B", (1, 0): "Mon", (1, 1): "9", (2, 2): "7"}.items():
        table.cell(*place).text = text
    document.save("a.docx")
    assert read("a.docx")[0][1].split("\n\n") == [
        *("1. Close it.\n   - By hand.", "Wait.\nThen set Q=3", "2. Open it."),
        "| Day | A | B |\n| --- | --- | --- |\n| Mon | 9 | 9 |\n| Mon |  | 7 |",
    ]


def test_a_merged_cell_of_a_pdf_moves_no_other():
    from reportlab.platypus import SimpleDocTemplate, Table

    rows = [["Day", "Morning", "Evening"], ["Mon", "9", "18"], ["", "10", ""], ["Tue", "closed", ""]]
    style = [("GRID", (0, 0), (-1, -1), 0.5, "black"), ("SPAN", (0, 1), (0, 2)), ("SPAN", (1, 3), (2, 3))]
    SimpleDocTemplate("a.pdf").build([Table(rows, style=style)])
    assert read("a.pdf")[0][1].split("\n")[2:] == ["| Mon | 9 | 18 |", "| Mon | 10 |  |", "| Tue | closed | closed |"]


@pytest.mark.parametrize(("angle", "x", "y"), [(90, 100, -150), (180, -500, -300), (270, -700, 300)])
def test_a_turned_page_is_read_and_a_stamp_in_the_margin_is_not(angle, x, y):
    canvas = Canvas("a.pdf")
    canvas.drawString(72, 700, "The mower is stored under a roof.")
    canvas.rotate(90)
    canvas.drawString(300, -20, "Archive copy")
    canvas.showPage()
    canvas.rotate(angle)
    canvas.drawString(x, y, "The belt is replaced even if it")
    canvas.drawString(x, y - 14, "shows no wear.")
    canvas.save()
    assert " ".join(read("a.pdf")[0][1].split()) == (
        "The mower is stored under a roof. The belt is replaced even if it shows no wear."
    )


def test_a_page_that_unpacks_past_the_limit_is_named(monkeypatch):
    monkeypatch.setattr(limits, "PROSE_BYTES", 1_000_000)
    canvas = Canvas("a.pdf")
    canvas.drawString(72, 700, "The first page is fine.")
    canvas.showPage()
    canvas.addLiteral(" " * 2_000_000)
    canvas.drawString(72, 700, "The second is not.")
    canvas.save()
    cause, passage = read("a.pdf")
    assert "pages (2)" in cause and "limit of 1 MB" in cause and passage[1] == "The first page is fine."


def test_a_page_is_read_in_the_encoding_that_it_declares_unless_it_is_utf8():
    page = "<meta charset=iso-8859-2><p>Każdy może wypożyczyć pięć książek."
    for encoding in ("iso-8859-2", "utf-8"):
        Path("a.html").write_text(page, encoding)
        assert read("a.html") == [("a", page.partition("<p>")[2])]


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("a.md", "Put <script> in /home/<user>.\n\nIt is <b>free</b>.", "Put <script> in /home/<user>.\n\nIt is free."),
        ("a.md", '=== "Linux"\n\n    It works.\n\n!!! note\n\n    Wait.', "Linux:\n\nIt works.\n\nNote:\n\nWait."),
        ("a.mdx", 'import Tab from "x";\n\n<Tab label="Linux">\n\n    It works.\n\n</Tab>', "Linux:\n\nIt works."),
    ],
)
def test_markdown_is_read_as_its_site_shows_it(name, text, expected):
    assert read_text(name, text) == [("a", expected)]


def test_each_part_of_a_long_table_has_its_header_and_the_line_that_announces_it():
    rows, top = [f"| Tree {n} | {n} |" for n in range(35)], "Prices:\n\n| Tree | Euros |\n| --- | --- |\n"
    parts = [text for _, text in read_text("a.md", top + "\n".join(rows))]
    assert all(part.startswith(top) for part in parts)
    cut = [part.removeprefix(top).split("\n") for part in parts]
    assert [row for part in cut for row in part] == rows and max(map(len, cut)) <= 10


@pytest.mark.parametrize("text", ["so then we go on " * 300, "然后我们继续" * 600, "- It is one\n  - of many\n" * 200])
def test_a_transcript_and_a_long_list_are_cut_and_lose_nothing(text):
    parts = [part for _, part in read_text("a.md", text)]
    assert len(parts) >= 5 and "".join("".join(parts).split()) == "".join(text.split())
    assert not any(part.startswith(" ") for part in parts)


def test_folders_that_are_not_read_are_named_and_a_name_may_be_no_utf8():
    for name in ("site/_posts/a.md", "drive/b.md", *(f"site/node_modules/m{n}/package.json" for n in range(3))):
        Path(name).parent.mkdir(parents=True)
        Path(name).write_text("{}")
    Path("site/policies").symlink_to("../drive")
    Path("site/a.md" if sys.platform == "darwin" else os.fsdecode(b"site/Gr\xf6\xdfen.md")).write_text("It is large.")
    assert files.names_documents(Path("site"))
    assert all(name in files.files_of(Path("site"), "passages")[1] for name in ("_posts", "policies", "node_modules"))
    ((heading, text),) = read("site")
    assert heading.encode() and text == "It is large."


def test_an_unchanged_document_is_not_parsed_again_and_a_deleted_one_is_forgotten(monkeypatch):
    write_pdf(Path("a.pdf"), [("p", "The code is 7741.")])
    first = read("a.pdf")
    with monkeypatch.context() as patch:
        patch.setattr(converting.subprocess, "Popen", None)
        assert read("a.pdf") == first
    folder = cache_folder() / "documents"
    assert folder.stat().st_mode & 0o077 == 0 and any("7741" in each.read_text() for each in folder.iterdir())
    Path("a.pdf").unlink()
    read_text("b.md", "It is new.")
    assert not any("7741" in each.read_text() for each in folder.iterdir())


def test_a_file_that_takes_too_long_is_named_and_the_others_go_on(monkeypatch):
    write_pdf(Path("a.pdf"))
    write_pdf(Path("b.pdf"), [("p", "It is read.")])
    reader = converting.Reader()
    with monkeypatch.context() as patch:
        patch.setattr(limits, "PROSE_SECONDS", 0.001)
        assert "took more than" in reader.read(Path("a.pdf"))
    assert [block.text for block in reader.read(Path("b.pdf"))] == ["It is read."]
    reader.close()
