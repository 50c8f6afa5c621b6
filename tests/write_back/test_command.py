"""`refinery refine` and the file that it writes."""

import json
from pathlib import Path

import openpyxl
import pytest

from refinery.errors import UserError
from refinery.recipe.refine.target import choose_target
from tests.cli_tools import call
from tests.models.server import saying

ROW = {"question": "When does the ferry leave?", "answer": "The ferry leaves at dawn from the pier."}
NEW = "From the pier, the ferry leaves at dawn."


def refine(name: str, url: str, *options: str):
    rules_alone = ["--set", "graph.faithful.cross_encoder=null", "--answers", "prose"]
    return call("refine", name, "--model", "writer", "--model-url", url, *rules_alone, *options)


@pytest.fixture
def files() -> None:
    Path("parts").mkdir()
    for name in ("a.jsonl", "parts/a.jsonl", "parts/b.jsonl"):
        Path(name).write_text(json.dumps(ROW) + "\n")
    Path("a.jsonl.gz").write_text(json.dumps(ROW) + "\n")  # a file is known by its content
    Path("a.parquet.gz").write_bytes(b"PAR1")
    Path("a.xls").write_bytes(b"\xd0\xcf\x11\xe0")
    book = openpyxl.Workbook()
    book.active.append(list(ROW))
    book.active.append(list(ROW.values()))
    book.save("a.xlsx")


@pytest.mark.parametrize(
    ("rows", "to", "whole", "expected"),
    [
        ("a.xlsx", None, False, ("a_refined.csv", False)),
        ("a.xlsx", None, True, ("a_refined.xlsx", True)),
        ("a.xlsx", "b.xlsx", False, ("b.xlsx", True)),
        ("a.jsonl.gz", None, False, ("a_refined.jsonl", False)),
        ("a.jsonl.gz", None, True, ("a_refined.jsonl.gz", True)),
        ("a.parquet.gz", None, True, ("a_refined.parquet", True)),
        ("a.jsonl", "b.jsonl.xz", False, ("b.jsonl.xz", False)),
        ("parts", None, False, ("parts_refined.jsonl", False)),
        ("parts/*.jsonl", None, True, ("parts_refined", True)),
        ("a.xlsx", "b.csv", True, "name a .xlsx file"),
        ("a.xlsx", "b.xlsx.gz", True, "name a .xlsx file"),
        ("a.xls", None, True, "save it as .xlsx"),
        ("parts", "b.jsonl", True, "come back as a folder"),
        ("parts", "parts/new", True, "a folder outside it"),
        ("parts/*.jsonl", "parts", True, "the rows are read from"),
        ("b.jsonl", None, False, "there is no file"),
    ],
)
def test_the_target(files: None, rows: str, to: str | None, whole: bool, expected: tuple | str) -> None:
    if isinstance(expected, tuple):
        assert choose_target(rows, to, whole=whole) == (Path(expected[0]), expected[1])
    else:
        with pytest.raises(UserError, match=expected):
            choose_target(rows, to, whole=whole)


@pytest.mark.slow
def test_the_whole_workbook_costs_no_further_request(files: None) -> None:
    prompts = []
    with saying(lambda prompt: prompts.append(prompt) or NEW) as url:
        assert "--whole gives the workbook back" in " ".join(refine("a.xlsx", url).out.split())
        paid = len(prompts)
        assert refine("a.xlsx", url, "--whole").code == 0 and len(prompts) == paid
    assert NEW in Path("a_refined.csv").read_text("utf-8")
    assert openpyxl.load_workbook("a_refined.xlsx").active["B2"].value == NEW


@pytest.mark.slow
def test_paragraphs_of_questions_and_answers() -> None:
    text = "Q: When does the ferry leave?\nA: {}\n\nQ: Is it late?\nA: It is 5 minutes late.\n"
    Path("faq.txt").write_text(text.format(ROW["answer"]))
    with saying(lambda prompt: NEW) as url:
        assert refine("faq.txt", url).code == 0
    assert Path("faq_refined.txt").read_text() == text.format(NEW)


@pytest.mark.slow
def test_a_file_that_changes_during_the_run_gets_no_answers_of_other_rows(files: None) -> None:
    def add_row(prompt: str) -> str:
        Path("a.jsonl").write_text(f'{{"question": "Why?", "answer": "So."}}\n{json.dumps(ROW)}\n')
        return NEW

    with saying(add_row) as url:
        done = refine("a.jsonl", url)
    assert done.code == 2 and "a.jsonl: changed" in done.err and not Path("a_refined.jsonl").exists()


@pytest.mark.parametrize(("column", "missing"), [("answer", "prompts"), ("Reply", "prompts"), ("question", "answers")])
def test_a_single_column_names_the_missing_one(column: str, missing: str) -> None:
    Path("a.csv").write_text(f"id,{column}\n1,It leaves at dawn.\n2,It is late.\n")
    assert f"the rows have no {missing}" in call("init", "a.csv", "--model", "lab").err
