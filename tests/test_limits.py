"""Input past a limit is refused with file, line and limit; input just below it is read. The limits are scaled down."""

import bz2
import gzip
import json
import lzma
import os
import struct
import tracemalloc
import zipfile
from pathlib import Path

import pytest

from refinery import templates
from refinery.data import Raw, files, limits, sql, tables, yaml_rows
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.spec.load import load_spec
from refinery.templates import limits as template_limits

FIRST, LAST = {"question": "Tide?", "answer": "Low."}, {"question": "Wind?", "answer": "West."}


@pytest.fixture
def short_rows(monkeypatch):
    monkeypatch.setattr(limits, "ROW_BYTES", 5000)
    monkeypatch.setattr(tables, "MOST", 5000)


def read(path: Path) -> list:
    return [raw.values or (raw.reason, raw.place.removeprefix(str(path))) for raw in files.read_path(path)]


def json_lines(*rows) -> str:
    return "".join(json.dumps(row) + "\n" for row in rows)


def write_parquet(path: Path, rows: list[dict]) -> None:
    path.with_suffix(".in").write_text(json_lines(*rows))
    sql.write_parquet(path.with_suffix(".in"), path, dict.fromkeys(rows[0], "VARCHAR"))


@pytest.mark.parametrize("length", [4900, 5100])
@pytest.mark.parametrize(
    ("name", "encoding", "place"),
    [
        ("a.jsonl", "utf-8", ":2"),
        ("a.jsonl", "utf-16", ":2"),
        ("a.json", "utf-8", ":2"),
        ("a.csv", "utf-8", ":3"),
        ("a.yaml", "utf-8", ":2"),
        ("a.parquet", "", ", row 2"),
    ],
)
def test_a_long_row_is_a_bad_row_and_its_neighbours_are_read(tmp_path, short_rows, name, encoding, place, length):
    rows, path = [FIRST, {"question": "Log?", "answer": "x" * length}, LAST], tmp_path / name
    texts = {
        ".jsonl": json_lines(*rows),
        ".json": "[" + ",\n".join(map(json.dumps, rows)) + "]",
        ".csv": "question,answer\n" + "".join(",".join(row.values()) + "\n" for row in rows),
        ".yaml": "".join(f"- {json.dumps(row)}\n" for row in rows),
    }
    path.write_text(texts[path.suffix], encoding) if encoding else write_parquet(path, rows)
    assert read(path) == (rows if length < 5000 else [FIRST, ("too_long", place), LAST])


def test_a_long_row_is_refused_or_dropped_with_its_line_and_the_limit(tmp_path, short_rows):
    (path := tmp_path / "a.jsonl").write_text(json_lines(FIRST, {"question": "q", "answer": "x" * 9000}))
    with pytest.raises(UserError, match=r"too_long at .*a.jsonl:2: longer than the limit of 0.005 MB"):
        read_source(SourceSpec(path=str(path)))
    assert [each.reason for each in read_source(SourceSpec(path=str(path), on_bad_row="drop"))] == ["ok", "too_long"]


@pytest.mark.parametrize(
    ("name", "before", "after"), [("a.jsonl", '{"answer": "', '"}\n{"a": 1}'), ("a.csv", "a\n", "\n1")]
)
def test_a_long_line_is_never_held_whole(tmp_path, short_rows, name, before, after):
    (path := tmp_path / name).write_text(before + "x" * 40_000_000 + after)
    tracemalloc.start()
    rows, (_, peak) = read(path), tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert rows[0][0] == "too_long" and str(rows[1]["a"]) == "1" and peak < 20_000_000


def test_a_long_quoted_cell_is_not_taken_for_an_open_quote(tmp_path, short_rows):
    (path := tmp_path / "a.csv").write_text('question,answer\nLog?,"' + 'a ""b"", c\n' * 2000 + '"\nWind?,West.\nx\n')
    assert read(path) == [("too_long", ":2"), LAST, ("wrong_columns", ":2004")]


def test_one_object_that_holds_all_rows_has_a_limit_of_its_own(tmp_path, short_rows, monkeypatch):
    monkeypatch.setattr("refinery.data.json_rows.CHUNK", 100)
    (path := tmp_path / "a.json").write_text(json.dumps({"data": [FIRST] * 500}))
    assert read(path) == [FIRST] * 500
    monkeypatch.setattr(limits, "DOCUMENT_BYTES", 10_000)
    with pytest.raises(UserError, match=r"a.json:1: too large for one JSON object.*JSON lines"):
        read(path)
    path.write_text(json.dumps([FIRST, {"answer": "x" * 9000}], indent=1))
    with pytest.raises(UserError, match=r"a.json:6: a row is too long"):
        read(path)


@pytest.mark.parametrize("name", ["a.csv", "a.jsonl", "a.parquet", "keys.jsonl"])
def test_too_many_columns(tmp_path, monkeypatch, name):
    row, path = {f"c{number}": "1" for number in range(31)}, tmp_path / name
    if name == "a.parquet":
        write_parquet(path, [row])
    elif name == "a.csv":
        path.write_text(",".join(row) + ",,,\n" + ",".join(row.values()) + ",,,\n")
    else:
        path.write_text(json_lines(row) if name == "a.jsonl" else json_lines(*({key: "1"} for key in row)))
    monkeypatch.setattr(limits, "COLUMNS", 31)
    assert files.columns(path) == list(row)
    monkeypatch.setattr(limits, "COLUMNS", 30)
    with pytest.raises(UserError, match=rf"{name}(:1|:31)?: 31 columns, more than the limit of 30"):
        read(path)


@pytest.mark.parametrize("pack", [gzip.compress, bz2.compress, lzma.compress])
def test_a_file_that_unpacks_out_of_proportion(tmp_path, monkeypatch, pack):
    monkeypatch.setattr(limits, "UNPACKED_BYTES", 1_500_000)
    (path := tmp_path / "a.jsonl.gz").write_bytes(pack(json_lines(FIRST, LAST).encode() + b" " * 2_000_000))
    with pytest.raises(UserError, match=r"a.jsonl.gz:3: too large: it unpacks to more than 1.5 MB at over 250 times"):
        files.opened(path)


def test_a_large_file_that_is_packed_as_text_usually_is(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "UNPACKED_BYTES", 100_000)
    rows = [{"question": f"{number} squared?", "answer": str(number**2)} for number in range(10_000)]
    (path := tmp_path / "a.jsonl.gz").write_bytes(gzip.compress(json_lines(*rows).encode()))
    assert read(path) == rows


def test_yaml_rows_that_are_deep_repeated_or_many(tmp_path, monkeypatch):
    path = tmp_path / "a.yaml"
    path.write_text("- {a: b}\n- {a: " + "[" * 150 + "]" * 150 + "}\n")
    assert json.dumps(read(path)[1]["a"]) == "[" * 150 + "]" * 150
    path.write_text("- {a: b}\n- {a: " + "[" * 300 + "]" * 300 + "}\n")
    with pytest.raises(UserError, match=r"a.yaml:2: nested too deeply: more than 200 levels"):
        read(path)
    doubling = "".join(f"  k{n + 1}: &k{n + 1} [*k{n}, *k{n}]\n" for n in range(60))
    path.write_text(f"- k0: &k0 word\n{doubling}- &own {{a: *own}}\n- {{a: *k1}}\n")
    assert read(path) == [("too_long", ":1"), ("bad_json", ":62"), {"a": ["word", "word"]}]
    monkeypatch.setattr(yaml_rows, "MAX_BYTES", 1000)
    with pytest.raises(UserError, match=r"a.yaml: too large.*JSON lines"):
        read(path)


def test_a_stray_cell_of_a_workbook_is_named_unless_it_is_only_formatted_or_hidden(tmp_path):
    openpyxl = pytest.importorskip("openpyxl")
    book, path = openpyxl.Workbook(), tmp_path / "a.xlsx"
    for row in (FIRST, FIRST.values()):
        book.active.append(list(row))
    book.active["ZZ900000"].number_format = "0.0"
    (notes := book.create_sheet("Notes"))["A1"], notes["AB999999"], notes.sheet_state = "x", "x", "hidden"
    book.save(path)
    assert read(path) == [FIRST]
    notes.sheet_state = "visible"
    book.save(path)
    with pytest.raises(UserError, match=r'"Notes" is used up to row 999,999 and column AB.*20,000,000 cells'):
        read(path)


ODS = """<office:document-content xmlns:office="urn:oasis:names:tc:opendocument:xmlns:office:1.0"
xmlns:table="urn:oasis:names:tc:opendocument:xmlns:table:1.0">
<table:table table:name="Notes"><table:table-row table:number-rows-repeated="999998"/>
<table:table-row><table:table-cell table:number-columns-repeated="27"/><table:table-cell office:value-type="string"/>
<table:table-cell table:number-columns-repeated="900"/></table:table-row></table:table></office:document-content>"""
XLSB = b"\x91\x01\x00" + b"".join(struct.pack("<BBI", kind, 4, at) for kind, at in [(0, 999_998), (7, 27), (1, 900)])


@pytest.mark.parametrize(
    ("name", "member", "content"),
    [("a.ods", "content.xml", ODS), ("a.xlsb", "xl/worksheets/Notes.bin", XLSB)],
    ids=["ods", "xlsb"],
)
def test_a_stray_cell_in_other_kinds_of_workbook(tmp_path, name, member, content):
    with zipfile.ZipFile(tmp_path / name, "w") as archive:
        archive.writestr(member, content)
    with pytest.raises(UserError, match=r'"Notes" is used up to row 999,999 and column AB'):
        read(tmp_path / name)


def test_an_opendocument_sheet_is_read_though_it_tells_no_merged_cells(tmp_path):
    cell = '<table:table-cell office:value-type="string"><text:p>{}</text:p></table:table-cell>'
    cells = ("".join(map(cell.format, row)) for row in [("question", "answer"), ("Which way?", "North.")])
    rows = "".join(f"<table:table-row>{each}</table:table-row>" for each in cells)
    with zipfile.ZipFile(tmp_path / "a.ods", "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest:manifest/>")
        archive.writestr("content.xml", f'<table:table table:name="Rows">{rows}</table:table>')
    assert read(tmp_path / "a.ods") == [{"question": "Which way?", "answer": "North."}]


def test_a_pipe_is_no_source(tmp_path):
    os.mkfifo(tmp_path / "a.jsonl")
    assert "is a pipe or a device" in files.unreadable(tmp_path / "a.jsonl")


@pytest.mark.parametrize(
    ("template", "words"),
    [
        ("{% for a in range(99999) %}{% for b in range(99999) %}{% endfor %}{% endfor %}", "takes too long"),
        ("{% macro f(n) %}{% if n %}{{ f(n - 1) }}{{ f(n - 1) }}{% endif %}{% endmacro %}{{ f(50) }}", "takes too"),
        ("{{ word * 10 ** 12 }}", "text that is too long"),
        ("{{ [1] * 10 ** 9 }}", "text that is too long"),
        ("{{ 'a' | center(999999999999) }}", "text that is too long"),
        ("{{ word.ljust(999999999999) }}", "text that is too long"),
        ("{{ '%999999999999s' % word }}", "text that is too long"),
        ("{{ '{:>999999999999}'.format(word) }}", "text that is too long"),
        ("{{ (word * 999) | replace('t', word * 999) }}", "text that is too long"),
        ("{{ (word * 999).join([word] * 999) }}", "text that is too long"),
        ("{% set n = namespace(s=word) %}{% for _ in range(99) %}{% set n.s = n.s ~ n.s %}{% endfor %}", "too long"),
        ("{% set all %}{% for _ in range(999) %}{{ word * 999 }}{% endfor %}{% endset %}", "text that is too long"),
        ("{{ 9 ** (9 ** 9) }}", "number that is too large"),
    ],
)
def test_a_template_past_a_limit_ends_the_run(monkeypatch, template, words):
    monkeypatch.setattr(template_limits, "SECONDS", 0.1)
    monkeypatch.setattr(template_limits, "CHARACTERS", 1_000_000)
    assert templates.check(template) is None
    with pytest.raises(UserError, match=words):
        templates.render(template, {"word": "tide"})


def test_templates_below_the_limits_render_as_in_plain_jinja():
    import jinja2

    template = (
        "{% for w in words if w %}{{ loop.index }}/{{ loop.length }} {{ w ~ 1 | string | center(3) }}{% else %}-"
        "{% endfor %}{{ '-' * 3 + '%05d' % 2 ** 5 }} {{ words | map('upper') | join(', ') | replace('A', 'b') }} "
        "{{ '{:>4} 2024010112'.format(7 % 4) }} {{ '+'.join(words) | indent(2, true) }} {{ 1.5 * 2 }}"
    )
    for words in (["a", "", "sea"], []):
        assert templates.render(template, {"words": words}) == jinja2.Template(template).render(words=words)


def test_a_template_past_a_limit_is_named_by_its_line(tmp_path):
    (tmp_path / "s.yaml").write_text('source:\n  lab: clinic\n  answer: "{{ answer * 10 ** 10 }}"\n')
    with pytest.raises(UserError, match=r"s.yaml:3:11: the template makes a text that is too long"):
        read_source(load_spec(tmp_path / "s.yaml").source)


@pytest.mark.parametrize(
    ("query", "words"),
    [
        ("SELECT sum(hash(range)) FROM range(9999999999999)", "takes too long"),
        ("SELECT * FROM range(10000000000)", "result is too large"),
        ("SELECT len(list(range)) FROM range(1000000000)", "needs more memory"),
    ],
)
def test_a_query_past_a_limit(monkeypatch, query, words):
    monkeypatch.setattr(sql, "SECONDS", 0.2 if "long" in words else 60)
    monkeypatch.setattr(sql, "MEMORY", 20_000_000)
    with pytest.raises(UserError, match=rf"{words}.*REFINERY_QUERY_SCALE=10"):
        sql.query(query, {})


def test_the_limits_of_a_query_can_be_raised(monkeypatch):
    monkeypatch.setattr(sql, "MEMORY", 20_000_000)
    with pytest.raises(UserError, match="result is too large"):
        sql.query("SELECT * FROM range(50000)", {})
    monkeypatch.setenv("REFINERY_QUERY_SCALE", "2")
    assert len(sql.query("SELECT * FROM range(50000)", {})) == 50_000


def test_a_spec_that_is_huge_or_merges_itself_over_and_over(tmp_path):
    (path := tmp_path / "s.yaml").write_text(json_lines(FIRST) * 60_000)
    with pytest.raises(UserError, match=r"s.yaml: too large for a spec: more than 2 MB"):
        load_spec(path)
    merges = "".join(f"  m{n + 1}: &m{n + 1} {{<<: [*m{n}, *m{n}]}}\n" for n in range(60))
    path.write_text(f"source: {{lab: clinic}}\nmodels:\n  m0: &m0 {{batch_size: 3}}\n{merges}")
    assert load_spec(path).models["m60"].batch_size == 3


@pytest.mark.parametrize("call", ["repeat('x', 2000000000)", "lpad(q, 2000000000, 'x')", "repeat([1, 2], 99999999)"])
def test_a_query_cannot_make_one_huge_value(call):
    with pytest.raises(UserError, match="longer than the limit of 64 MB for a row"):
        sql.query(f"SELECT {call} AS a FROM t", {"t": [{"q": "x"}]})


def test_bounded_text_functions_give_what_duckdbs_own_give():
    import duckdb

    query = """SELECT repeat(q, 2), repeat('ab', 3), repeat([1], 2), repeat(NULL::VARCHAR, 2), repeat(q, length(q)),
        lpad(q, 3, '0'), rpad('a', '2', q), q.lpad(2, '-') FROM t"""
    [expected] = duckdb.sql(f"WITH t AS (SELECT 'x' AS q) {query}").fetchall()
    assert tuple(sql.query(query, {"t": [{"q": "x"}]})[0].values()) == expected


def test_rows_from_the_hub_have_the_same_limits(monkeypatch, short_rows):
    rows = [{"question": "q", "answer": "a" * length} for length in (1, limits.ROW_BYTES + 1)]
    monkeypatch.setattr("refinery.data.sources.read_hub", lambda *_: (Raw("hub", row) for row in rows))
    source = SourceSpec.model_validate({"hub": {"id": "some/rows"}, "on_bad_row": "drop", "split": {"train": 1.0}})
    assert [outcome.reason for outcome in read_source(source) if not outcome.example] == ["too_long"]
