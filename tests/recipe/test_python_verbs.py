"""The commands' verbs in Python, on paths and on rows in memory."""

import json
from pathlib import Path

import pandas as pd
import pytest
from datasets import ClassLabel, Dataset, DatasetDict

import refinery
from refinery import UserError
from refinery.lab import BASE, items
from refinery.recipe.given_rows import provide_file
from tests.models.server import serve

ROWS = [{"question": f"What colour is flag {n}?", "answer": ["red", "green"][n % 2]} for n in range(12)]
SPEC = """source: {path: rows.jsonl, split: {train: 1.0}}
graph: {fused: {op: fuse, from: source, rule: template, text: "It is {{ answer }}."}}
"""


@pytest.fixture(autouse=True)
def _in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in ROWS))
    Path("notes.yaml").write_text(SPEC)


def read_rows(path):
    return [json.loads(line) for line in Path(path).read_text("utf-8").splitlines()]


@pytest.mark.parametrize("make", [pd.DataFrame, Dataset.from_list])
def test_rows_in_memory_become_a_file_named_by_their_content(make):
    rows = [{"question": "Größe\n/ 名?", "answer": None, "n": 0.1, "turns": [{"role": "user"}]}, ROWS[0]]
    path = provide_file(make(rows))
    assert read_rows(path) == [rows[0], ROWS[0] | {"n": None, "turns": None}]
    assert provide_file(make(rows)) == path != provide_file(make(ROWS))
    assert len(list(Path(path).parent.iterdir())) == 2


def test_a_class_label_is_saved_by_its_name():
    dataset = Dataset.from_dict({"label": [1, 0, -1]}).cast_column("label", ClassLabel(names=["no", "yes"]))
    assert [row["label"] for row in read_rows(provide_file(dataset.with_format("numpy")))] == ["yes", "no", None]


@pytest.mark.parametrize(
    ("call", "cure"),
    [
        (lambda: refinery.init(ROWS, "lab"), r"pandas\.DataFrame\(rows\)"),
        (lambda: refinery.refine(DatasetDict(train=Dataset.from_list(ROWS)), "lab"), r"splits \(train\)"),
        (lambda: refinery.diagnose(Dataset.from_list([{"image": b"\x89"}])), "of type bytes"),
        (lambda: refinery.diagnose(pd.DataFrame([[1, 2]], columns=["a", "a"])), "under its own name"),
        (lambda: refinery.diagnose("notes.yaml", answer_column="a"), "does not go with a run"),
        (lambda: refinery.repair("tuned", "lab", rows=3), "not int"),
        (lambda: refinery.evaluate(object(), "lab"), "save_pretrained"),
        (lambda: refinery.run(pd.DataFrame(ROWS)), r"refinery\.init"),
        (lambda: refinery.report(None), "path of its YAML file"),
        (lambda: refinery.export(pd.DataFrame(ROWS), "fused", "out.jsonl"), "path, spec or store"),
        (lambda: refinery.export(refinery.load_spec("notes.yaml"), "fused", "o.jsonl", overrides=["a=1"]), "load_spec"),
    ],
)
def test_what_cannot_be_taken_is_refused_with_a_cure(call, cure):
    with pytest.raises(UserError, match=cure):
        call()


@pytest.mark.slow
def test_a_run_is_named_by_its_path_its_spec_or_its_store():
    assert [step.name for step in refinery.plan("notes.yaml")] == ["source", "fused"]
    store = refinery.run("notes.yaml", ["refine"])
    for run in (store, refinery.load_spec("notes.yaml"), "notes.yaml", Path("runs/notes")):
        written = refinery.export(run, "fused", "out.jsonl", columns=["messages"])
        assert written.counts == {"train": 12}
        assert [row["messages"][1]["content"] for row in read_rows("out.jsonl")[:2]] == ["It is red.", "It is green."]
    with pytest.raises(UserError, match="run the stage evaluate"):
        refinery.verdict("runs/notes")


def test_diagnose_finds_the_copies_in_a_frame():
    found = refinery.diagnose(pd.DataFrame(ROWS + ROWS[:3]))
    assert (found.rows, [(fault.kind, fault.rows) for fault in found.faults]) == (15, [("copies", 3)])
    assert "3 of 15 rows are copies" in str(found)


@pytest.mark.slow
def test_diagnose_pairs_two_sets_of_rows_or_the_steps_of_a_run():
    longer = pd.DataFrame(ROWS[:10]).assign(answer=lambda frame: "It is " + frame.answer + ".")
    paired = refinery.diagnose("rows.jsonl", longer, entailment=False)
    refinery.run("notes.yaml", ["refine"])
    of_run = refinery.diagnose("runs/notes", entailment=False)
    ratios = [row["value"] for found in (paired, of_run) for row in found.rows if row["name"] == "words_ratio"]
    assert (paired.pairs, of_run.pairs, ratios) == (10, 12, [3, 3])


@pytest.mark.slow
def test_refine_takes_a_frame_and_writes_its_rows_again():
    rows = [{"question": f"Where is shop {n}?", "answer": f"Shop {n} lies behind the old mill."} for n in range(3)]
    with serve(answer="play") as server:
        options = {"model_url": server.url, "answers": "prose", "overrides": ["graph.faithful.cross_encoder=null"]}
        refined = refinery.refine(pd.DataFrame(rows), "writer", **options)
    assert [row["question"] for row in read_rows(refined.path)] == [row["question"] for row in rows]
    assert len(refinery.open_store(refined.spec.store_path).examples("rewritten")) == 3


@pytest.mark.slow
def test_evaluate_scores_a_checkpoint_on_a_frame():
    frame = pd.DataFrame({"question": item["question"], "answer": item["target"]} for item in items("lab_sums")[:6])
    store = refinery.evaluate(f"same={BASE}", "lab", domain=frame, general=["lab_spelling"], limit=6)
    task = refinery.verdict(store).task
    assert task.n_items == 6 and task.before == task.after
    assert refinery.report(store.path.parent, formats=["md"]).files[0][1].is_file()
