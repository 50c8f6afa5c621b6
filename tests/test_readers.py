"""Any table, written in any of the forms that people and programs save it in, comes back as the same rows."""

import bz2
import csv
import datetime
import gzip
import io
import json
import lzma
import random
import zipfile
from collections.abc import Callable, Iterator
from compression import zstd
from pathlib import Path
from typing import Any

import duckdb
import pytest

from refinery.data import sql, tables
from refinery.data.content import HEAD
from refinery.data.files import read_path
from refinery.data.notes import source_notes
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.errors import UserError

PIECES = [
    "Why",
    "a river",
    "“no”",
    "ß",
    "日本の首都は",
    "5 €",
    ",",
    ";",
    "\t",
    "|",
    '"',
    "'",
    "\n",
    "\\",
    "{x}",
    "#",
    "=",
    "1.50",
]
ENCODINGS = ["utf-8", "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"]


PACKS: list[Callable[[bytes], bytes]] = [bytes, bytes, bytes, gzip.compress, zstd.compress, bz2.compress, lzma.compress]


def some_rows(rng: random.Random) -> list[dict[str, str]]:
    def text() -> str:
        return rng.choice(["x", "Ü", "日"]) + "".join(rng.choices(PIECES, k=rng.randrange(1, 6))) + "."

    names = ["question", "answer", *rng.sample(["topic", "Was ist das?", "größe", "n"], rng.randrange(4))]
    rng.shuffle(names)
    return [{name: text() for name in names} for _ in range(rng.randrange(2, 9))]


def as_table(rows: list[dict[str, str]], rng: random.Random) -> str:
    """With one of the separators, and what spreadsheets leave around a table."""
    end, separator = rng.choice(["\n", "\r\n", "\r"]), rng.choice(",;\t|")
    empty = rng.choice([0, 0, 1, 2])
    written = io.StringIO(newline="")
    writer = csv.writer(
        written,
        delimiter=separator,
        lineterminator=end,
        quoting=csv.QUOTE_ALL if end == "\r" else rng.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
    )
    width = len(rows[0]) + empty
    if rng.random() < 0.3:
        writer.writerows([["Answers of 2024", *[""] * (width - 1)], [""] * width])
    for number, cells in enumerate([list(rows[0]), *(list(row.values()) for row in rows)]):
        writer.writerow([*cells, *[""] * empty])
        if number and rng.random() < 0.1:
            written.write(end)
        if number == 1 and rng.random() < 0.2:
            writer.writerow([*rows[0], *[""] * empty])  # files put together
    writer.writerows([[""] * width] * rng.choice([0, 0, 2]))
    return written.getvalue()


def as_json(rows: list[dict[str, str]], rng: random.Random) -> str:
    ascii_ = rng.random() < 0.5
    lines = [json.dumps(row, ensure_ascii=ascii_) for row in rows]
    return rng.choice(
        [
            "\n".join(lines),
            "\r\n".join([*lines, ""]),
            "\n\n".join(lines),
            ",\n".join(lines),
            json.dumps(rows, ensure_ascii=ascii_),
            json.dumps(rows, ensure_ascii=ascii_, indent=2),
            "\n".join(json.dumps(row, ensure_ascii=ascii_, indent=1) for row in rows),
            json.dumps(rows[:1]) + "\n" + json.dumps(rows[1:], indent=1),
            json.dumps({"version": 1, "data": rows}),
            json.dumps({name: [row[name] for row in rows] for name in rows[0]}),
            json.dumps({f"row {number}": row for number, row in enumerate(rows)}),
            json.dumps({"columns": list(rows[0]), "data": [list(row.values()) for row in rows]}),
            json.dumps({"train": rows, "test": rows[:1]}),
            json.dumps({"contents": rows}),
            "\n".join(lines[:2]) + "\n".join(lines[1:]).removeprefix(lines[1]),
        ]
    )


def read(path: Path) -> list[Any]:
    return [raw.values if raw.values is not None else raw for raw in read_path(path)]


@pytest.mark.parametrize("seed", range(12))
def test_any_text_in_any_form(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    for number in range(25):
        rows = some_rows(rng)
        write, names = rng.choice(
            [(as_table, ["csv", "tsv", "txt", "CSV"]), (as_json, ["json", "jsonl", "txt", "JSON"])]
        )
        text = write(rows, rng)
        path = tmp_path / f"{number}.{rng.choice(names)}"
        path.write_bytes(rng.choice(PACKS)(text.encode(rng.choice(ENCODINGS))))
        assert read(path) == rows, text
        if number < 3:
            assert sql.query("SELECT * FROM t", {"t": path}) == rows, text


@pytest.mark.parametrize("seed", range(3))
def test_workbooks_and_parquet(tmp_path: Path, seed: int) -> None:
    openpyxl, pyarrow = pytest.importorskip("openpyxl"), pytest.importorskip("pyarrow")
    parquet = pytest.importorskip("pyarrow.parquet")
    rng = random.Random(seed)
    rows = some_rows(rng)
    book = openpyxl.Workbook()
    book.active.title = "Notes"
    book.active["B2"] = "made by hand"
    sheet = book.create_sheet("Rows")
    for at, cells in enumerate([list(rows[0]), *(list(row.values()) for row in rows)]):
        for column, cell in enumerate(cells):
            sheet.cell(at + 1 + seed, column + 1 + seed, cell).data_type = "s"
    book.save(tmp_path / "rows.xlsx")
    parquet.write_table(pyarrow.Table.from_pylist(rows), tmp_path / "rows.bin")
    assert read(tmp_path / "rows.xlsx") == read(tmp_path / "rows.bin") == rows
    assert sql.query("SELECT * FROM t", {"t": tmp_path / "rows.xlsx"}) == rows


def test_a_sheet_has_values_as_a_csv_file_would(tmp_path: Path) -> None:
    openpyxl = pytest.importorskip("openpyxl")
    book = openpyxl.Workbook()
    book.active.append(["question", "answer", "when", "right"])
    book.active.append(["6 * 7?", 42, datetime.date(2024, 1, 31), True])
    book.active.append(["1 / 4?", 0.25, datetime.datetime(2024, 1, 31, 9, 30), False])  # noqa: DTZ001
    book.save(tmp_path / "a.xlsx")
    first, second = read(tmp_path / "a.xlsx")
    assert list(first.values()) == ["6 * 7?", "42", "2024-01-31", "TRUE"]
    assert list(second.values()) == ["1 / 4?", "0.25", "2024-01-31 09:30:00", "FALSE"]


ACCOUNTING = '_("$"* #,##0.00_);_("$"* \\(#,##0.00\\);_("$"* "-"??_);_(@_)'
SHOWN = [
    (0.19, "0%", "19%"),
    (0.1965, "0.0%", "19.7%"),
    (1067, "00000", "01067"),
    (12.5, '"$"0.00', "$12.50"),
    (-12.5, "\\$0.00", "-$12.50"),
    (1234.5, "#,##0.00\\ [$€-407]", "1,234.50 €"),
    (1234567, "#,##0", "1,234,567"),
    (2.675, "0.00", "2.68"),
    (0.5, "#.0#", ".5"),
    (12.5, ".00", "12.50"),
    (0, "#,##0", "0"),
    (5, ACCOUNTING, "$5.00"),
    (-5, ACCOUNTING, "$(5.00)"),
    (0, ACCOUNTING, "$-"),
    (-3, "0;[Red]-0", "-3"),
    (-3, "0.0;@", "-3.0"),
    (5551234567, "(000) 000-0000", "(555) 123-4567"),
    (1234567, '0.0,,"M"', "1.2M"),
    (3, 'General" kg"', "3 kg"),
    (1, '"yes";;"no"', "yes"),
    (1234567890123456, "General", "1234567890123456"),
    # these stay plain
    (0.5, "# ?/?", "0.5"),
    (12345.5, "0.00E+00", "12345.5"),
    (7, "[<10]00;000", "7"),
    (7, ";;;", "7"),
    ("text", "0%", "text"),
]


def test_a_number_is_read_as_the_sheet_shows_it(tmp_path: Path) -> None:
    book = pytest.importorskip("openpyxl").Workbook()
    book.active.append(["question", "answer"])
    for value, code, _ in SHOWN:
        book.active.append([code, value])
        book.active.cell(book.active.max_row, 2).number_format = code
    book.save(tmp_path / "a.xlsx")
    assert [tuple(row.values())[:2] for row in read(tmp_path / "a.xlsx")] == [each[1:] for each in SHOWN]


def test_a_number_of_open_document_is_read_as_it_is_shown(tmp_path: Path) -> None:
    def cell(text: str, attributes: str = 'office:value-type="string"') -> str:
        return f"<table:table-cell {attributes}><text:p>{text}</text:p></table:table-cell>"

    share = cell("19 %", 'office:value-type="percentage" office:value="0.19" table:number-columns-repeated="2"')
    rows = [cell("question") + cell("answer") + cell("again"), cell("Tax?") + share]
    table = "".join(f"<table:table-row>{row}</table:table-row>" for row in rows)
    names = (f'xmlns:{each}="urn:oasis:names:tc:opendocument:xmlns:{each}:1.0"' for each in ("office", "table", "text"))
    body = f'<office:body><office:spreadsheet><table:table table:name="a">{table}</table:table></office:spreadsheet>'
    with zipfile.ZipFile(tmp_path / "a.ods", "w") as file:
        file.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        file.writestr("META-INF/manifest.xml", "<manifest/>")
        content = f"<office:document-content {' '.join(names)}>{body}</office:body></office:document-content>"
        file.writestr("content.xml", content)
    assert read(tmp_path / "a.ods") == [{"question": "Tax?", "answer": "19 %", "again": "19 %"}]


def test_a_merged_cell_is_in_each_of_its_rows(tmp_path: Path) -> None:
    openpyxl = pytest.importorskip("openpyxl")
    book = openpyxl.Workbook()
    for cells in [["Interview"], ["question", "answer"], ["Why?", "a"], [None, "b"], ["How?", "c"]]:
        book.active.append(cells)
    book.active.merge_cells("A1:B1")
    book.active.merge_cells("A3:A4")
    book.save(tmp_path / "a.xlsx")
    assert [tuple(row.values()) for row in read(tmp_path / "a.xlsx")] == [("Why?", "a"), ("Why?", "b"), ("How?", "c")]


def found(path: Path) -> Iterator[tuple[Any, ...]]:
    for raw in read_path(path):
        yield (*(raw.values or {}).values(), raw.reason, raw.place.rpartition(":")[2])


def test_quotes_that_do_not_pair(tmp_path: Path) -> None:
    path = tmp_path / "a.csv"
    path.write_text(
        'question,answer\nA?,"b\nC?,d\n"To be" he said,x\n"one\ntwo","it ""is"""\n"say \\"hi\\", now",y\n"z" ,5\n'
    )
    assert list(found(path)) == [
        ("A?", '"b', "quotes_as_text", "2"),
        ("C?", "d", "", "3"),
        ('"To be" he said', "x", "quotes_as_text", "4"),
        ("one\ntwo", 'it "is"', "", "5"),
        ('say "hi", now', "y", "", "7"),
        ("z", "5", "", "8"),
    ]
    path.write_text('question,answer\n"a" b, c,d\ne,f\n')
    assert [each[-2:] for each in found(path)] == [("open_quote", "2"), ("", "3")]


@pytest.mark.parametrize("separator", ",;\t|")
@pytest.mark.parametrize("note", ["note", "note (a, b)", "note (a; b)", "note (a|b)"])
def test_separators_in_a_column_name_and_in_code_are_text(tmp_path: Path, separator: str, note: str) -> None:
    rows = [{"question": f"Why {n}?", "answer": "['a', 'b', 'c'" + "; x" * n + "]", note: "n"} for n in range(4)]
    with (tmp_path / "rows.csv").open("w", newline="") as file:
        csv.writer(file, delimiter=separator).writerows([rows[0].keys(), *(row.values() for row in rows)])
    assert [raw.values for raw in read_path(tmp_path / "rows.csv")] == rows


@pytest.mark.parametrize("separator", ",;\t|")
def test_too_many_columns_are_refused_before_they_are_sniffed(tmp_path, monkeypatch, separator):
    monkeypatch.delattr(tables, "_sniff_separator")
    names = ["question", "answer", *(f"day{number}" for number in range(20_000))]
    (path := tmp_path / "a.csv").write_text(f"{separator.join(names)}\n{separator.join('1' * len(names))}\n")
    with pytest.raises(UserError, match="20,002 columns"):
        read(path)


def test_many_commas_in_the_first_cell_are_not_columns(tmp_path):
    numbers = ",".join("1" * 20_000)
    (path := tmp_path / "a.csv").write_text(f"{numbers}\tmany\nWhat is one?\ta number\nWhat is a cat?\tan animal\n")
    assert tables._find_separator(path.read_text(), path) == "\t"


def test_an_unclear_separator_can_be_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_):
        raise duckdb.InvalidInputException

    monkeypatch.setattr(duckdb.DuckDBPyConnection, "execute", fail)
    (path := tmp_path / "a.csv").write_text("question;answer\nq;a\n")
    with pytest.raises(UserError, match=r"a\.csv: its separator is unclear.*sep=;"):
        read(path)
    path.write_text("sep=;\nquestion;answer\nq;a\n")
    assert read(path) == [{"question": "q", "answer": "a"}]


def test_a_second_header_may_have_another_order(tmp_path: Path) -> None:
    path = tmp_path / "a.csv"
    path.write_text("question,answer\nq,a\n\ufeffanswer,question\nb,r\n", "utf-8")
    assert read(path) == [{"question": "q", "answer": "a"}, {"answer": "b", "question": "r"}]


def test_an_open_quote_takes_no_other_row(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nor all of a large file into memory."""
    monkeypatch.setattr(tables, "MOST", 1000)
    path = tmp_path / "a.csv"
    path.write_text('question,answer\nq,"a\n' + "".join(f"q{number},a\n" for number in range(2000)))
    rows = read(path)
    assert rows[0] == {"question": "q", "answer": '"a'} and rows[-1] == {"question": "q1999", "answer": "a"}
    assert len(rows) == 2001


def test_shards(tmp_path: Path) -> None:
    folder = tmp_path / "data"
    folder.mkdir()
    for name in ("train-2.jsonl", "train-10.jsonl", "test-0.jsonl"):
        (folder / name).write_text(json.dumps({"question": name, "answer": "a"}) + "\n")
    (folder / "README.md").write_text("# About\n")
    assert [row["question"] for row in read(folder)] == ["train-2.jsonl", "train-10.jsonl"]
    assert [row["question"] for row in read(folder / "t*-0.jsonl")] == ["test-0.jsonl"]
    source = SourceSpec(path=str(folder))
    (note,) = source_notes({"source": source}, {})
    assert "only the files of its split train are read, not test-0.jsonl" in note


def test_columns_inside_objects(tmp_path: Path) -> None:
    """As Argilla, LangSmith and Gemini write them; a column that only has the name of a chat stays a text."""
    path = tmp_path / "a.jsonl"
    rows = [{"id": n, "inputs": {"question": f"q{n}"}, "outputs": {"answer": "a", "id": 7}} for n in range(2)]
    path.write_text("\n".join(map(json.dumps, rows)))
    found = [outcome.example for outcome in read_source(SourceSpec(path=str(path)))]
    assert [(row.meta["id"], row.question, row.answer) for row in found if row] == [(0, "q0", "a"), (1, "q1", "a")]
    turns = [{"role": "user", "parts": [{"text": "q"}]}, {"role": "model", "parts": [{"text": "a"}]}]
    path.write_text(json.dumps({"system_instruction": {"parts": [{"text": "s"}]}, "contents": turns}))
    (row,) = read_source(SourceSpec(path=str(path)))
    assert row.example and [turn["content"] for turn in row.example.prompt] == ["s", "q"] and row.example.answer == "a"
    path.write_text(json.dumps({"contents": "c", "answer": "a"}))
    (row,) = read_source(SourceSpec(path=str(path), prompt="Sum up: {{ contents }}"))
    assert row.example and (row.example.question, row.example.answer) == ("Sum up: c", "a")


@pytest.mark.parametrize(
    "text",
    [
        "<|im_start|>system\ns<|im_end|>\n<|im_start|>user\nq<|im_end|>\n<|im_start|>assistant\na<|im_end|>\n",
        "<|begin_of_text|><|start_header_id|>system<|end_header_id|>\n\ns<|eot_id|><|start_header_id|>user"
        "<|end_header_id|>\n\nq<|eot_id|><|start_header_id|>assistant<|end_header_id|>\n\na<|eot_id|>",
        "<s>[INST] <<SYS>>\ns\n<</SYS>>\n\nq [/INST] a </s>",
        "<|system|>\ns</s>\n<|user|>\nq</s>\n<|assistant|>\na</s>",
        "s\n\n### Instruction:\nq\n\n### Response:\na",
        "### System: s### Human: q### Assistant: a",
    ],
)
def test_a_text_that_a_chat_template_wrote(tmp_path: Path, text: str) -> None:
    path = tmp_path / "a.jsonl"
    path.write_text(json.dumps({"text": text, "label": "x"}))
    (row,) = read_source(SourceSpec(path=str(path)))
    assert row.example and (row.reason, row.example.answer) == ("text_as_turns", "a")
    assert [(turn["role"], turn["content"]) for turn in row.example.prompt] == [("system", "s"), ("user", "q")]


def test_a_text_with_headings_is_no_chat(tmp_path: Path) -> None:
    path = tmp_path / "a.jsonl"
    path.write_text(json.dumps({"text": "# API\n### Instruction\nCall it.\n### Response\n200"}))
    with pytest.raises(UserError, match="cannot tell the prompt and the answer from the columns text"):
        read_source(SourceSpec(path=str(path)))


def test_a_table_whose_columns_have_numbers(tmp_path: Path) -> None:
    path = tmp_path / "a.json"
    path.write_text(json.dumps({"columns": [0, 1], "data": [["q", "a"], ["r", "b"]]}))
    assert read(path) == [{"0": "q", "1": "a"}, {"0": "r", "1": "b"}]
    path.write_text(json.dumps({"question": "q", "columns": 3, "data": 7}))
    assert read(path) == [{"question": "q", "columns": 3, "data": 7}]


def test_texts_of_yaml_stay_as_typed(tmp_path: Path) -> None:
    path = tmp_path / "a.yaml"
    path.write_text("- question: Is it?\n  answer: no\n  n: 1.10\n- {question: Why, answer: ~}\n")
    assert read(path) == [{"question": "Is it?", "answer": "no", "n": "1.10"}, {"question": "Why", "answer": None}]


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"SQLite format 3\0", "an SQLite database"),
        (b"PK\x03\x04rest", "a zip archive: unpack it"),
        (b'[{"question": "q"}, {"quest', "not JSON: "),
        (b'[{"question": "q"},', "the array has no end"),
        (b'[{"question": "q"}] x', "not JSON: Expecting value"),
        (gzip.compress(b'[{"question": "'.ljust(3 * HEAD, b"q"), 0)[: 2 * HEAD], "cannot be read: .* ended"),
        ('{"question": "ß"}\n{}\n'.encode("utf-16")[:-1], "cannot be read: .* truncated"),
        (b"rows.jsonl".ljust(257, b"\0") + b"ustar", "a tar archive: unpack it"),
    ],
)
def test_what_cannot_be_read_is_named(tmp_path: Path, data: bytes, message: str) -> None:
    path = tmp_path / "a.json"
    path.write_bytes(data)
    with pytest.raises(UserError, match=message):
        read(path)


def test_columns_that_nothing_uses_are_named_once(tmp_path: Path) -> None:
    path = tmp_path / "a.csv"
    path.write_text("id,question,answer,Source page,topic,level,refinery_step\n1,q,a,p,t,l,s\n")
    source = SourceSpec(path=str(path))
    spec = {"source": {"path": "level"}, "graph": {"few": {"by": "topic", "prompt": "{{ id }} {{ question }}"}}}
    (note,) = source_notes({"source": source}, spec)
    assert (
        note == "source: nothing uses the columns Source page, level "
        "(they stay with their rows; to use one, write {{ Source_page }} in a template)"
    )
    query = {"query": "SELECT question, answer, topic, level AS height FROM t", "tables": {"t": str(path)}}
    (note,) = source_notes({"source": SourceSpec(sql=query)}, spec)
    assert note.startswith("source: nothing uses the columns height (")
