"""For each format and seed: the written file reads as one that its own library wrote with the new answers."""

import csv
import json
import random
from pathlib import Path

import pytest

from refinery.data.formats.write_back import Removed, write_back
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.errors import UserError
from tests.write_back.samples import FORMATS, OBJECTS, Format, Rows, decode, draw_rows, draw_text, unify_line_ends

SEEDS = range(12)


def save(kind: Format, stem: str, rows: Rows, seed: int) -> Path:
    kind.write(path := Path(stem + kind.suffix), rows, random.Random(seed))
    return path


def draw_answers(rows: Rows, seed: int) -> tuple[list[str | None], Rows]:
    """Return new answers for about half of the rows, and the rows with them."""
    chance = random.Random(-seed - 1)
    answers = [draw_text(chance) if chance.random() < 0.5 else None for _ in rows]
    return answers, [row | {"answer": new or row["answer"]} for row, new in zip(rows, answers, strict=True)]


@pytest.mark.parametrize("name", FORMATS)
def test_a_writer_that_changes_nothing_gives_the_file_back(name: str) -> None:
    kind = FORMATS[name]
    for seed in SEEDS[:4] if name == "parquet" else SEEDS:
        given = save(kind, "given", draw_rows(seed, are_typed=kind.are_typed), seed)
        source, to = SourceSpec(path=str(given)), Path(f"new{kind.suffix}")
        written = write_back(source, [row.example.answer for row in read_source(source)], to, whole=kind.whole)
        assert repr(kind.read(to)) == repr(kind.read(given)) and not written.notes, seed  # NaN equals itself as text
        assert not kind.is_text or to.read_bytes() == given.read_bytes(), seed


@pytest.mark.parametrize("name", FORMATS)
def test_only_the_answers_change(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("refinery.data.json_rows.CHUNK", 50)
    monkeypatch.setattr("refinery.data.limits.CHUNK", 70)
    kind = FORMATS[name]
    for seed in SEEDS[:6] if name == "parquet" else SEEDS:
        rows, to = draw_rows(seed, are_typed=kind.are_typed), Path(f"new{kind.suffix}")
        answers, expected = draw_answers(rows, seed)
        written = write_back(SourceSpec(path=str(save(kind, "given", rows, seed))), answers, to, whole=kind.whole)
        assert repr(kind.read(to)) == repr(kind.read(save(kind, "expected", expected, seed))), seed
        assert (written.rows, written.apart, written.notes) == (len(rows), 0, []), seed


@pytest.mark.parametrize("name", [name for name in FORMATS if name not in ("split", "lists", "columns")])
def test_an_answer_of_several_columns_gets_a_column_of_its_own(name: str) -> None:
    kind = FORMATS[name]
    for seed in SEEDS[:2]:
        rows, to = draw_rows(seed, are_typed=False), Path(f"new{kind.suffix}")
        source = SourceSpec(path=str(save(kind, "given", rows, seed)), answer="{{ note }} {{ answer }}")
        assert write_back(source, [None, 'High, "at"\nnoon.'], to, whole=kind.whole).apart == 1
        old, new = ([row.example.meta for row in read_source(SourceSpec(path=str(each)))] for each in (source.path, to))
        assert [row.pop("refined_answer", None) or None for row in new][:3] == [None, 'High, "at"\nnoon.', None]
        assert new == old


@pytest.mark.parametrize("name", OBJECTS)
def test_an_object_becomes_the_array_of_its_rows(name: str) -> None:
    named = {"records": "its keys version, licence;", "index": "the keys that", "split": "its keys index;"}
    for seed in SEEDS:
        rows = draw_rows(seed, are_typed=FORMATS[name].are_typed)
        answers, expected = draw_answers(rows, seed)
        (note,) = write_back(SourceSpec(path=str(save(FORMATS[name], "a", rows, seed))), answers, Path("b.json")).notes
        assert repr(json.loads(Path("b.json").read_text("utf-8"))) == repr(expected)
        assert (named | {"lists": "array; --whole", "columns": "the keys of its rows"})[name] in note


def test_a_workbook_becomes_the_table_of_its_cells() -> None:
    for seed in SEEDS:
        rows = draw_rows(seed, are_typed=False)
        answers, expected = draw_answers(rows, seed)
        write_back(SourceSpec(path=str(save(FORMATS["xlsx"], "given", rows, seed))), answers, Path("new.csv"))
        with Path("new.csv").open(encoding="utf-8-sig", newline="") as file:
            read = [list(map(unify_line_ends, row)) for row in csv.reader(file)]
        assert read == [list(rows[0]), *(list(map(unify_line_ends, row.values())) for row in expected)]


@pytest.mark.parametrize("whole", [False, True])
def test_a_folder_of_all_formats_keeps_answers_with_their_rows(whole: bool) -> None:
    Path("parts/inner").mkdir(parents=True)
    save(FORMATS["jsonl"], "parts/test", draw_rows(99, are_typed=False), 0)
    for number, kind in enumerate(FORMATS.values()):
        save(kind, f"parts/{'inner/' * (number % 2)}{number}", draw_rows(number, are_typed=False), number)
    source, to = SourceSpec(path="parts"), Path("new" if whole else "new.jsonl")
    old = [row.example for row in read_source(source)]
    answers, expected = draw_answers([{"question": row.prompt, "answer": row.answer} for row in old], 0)
    notes = write_back(source, answers, to, whole=whole).notes
    new = [row.example for row in read_source(SourceSpec(path=str(to)))]
    assert [{"question": row.prompt, "answer": row.answer} for row in new] == expected
    if whole:
        names = [{file.relative_to(folder) for file in Path(folder).rglob("*")} for folder in ("parts", "new")]
        assert names[0] - names[1] == {Path("test.jsonl")} and not notes
    else:
        assert "parts/4.json" in notes[0] and "parts/2.json" not in notes[0] and "--whole" in notes[0]


@pytest.mark.parametrize("name", FORMATS)
def test_a_dropped_row_leaves_the_file_or_is_refused(name: str) -> None:
    kind = FORMATS[name]
    for seed in SEEDS[:4] if name == "parquet" else SEEDS:
        rows, to = draw_rows(seed, are_typed=False), Path(f"new{kind.suffix}")
        answers, expected = draw_answers(rows, seed)
        gone = random.Random(seed).sample(range(len(rows)), random.Random(seed).randint(1, len(rows) - 2))
        answers = [Removed() if number in gone else answer for number, answer in enumerate(answers)]
        given = save(kind, "given", rows, seed)
        is_in_brackets = name == "yaml" and decode(given)[1].split("\n")[1].startswith("[")
        if is_in_brackets or name in ("index", "split", "lists", "columns"):
            with pytest.raises(UserError, match="a dropped row"):
                write_back(SourceSpec(path=str(given)), answers, to, whole=kind.whole)
            continue
        write_back(SourceSpec(path=str(given)), answers, to, whole=kind.whole)
        assert kind.read(to), "its own library still reads it"
        left = save(kind, "expected", [row for number, row in enumerate(expected) if number not in gone], seed)
        new, wanted = ([row.example.meta for row in read_source(SourceSpec(path=str(each)))] for each in (to, left))
        assert [unify_line_ends(row["answer"]) for row in new] == [unify_line_ends(row["answer"]) for row in wanted]
