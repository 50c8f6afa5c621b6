"""Held-out rows stay out of train: by their file's name, by their own mark, and with their conversation."""

import json
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

import pytest

from refinery.data.notes import source_notes
from refinery.data.settings import SourceSpec
from refinery.data.sources import Reading, read_source
from refinery.ops import split
from tests.ops.tables import Rows, apply


def write(file: Path, rows: list[dict]) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return file


def spec(path: Path, **settings: Any) -> SourceSpec:
    return SourceSpec.model_validate({"path": str(path), **settings})


@pytest.mark.parametrize("pattern", ["", "**/*.jsonl"])
@pytest.mark.parametrize("held", ["test", "birds_val", "dev-00001-of-00002", "TestSet", "eval/part-1"])
def test_held_out_files_are_left_out_and_named(tmp_path: Path, held: str, pattern: str) -> None:
    for name in ("birds", "latest", held):
        write(tmp_path / f"{name}.jsonl", [{"question": name, "answer": "a"}])
    source = spec(tmp_path / pattern)
    assert [row.example.question for row in read_source(source)] == ["birds", "latest"]
    assert f"{held}.jsonl is left out" in source_notes({"source": source}, {})[0]


@pytest.mark.parametrize("names", [("birds", "dev_ops"), ("test-1", "test-2")])
def test_files_that_may_be_meant_are_read_and_named(tmp_path: Path, names: tuple[str, str]) -> None:
    for name in names:
        write(tmp_path / f"{name}.jsonl", [{"question": name, "answer": "a"}])
    assert len(read_source(spec(tmp_path))) == 2
    assert f"{names[1]}.jsonl is read too" in source_notes({"source": spec(tmp_path)}, {})[0]


def test_a_column_that_names_the_split_decides(tmp_path: Path) -> None:
    rows = [{"question": f"q{n}", "answer": "a", "Split": "test" if n < 10 else "train"} for n in range(110)]
    file = write(tmp_path / "rows.jsonl", rows)
    outcomes = read_source(spec(file, split={"validation": 0.1, "test": 0.2}))
    assert {(row.example.split, row.reason) for row in outcomes[:10]} == {("test", "marked_as_test")}
    assert Counter(row.example.split for row in outcomes[10:]) == {"train": 90, "validation": 10}
    (note,) = source_notes({"source": spec(file)}, {})
    assert "column Split" in note and "as_marked: false" in note
    for settings, trained in (({"train": 1.0}, 100), ({"train": 1.0, "as_marked": False}, 110)):
        with Reading(spec(file, split=settings)) as reading:
            assert reading.train_rows == trained
    with Reading(spec(write(file, rows[:10]), split={"train": 1.0})) as reading:
        assert reading.train_rows == 10


def cut_rows(window: int) -> list[dict]:
    """Forty conversations that begin with the same greeting, each cut into a row per answer."""
    rows = []
    for order in range(40):
        pairs = [["Hello", "How can I help?"], *([f"Crate {order}.{n}?", f"Bay {order + n}."] for n in range(3))]
        rows += [{"messages": pairs[max(end - window, 0) : end], "order": order} for end in (2, 3, 4)]
    return [*rows, {"messages": [["Hello", "How can I help?"]], "order": -1}]


def splits_by_order(examples: list) -> list[set[str]]:
    splits = defaultdict(set)
    for example in examples:
        splits[example.meta["order"]].add(example.split)
    return list(splits.values())


@pytest.mark.parametrize("window", [4, 2])
def test_rows_of_one_conversation_share_a_split(tmp_path: Path, window: int) -> None:
    file = write(tmp_path / "rows.jsonl", cut_rows(window))
    examples = [row.example for row in read_source(spec(file, split={"test": 0.2}))]
    assert all(len(each) == 1 for each in splits_by_order(examples))
    assert abs(sum(example.split == "test" for example in examples) - 24) <= 3  # the greeting ties none together
    whole = Rows("raw", [row.example for row in read_source(spec(file, split={"train": 1.0}))])
    moved = splits_by_order([row.example for row in apply(split, whole, test=0.3)])
    assert all(len(each) == 1 for each in moved) and {"test"} in moved


def test_a_conversation_that_by_tears_apart_is_counted(tmp_path: Path) -> None:
    rows = [{**row, "number": number} for number, row in enumerate(cut_rows(4)[:-1])]
    outcomes = read_source(spec(write(tmp_path / "rows.jsonl", rows), split={"test": 0.3, "by": "number"}))
    is_train = [row.example.split == "train" for row in outcomes]
    inside = [n for n in range(len(rows)) if not is_train[n] and any(is_train[n + 1 : n - n % 3 + 3])]
    assert [n for n, row in enumerate(outcomes) if row.reason == "asked_in_train"] == inside != []
