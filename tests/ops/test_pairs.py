"""Preference pairs: made of what a rule judged, read as data sets bring them, and written as TRL reads them."""

import json
from pathlib import Path
from typing import Any

import pytest

from refinery.data.pairs import rejected
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.errors import RowError, UserError
from refinery.graph.run import run_graph
from refinery.spec.load import load_spec
from refinery.store.store import Store

ROWS = [
    ("Capital of France?", "Paris", ["It is Lyon", "It is Paris", "It is Nice"]),
    ("Capital of Italy?", "Rome", ["Rome", "It is Rome"]),
    ("Capital of Spain?", "Madrid", ["Madrid", "Madrid"]),
]
SPEC = """
source: {path: rows.jsonl, split: {train: 1}}
graph:
  drafted: {op: sql, from: source, query: "SELECT *, drafts AS candidates FROM source ORDER BY question"}
  right: {op: check_answer, from: drafted, kind: last_word}
  pairs: {op: pairs, from: right}
  written: {op: export, from: right, to: pairs.jsonl, pairs: true}
"""


def test_a_right_candidate_is_preferred_to_a_wrong_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    lines = [json.dumps({"question": q, "answer": a, "drafts": drafts}) + "\n" for q, a, drafts in ROWS]
    Path("rows.jsonl").write_text("".join(lines))
    Path("spec.yaml").write_text(SPEC)
    store = Store(tmp_path / "store.duckdb")
    results = run_graph(load_spec(Path("spec.yaml")), store)
    why = {"no_difference": 1, "one_text": 1}
    assert results["pairs"].counts == {("changed", "ok"): 1, **{("dropped", reason): n for reason, n in why.items()}}
    assert results["written"].counts == {("kept", "ok"): 1, **{("kept", reason): n for reason, n in why.items()}}
    (pair,) = store.examples(store.last_step("pairs")["fingerprint"])
    assert (pair.response, rejected(pair)) == ("It is Paris", "It is Lyon")
    (row,) = map(json.loads, Path("pairs.jsonl").read_text().splitlines())
    assert [name for name in row if not name.startswith("refinery_")] == ["prompt", "chosen", "rejected"]
    assert row["prompt"] == [{"role": "user", "content": "Capital of France?"}]
    assert row["chosen"] == [{"role": "assistant", "content": "It is Paris"}]
    assert row["rejected"] == [{"role": "assistant", "content": "It is Lyon"}]
    Path("spec.yaml").write_text(SPEC.replace("pairs, from: right", "pairs, from: drafted"))
    with pytest.raises(UserError, match="op sql judges none; read one of check_answer, faithfulness_filter, fuse"):
        load_spec(Path("spec.yaml"))


def chat(*texts: str) -> list[dict[str, str]]:
    return [{"role": ("user", "assistant")[i % 2], "content": text} for i, text in enumerate(texts)]


@pytest.mark.parametrize(
    "row",
    [
        {"prompt": "q r", "chosen": "a", "rejected": "b"},
        {"prompt": chat("q r"), "chosen": chat("q r", "a")[1:], "rejected": chat("q r", "b")[1:]},
        {"prompt": "q r", "chosen": chat("q r", "a"), "rejected": chat("q r", "b")},
        {"chosen": chat("q r", "a"), "rejected": chat("q r", "b")},
        {"chosen": json.dumps(chat("q r", "a")), "rejected": json.dumps(chat("q r", "b"))},
        {"chosen": "\n\nHuman: q r\n\nAssistant: a", "rejected": "\n\nHuman: q r\n\nAssistant: b"},
        {"chosen": "q r a", "rejected": "q r b"},
        {"prompt": "q r", "chosen": "a</s>", "rejected": "b</s>"},  # else it would learn to prefer answers that end
    ],
)
def test_pairs_of_data_sets(tmp_path: Path, row: dict[str, Any]) -> None:
    (tmp_path / "rows.jsonl").write_text(json.dumps(row) + "\n")
    (found,) = read_source(SourceSpec(path=str(tmp_path / "rows.jsonl")))
    assert found.example is not None
    assert (found.example.prompt, found.example.response) == (chat("q r"), "a")
    assert rejected(found.example) == "b"


def test_an_answer_to_something_else_is_no_pair(tmp_path: Path) -> None:
    (tmp_path / "rows.jsonl").write_text(json.dumps({"chosen": chat("q", "a"), "rejected": chat("r", "b")}) + "\n")
    (found,) = read_source(SourceSpec(path=str(tmp_path / "rows.jsonl")))
    with pytest.raises(RowError, match="other_prompt"):
        rejected(found.example)  # type: ignore[arg-type]
