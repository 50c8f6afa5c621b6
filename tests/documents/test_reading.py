"""Documents as passages. Word files and PDFs are written by python-docx and ReportLab, from the same parts."""

import os
import zipfile
from html import escape
from pathlib import Path

import pytest

from refinery.data import files, limits
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source, reading_key
from refinery.errors import UserError
from refinery.recipe.columns import choose_columns
from refinery.recipe.describe import describe_file
from refinery.recipe.options import RowOptions
from refinery.recipe.rows import survey_rows

LONG = "The kiln is fired on the first Monday of each month, and nobody opens it before it has cooled for two days. "
ROWS = [["Glaze", "Cone", "Price per jar"], ["Celadon", "10", "14 pounds"], ["Tin white", "4", "9 pounds"]]
CODE = "def fire(cone):\n    heat = cone * 120\n\n    return heat < 1300"
PARTS = [
    (1, "Pottery Guide"),
    ("p", "The studio is in Wick Lane & belongs to Zoë."),
    (2, "Firing"),
    (3, "The kiln"),
    ("p", (LONG * 3).strip()),
    ("p", "Load it like this:"),
    ("ol", ["Dust the shelves.", "Put tall pots at the back, where the heat rises first. " + LONG.strip()]),
    (3, "The controller"),
    ("p", "It runs this program:"),
    ("pre", CODE),
    (2, "Glazes"),
    ("table", ROWS),
    ("ul", ["Stir before use", "Close the lid"]),
]
PASSAGES = [
    ("Pottery Guide", "The studio is in Wick Lane & belongs to Zoë."),
    (
        "Pottery Guide > Firing > The kiln",
        f"{PARTS[4][1]}\n\nLoad it like this:\n\n1. Dust the shelves.\n2. {PARTS[6][1][1]}",
    ),
    ("Pottery Guide > Firing > The controller", f"It runs this program:\n\n```\n{CODE}\n```"),
    (
        "Pottery Guide > Glazes",
        "| Glaze | Cone | Price per jar |\n| --- | --- | --- |\n| Celadon | 10 | 14 pounds |\n"
        "| Tin white | 4 | 9 pounds |\n\n- Stir before use\n- Close the lid",
    ),
]


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_markdown(path, parts=PARTS):
    forms = {
        "p": lambda text: text.replace("kiln", "**kiln**").replace("Wick Lane", "[Wick Lane](map.html)"),
        "ol": lambda items: "\n".join(f"1) {item}" for item in items),
        "ul": lambda items: "\n".join(f"* {item}" for item in items),
        "pre": lambda code: f"~~~python\n{code}\n~~~",
        "table": lambda rows: "\n".join(" | ".join(row) for row in (rows[0], [":--"] * 3, *rows[1:])),
    }
    texts = (forms[kind](part) if kind in forms else f"{'#' * kind} {part}" for kind, part in parts)
    path.write_text("---\nlayout: page\n---\n" + "\n\n".join(texts), "utf-8")


def write_html(path):
    def format_part(kind, part):
        if kind == "table":
            return "<table>" + "".join("<tr><td>" + "<td>".join(row) for row in part) + "</table>"
        if kind in ("ol", "ul"):
            return f"<{kind}><li>{'<li>'.join(part)}</{kind}>"
        return (
            f"<h{kind}>{part}<a href='#x'>¶</a></h{kind}>" if kind in (1, 2, 3) else f"<{kind}>{escape(part)}</{kind}>"
        )

    around = "<!DOCTYPE html><title>Site</title><script>track()</script><nav><a href=/>Home</a></nav><div>{}</div>"
    body = "".join(format_part(*each) for each in PARTS) + "<p hidden>Draft<footer>Imprint</footer>"
    path.write_text(around.format(body), "utf-16")


def write_word(path):
    from docx import Document

    document = Document()
    for kind, part in PARTS:
        if kind == "table":
            for cells, row in zip(document.add_table(len(part), 3).rows, part, strict=True):
                for cell, text in zip(cells.cells, row, strict=True):
                    cell.text = text
        elif kind in ("ol", "ul"):
            for item in part:
                document.add_paragraph(item, "List Number" if kind == "ol" else "List Bullet")
        elif kind in ("p", "pre"):
            document.add_paragraph().add_run(part).font.name = "Consolas" if kind == "pre" else None
        else:
            document.add_heading(part, kind - 1)
    document.save(path)


def write_pdf(path, parts=PARTS, *, is_ruled=True, **options):
    from reportlab import platypus
    from reportlab.lib.styles import getSampleStyleSheet

    styles, story = getSampleStyleSheet(), []
    for kind, part in parts:
        if kind == "table":
            story.append(platypus.Table(part, style=[("GRID", (0, 0), (-1, -1), 0.5, "black")] * is_ruled))
        elif kind in ("ol", "ul"):
            marks = (f"{number}." if kind == "ol" else "•" for number in range(1, 9))
            story += [platypus.Paragraph(item, styles["BodyText"], next(marks)) for item in part]
        elif kind == "pre":
            story.append(platypus.Preformatted(part, styles["Code"]))
        elif kind == "picture":
            story += [platypus.PageBreak()] * bool(story) + [platypus.Image(part, 280, 200)]
        else:
            story.append(platypus.Paragraph(escape(part), styles["BodyText" if kind == "p" else f"Heading{kind}"]))

    def stamp(canvas, page):
        canvas.setFontSize(8)
        canvas.drawString(30, 8, f"Studio papers, sheet {page.page}" if len(story) > 1 else "")

    margins = dict.fromkeys(("leftMargin", "rightMargin", "topMargin", "bottomMargin"), 25)
    template = platypus.SimpleDocTemplate(str(path), pagesize=(400, 270), **margins, **options)
    template.build(story, onFirstPage=stamp, onLaterPages=stamp)


def read(path, words=150):
    raws = files.read_path(Path(path), "passages", words)
    return [(raw.values["heading"], raw.values["passage"]) if raw.values else raw.cause for raw in raws]


def read_text(name, text, words=150):
    Path(name).write_text(text, "utf-8")
    return read(name, words)


WRITERS = {
    "guide.md": write_markdown,
    "guide.HTM": write_html,
    "guide.docx": write_word,
    "guide.pdf": write_pdf,
    "unruled.pdf": lambda path: write_pdf(path, is_ruled=False),
}


@pytest.mark.parametrize("name", WRITERS)
def test_the_same_text_gives_the_same_passages_in_each_format(name):
    WRITERS[name](Path(name))
    assert read(name) == PASSAGES


def test_a_table_a_list_and_code_stay_whole_with_the_line_that_announces_them():
    write_markdown(Path("guide.md"))
    assert [text.split("\n")[0][:12] for _, text in read("guide.md", 1)] == [
        *("The studio i", "The kiln is ", "Load it like", "It runs this", "| Glaze | Co", "- Stir befor")
    ]


def test_a_long_paragraph_is_cut_between_sentences_into_even_parts():
    assert read_text("a_b.txt", LONG * 12) == [("a b", (LONG * 6).strip())] * 2


def test_plain_text_has_headings_where_a_short_line_stands_alone_and_no_tags():
    text = "Pottery Guide\n\nClay\n\n    Keep <wet> clay\nin 2*3*4 bags.\n\nTools\n\nWash them.\n\nThe end"
    assert read_text("notes.txt", text) == [
        ("Pottery Guide > Clay", "Keep <wet> clay in 2*3*4 bags."),
        ("Pottery Guide > Tools", "Wash them.\n\nThe end"),
    ]


def test_a_title_comes_from_the_properties_if_no_heading_stands_above_all():
    assert read_text("x.md", "---\ntitle: 'Rules'\n---\n# A\n\nOne.\n\n# B\n\n## Empty\n\n## C\n\nTwo.") == [
        ("Rules > A", "One."),
        ("Rules > B > C", "Two."),
    ]


def test_pasted_spaces_and_colours_hide_no_heading():
    assert read_text("x.md", "\x1b[32m#\xa0Rules\x1b[0m\n\nOne.") == [("Rules", "One.")]


def test_merged_cells_stand_in_each_place_and_lists_keep_their_depth():
    table = "<table><tr><th>Day<th>Hours<tr><td rowspan=2>Mon<td>9|10<tr><td>10<sup>2</sup></table>"
    ((_, text),) = read_text("x.html", f"<main>{table}<ol start=3><li>a<ul><li>b</ul><li>c</ol></main><p>Advert.")
    assert text == "| Day | Hours |\n| --- | --- |\n| Mon | 9\\|10 |\n| Mon | 10^2 |\n\n3. a\n   - b\n4. c"


def test_nothing_that_a_document_links_to_is_read():
    Path("other.txt").write_text("Private words.")
    links = "<img src=other.txt><iframe src=other.txt></iframe><object data=other.txt></object><a href=other.txt>it</a>"
    ((_, text),) = read_text("x.html", f"<p>See {links}.")
    assert text == "See it."


def test_a_file_that_cannot_be_read_is_named_with_its_cause_and_the_others_go_on(monkeypatch):
    from PIL import Image

    (folder := Path("shelf")).mkdir()
    Image.new("L", (8, 8)).save("page.png")
    write_markdown(folder / "good.md", PARTS[:2] + [("p", f"Rule {n} holds.") for n in range(12)])
    write_pdf(folder / "scan.pdf", [("picture", "page.png")])
    write_pdf(folder / "half.pdf", [PARTS[1], ("picture", "page.png")])
    write_pdf(folder / "locked.pdf", encrypt="secret")
    write_pdf(folder / "packed.pdf", [("p", LONG * 900)])
    with zipfile.ZipFile(folder / "packed.docx", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("word/document.xml", " " * 60_000)
    contents = {"torn.pdf": b"%PDF-1.4 x", "torn.docx": b"PK", "locked.docx": b"\xd0\xcf\x11\xe0", "talk.ppt": b"x"}
    contents |= {"empty.md": b"# Title", "large.txt": b"x " * 30_000, "huge.pdf": b"x" * 200_001, "logo.png": b""}
    for name, content in (contents | {"~$good.docx": b"", ".hidden.md": b"Hidden.", "bin.txt": b"ab\0c"}).items():
        (folder / name).write_bytes(content)
    monkeypatch.setattr(limits, "PROSE_BYTES", 50_000)
    monkeypatch.setattr(limits, "PROSE_FILE_BYTES", 200_000)
    rows = survey_rows("shelf", RowOptions())
    causes = {"scan.pdf": "OCR", "half.pdf": "pages (2)", "empty.md": "only headings", "talk.ppt": "save it as"}
    causes |= dict.fromkeys(("locked.pdf", "locked.docx"), "encrypted") | {"huge.pdf": "limit of 0.2 MB"}
    causes |= dict.fromkeys(("torn.pdf", "torn.docx"), "broken") | {"bin.txt": "not text", "logo.png": "no documents"}
    causes |= dict.fromkeys(("packed.pdf", "packed.docx", "large.txt"), "limit of 0.05 MB")
    lines = describe_file(rows)
    assert [name for name, cause in causes.items() if not any(name in line and cause in line for line in lines)] == []
    assert rows.count == 14 and len(rows.scan.unread) == len(causes) - 1
    with pytest.raises(UserError, match=r"locked\.pdf: it is encrypted"):
        survey_rows("shelf/locked.pdf", RowOptions())


def test_an_edited_or_renamed_document_is_read_again_and_none_is_held_out_by_its_name():
    Path("d").mkdir()
    for name in ("train", "test"):
        Path(f"d/{name}.md").write_text(f"The {name} is at 5.")
    source = SourceSpec(path="d/*.md", layout="passages", prompt="{{ heading }}", answer="{{ passage }}")
    keys = [reading_key(source)]
    assert len(read_source(source)) == 2
    Path("d/test.md").write_text("The test is at 6.")
    os.utime("d/test.md", (1, 1))
    keys.append(reading_key(source))
    assert read_source(source)[0].example.answer == "The test is at 6."
    Path("d/test.md").rename("d/tests.md")
    assert len({*keys, reading_key(source)}) == 3


PAIRS = "".join(f'{{"question": "Q{n}?", "answer": "A{n}."}}\n' for n in range(12))
PROSE = "\n\n".join(f"Shelf {n} holds jars, bowls and cups." for n in range(12))
TABLE = "id{0}title{0}body\n" + "".join(f"{n}{{0}}Pot {n}{{0}}It holds {n} litres.\n" for n in range(12))
LAYOUTS = {
    "rows with a README": ({"rows.jsonl": PAIRS, "README.md": PROSE}, ".", None),
    "rows among documents": ({"rows.jsonl": PAIRS, "a.md": PROSE, "b.md": PROSE}, ".", None),
    "documents with their site's settings": ({"site.yml": "name: x", "a.md": PROSE, "b.txt": PROSE}, ".", "passages"),
    "a pattern": ({"a.md": PROSE, "b.html": f"<html>{PROSE}"}, "*", "passages"),
    "Markdown": ({"a.md": PROSE}, "a.md", "passages"),
    "Markdown that is mostly a table": ({"a.md": "# Pots\n\n" + TABLE.format("|")}, "a.md", "passages"),
    "pairs in Markdown": ({"a.md": PROSE.replace(" holds", "?\nA: It holds")}, "a.md", "text"),
    "text": ({"a.txt": PROSE}, "a.txt", "text"),
    "a table named as text": ({"a.txt": TABLE.format("\t")}, "a.txt", None),
    "one with commas": ({"a.txt": TABLE.format(",")}, "a.txt", None),
}


@pytest.mark.parametrize(("contents", "path", "layout"), LAYOUTS.values(), ids=LAYOUTS)
def test_what_is_read_as_rows_stays_rows_and_documents_are_the_rest(contents, path, layout):
    for name, text in contents.items():
        Path(name).write_text(text)
    assert choose_columns(path, RowOptions()).keys.get("layout") == layout
    if path == "." and len(contents) > 2:
        assert choose_columns(path, RowOptions(answers="documents")).keys["layout"] == "passages"
