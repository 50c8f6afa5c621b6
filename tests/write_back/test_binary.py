"""Parquet files and workbooks, read back by the libraries that people use."""

import csv
import datetime
import json
import re
import zipfile
from collections.abc import Callable
from pathlib import Path

import duckdb
import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import xlsxwriter
from openpyxl.chart import BarChart, Reference

from refinery.data.formats.write_back import choose_suffix, write_back
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.errors import UserError

PAIRS = [{"question": f"Is buoy {n} lit?", "answer": f"Buoy {n} is lit from dusk to dawn."} for n in range(3)]
NEW = "It shines all night."


def rewrite(name: str, to: str, answers: list, **keys: str) -> list[str]:
    return write_back(SourceSpec(path=name, **keys), answers, Path(to), whole=to.endswith(".xlsx")).notes


# ---- Parquet


@pytest.mark.slow
def test_pandas_and_datasets_read_the_same_types() -> None:
    import pandas as pd
    from datasets import ClassLabel, Dataset, Features, Value

    frame = pd.DataFrame(PAIRS, index=pd.Index([7, 3, 5], name="buoy"))
    frame["seen"] = pd.Timestamp("2024-03-31 01:00:00.000000001", tz="Europe/Oslo")
    frame["side"] = pd.Categorical(["port"] * 3, ["starboard", "port"], ordered=True)
    frame["depth"] = pd.array([1, None, 3], "Int8")
    frame.to_parquet("a.parquet")
    assert not rewrite("a.parquet", "b.parquet", [None, NEW])
    frame.loc[3, "answer"] = NEW
    pd.testing.assert_frame_equal(pd.read_parquet("b.parquet"), frame)

    features = Features(question=Value("string"), answer=Value("string"), side=ClassLabel(names=["port", "starboard"]))
    Dataset.from_list([row | {"side": 1} for row in PAIRS], features=features).to_parquet("a.parquet")
    rewrite("a.parquet", "b.parquet", [NEW])
    assert Features.from_arrow_schema(pq.read_schema("b.parquet")) == features
    assert pq.read_metadata("b.parquet").metadata == pq.read_metadata("a.parquet").metadata

    Dataset.from_list(PAIRS).save_to_disk("saved")
    assert "keep no types" in rewrite("saved", "b.jsonl", [NEW])[0]
    assert list(map(json.loads, Path("b.jsonl").read_text().splitlines())) == [PAIRS[0] | {"answer": NEW}, *PAIRS[1:]]
    with pytest.raises(UserError, match="to_parquet"):
        choose_suffix(Path("saved"), whole=True)


def list_turns(row: dict) -> list[dict]:
    return [{"role": "user", "content": row["question"]}, {"role": "assistant", "content": row["answer"]}]


TURN = pa.struct([("role", pa.string()), ("content", pa.string())])
NESTED: dict[str, tuple[str, pa.DataType, Callable]] = {
    "list": ("messages", pa.list_(TURN), list_turns),
    "large list": ("messages", pa.large_list(TURN), list_turns),
    "fixed list": ("messages", pa.list_(TURN, 2), list_turns),
    "maps": ("messages", pa.list_(pa.map_(pa.string(), pa.string())), list_turns),
    "JSON": ("messages", pa.json_(), lambda row: json.dumps(list_turns(row))),
    "bytes": ("data", pa.struct([("question", pa.binary()), ("answer", pa.binary())]), dict),
}


@pytest.mark.parametrize("name", NESTED)
def test_an_answer_inside_a_column_of_any_type(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refinery.data.formats.write_back.parquet_file.BATCH", 3)
    column, kind, shape = NESTED[name]
    for path, last in (("a.parquet", PAIRS[2]), ("expected.parquet", PAIRS[2] | {"answer": NEW})):
        cells = [shape(row) for row in (*PAIRS[:2], last, PAIRS[0], last)]
        pq.write_table(pa.table({column: pa.array(cells + [None] * (name != "fixed list"), kind)}), path)
    assert not rewrite("a.parquet", "b.parquet", [None, None, NEW, None, NEW])
    assert pq.read_table("b.parquet").equals(pq.read_table("expected.parquet"), check_metadata=True)


def test_categories_that_outgrow_their_index() -> None:
    answers = pa.array([PAIRS[0]["answer"]] * 200).dictionary_encode().cast(pa.dictionary(pa.int8(), pa.string()))
    pq.write_table(pa.table({"question": ["Is it lit?"] * 200, "answer": answers}), "a.parquet")
    rewrite("a.parquet", "b.parquet", new := [f"It shines {n} times." for n in range(200)])
    assert pq.read_table("b.parquet")["answer"].to_pylist() == new


def test_files_of_other_programs_keep_their_types_or_name_them() -> None:
    others = "DATE '2020-01-02' d, 1.5::DECIMAL(3, 1) fare, uuid() id, [1, 2] l, 7::UTINYINT n, 'x' QUESTION_"
    rows = f"SELECT 'Is it lit?' question, 'It is.' answer, {others}"
    duckdb.sql(f"COPY ({rows}) TO 'a.parquet' (KV_METADATA {{licence: 'ours'}})")
    assert not rewrite("a.parquet", "b.parquet", [NEW])
    old, new = (duckdb.sql(f"SELECT * FROM '{name}.parquet'") for name in "ab")
    assert new.types == old.types and new.fetchall() == [(row[0], NEW, *row[2:]) for row in old.fetchall()]
    assert pq.read_metadata("b.parquet").metadata == {b"licence": b"ours"}

    duckdb.sql(f"COPY ({rows}, INTERVAL 1 DAY pause) TO 'a.parquet'")
    assert "columns pause of" in rewrite("a.parquet", "b.parquet", [NEW])[0]

    never = datetime.datetime.fromisoformat("9999-12-31")
    as_spark = {"use_deprecated_int96_timestamps": True, "store_schema": False}
    pq.write_table(pa.Table.from_pylist([PAIRS[0] | {"until": never}]), "a.parquet", **as_spark)
    rewrite("a.parquet", "b.parquet", [NEW])
    assert pq.read_metadata("b.parquet").schema.equals(pq.read_metadata("a.parquet").schema)
    assert duckdb.sql("SELECT until FROM 'b.parquet'").fetchall() == [(never,)]


# ---- workbooks


def make_book(*rows: list) -> openpyxl.Workbook:
    book = openpyxl.Workbook()
    for row in rows or [list(PAIRS[0]), *(list(row.values()) for row in PAIRS)]:
        book.active.append(row)
    return book


def read_members(path: str) -> dict[str, bytes]:
    with zipfile.ZipFile(path) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def edit_sheet(path: str, edit: Callable[[str], str]) -> None:
    members = read_members(path)
    with zipfile.ZipFile(path, "w") as archive:
        for name, data in members.items():
            archive.writestr(name, edit(data.decode()) if name.endswith("sheet1.xml") else data)


def read_cells(path: str) -> list[tuple]:
    return list(openpyxl.load_workbook(path, read_only=True).active.values)


def test_a_sheet_as_csv_is_safe_to_open_and_names_what_it_lacks() -> None:
    day = datetime.date(2024, 3, 31)
    book = make_book(["Buoys"], ["question", "answer", None, "+/-", None], ["q", "a", None, -1.5, day], [])
    book.active.append(["@q", "a", None, "-1.5", "=B2"])
    book.active["E5"].data_type = "s"
    book.create_sheet("Keys").sheet_state = "hidden"
    book.save("a.xlsx")
    lacks, guarded = rewrite("a.xlsx", "b.csv", ["=1+1"])
    with Path("b.csv").open(encoding="utf-8-sig", newline="") as file:
        assert list(csv.reader(file)) == [
            ["question", "answer", " +/-", ""],
            ["q", " =1+1", "-1.5", "2024-03-31"],
            [" @q", "a", " -1.5", " =B2"],
        ]
    assert all(each in lacks for each in ("sheets (Keys)", "header (1)", "empty rows (1)", "--whole gives"))
    assert guarded.startswith("5 cells")


def test_a_whole_workbook_keeps_its_chart_and_stored_results() -> None:
    book, chart = make_book(), BarChart()
    book.active["C2"] = "=LEN(B2)"
    chart.add_data(Reference(book.active, 3, 2))
    book.active.add_chart(chart)
    book.calculation.fullCalcOnLoad = None
    book.save("a.xlsx")
    edit_sheet("a.xlsx", lambda xml: re.sub(r"</f><v ?/>|</f><v></v>", "</f><v>32</v>", xml))
    answers = ["=1+1", " <b>&\r\n\x1b _x0041_"]
    assert "formulas keep their old results" in rewrite("a.xlsx", "b.xlsx", answers)[0]
    old, new = read_members("a.xlsx"), read_members("b.xlsx")
    assert list(new) == list(old) and "xl/charts/chart1.xml" in new
    assert {name for name in old if old[name] != new[name]} == {"xl/worksheets/sheet1.xml", "xl/workbook.xml"}
    assert openpyxl.load_workbook("b.xlsx").calculation.fullCalcOnLoad
    assert [cell.value for cell in openpyxl.load_workbook("b.xlsx", data_only=True).active[2][1:]] == ["=1+1", 32]
    assert [row.example.answer for row in read_source(SourceSpec(path="b.xlsx"))][:2] == answers


def test_a_replaced_answer_leaves_the_workbook_unless_another_cell_shows_it() -> None:
    rows = [["question", "answer"], ["Who?", "Ada Private"], ["Where?", "At the pier"], ["When?", "Now"]]
    with xlsxwriter.Workbook("a.xlsx") as book:  # like Excel, it keeps texts in a shared table
        sheet, places = book.add_worksheet(), book.add_worksheet("Places")
        for number, row in enumerate(rows):
            sheet.write_row(number, 0, row)
        places.write(0, 0, "At the pier")
        places.hide()
    assert b"Ada Private" in read_members("a.xlsx")["xl/sharedStrings.xml"]
    rewrite("a.xlsx", "b.xlsx", ["A guest", "By the water"])
    assert not any(b"Ada Private" in data for data in read_members("b.xlsx").values())
    assert read_cells("b.xlsx")[1:] == [("Who?", "A guest"), ("Where?", "By the water"), ("When?", "Now")]
    assert openpyxl.load_workbook("b.xlsx")["Places"]["A1"].value == "At the pier"


def test_a_formula_or_a_merged_cell_is_not_overwritten() -> None:
    book = make_book(["question", "answer"], ["q", "Shared."], ["r", None], ["s", "=B2"], ["t", "Own."])
    book.active.merge_cells("B2:B3")
    book.save("a.xlsx")
    edit_sheet("a.xlsx", lambda xml: re.sub(r'"B4".*?</c>', '"B4" t="str"><f>B2</f><v>Shared.</v></c>', xml))
    assert rewrite("a.xlsx", "b.xlsx", list("abcd"))[0].startswith("3 new answers are in the column refined_answer")
    assert [row[1:] for row in read_cells("b.xlsx")] == [
        ("answer", "refined_answer"),
        ("Shared.", "a"),
        (None, "b"),
        ("=B2", "c"),
        ("d",),
    ]


@pytest.mark.parametrize(
    "edit",
    [
        lambda xml: re.sub(r' r="\w+"', "", xml),
        lambda xml: re.sub(r"<(/?)(?=\w)", r"<\1x:", xml).replace("xmlns=", "xmlns:x="),
        lambda xml: xml.replace("><", ">\n <").replace('"', "'"),
    ],
    ids=["no references", "a prefix", "indented"],
)
def test_a_sheet_as_other_programs_write_it(edit: Callable[[str], str]) -> None:
    make_book().save("a.xlsx")
    edit_sheet("a.xlsx", edit)
    rewrite("a.xlsx", "b.xlsx", [None, NEW])
    assert [row[1] for row in read_cells("b.xlsx")[1:]] == [PAIRS[0]["answer"], NEW, PAIRS[2]["answer"]]


def test_what_no_cell_can_take_is_refused() -> None:
    book = make_book(["question", "answer"], ["q", "a"], [], ["r", "a"])
    book.active.merge_cells("A2:A3")
    book.active.merge_cells("B2:B3")
    book.save("a.xlsx")
    edit_sheet("a.xlsx", lambda xml: re.sub(r'<row r="3".*?(?=<row)', "", xml))
    rewrite("a.xlsx", "b.xlsx", [None, None, NEW])
    assert read_cells("b.xlsx")[3] == ("r", NEW)
    for answers, problem in (([None, NEW], "row 3: has no cell"), ([None, None, "a" * 40_000], "row 4: .* too long")):
        with pytest.raises(UserError, match=problem):
            rewrite("a.xlsx", "b.xlsx", answers)
