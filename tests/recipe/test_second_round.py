"""A delivered model is tuned again."""

import json
import re
import shutil
from pathlib import Path

import pytest

import refinery
from tests.cli_tools import call
from tests.recipe.test_shapes import THINGS
from tests.recipe.test_writing import write_rows

pytestmark = pytest.mark.slow
SHORT = ["sources.general.limit=16", "train.defaults.learning_rate=2e-3", "evaluate.max_tokens=8"]
SHORT += ["train.select.against_base=false"]  # with so few anchors, the recipe ends above its limit of drift


def write_task(name, labels):
    traits = dict(zip(("warm", "slow"), labels, strict=True))
    rows = [
        {"question": f"The {name} has a {trait} {thing} {when}.", "answer": label}
        for trait, label in traits.items()
        for thing in THINGS
        for when in ("today", "again", "now", "here")
    ]
    return write_rows(f"{name}.jsonl", rows)


def run(rows, model, general, *options):
    keys = [*SHORT, f"evaluate.general=[{general}]", "evaluate.limit=16"]
    done = call("run", rows, "--model", model, *options, *(part for key in keys for part in ("--set", key)))
    assert done.code == 0, done.err
    return done.out + done.err


def test_earlier_tasks_are_rehearsed_tested_and_handed_on(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run(write_task("monk", ["sepivu", "fonaga"]), "lab", "lab_choice", "--no-baseline")
    Path("monk.jsonl").unlink()
    said = run(write_task("painter", ["vuko", "felu"]), "runs/monk/model", "earlier_monk")
    base, *tuned = map(int, re.search(r"earlier_monk +\d+ +(\d+)% +(\d+)% +(\d+)%", said).groups())
    assert base >= 90 and min(tuned) <= 30 and max(tuned) >= 90 and "The weights of anchored" in said

    trained, tested = (
        {json.loads(line)["messages"][0]["content"] for line in Path(file).read_text().splitlines()}
        for file in ("painter_earlier/earlier_monk.jsonl", "painter_earlier/earlier_monk_test.jsonl")
    )
    assert tested == {row.question for row in refinery.open_store("monk").examples("source") if row.split == "test"}
    assert not trained & tested
    assert not any(b"The monk has" in file.read_bytes() for file in Path("runs/painter/model").iterdir())

    shutil.copytree("runs/painter/model", "published")
    third = refinery.init(write_task("baker", ["tavoli", "pazege"]), "./published")
    assert list(third.graph["with_earlier"].upstream) == ["source", "earlier_monk", "earlier_painter"]
    assert third.evaluate.general[:2] == ["earlier_monk", "earlier_painter"]

    shutil.rmtree("runs")
    with pytest.raises(refinery.UserError, match="--earlier FILE"):
        refinery.init("baker.jsonl", "./published", to="elsewhere")
    assert "with_earlier" not in refinery.init("baker.jsonl", "./published", to="alone", earlier="none").graph


def test_earlier_rows_can_be_named(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    first = write_task("monk", ["sepivu", "fonaga"])
    done = call("run", write_task("baker", ["tavoli", "pazege"]), "--model", "lab", "--earlier", first, "--dry-run")
    assert done.code == 0, done.err
    spec = refinery.init("baker.jsonl", "lab", earlier=first)
    assert list(spec.graph["with_earlier"].upstream) == ["source", "earlier_monk"]
    assert spec.evaluate.general[0] == "earlier_monk"
    trained, tested = (
        {json.loads(line)["messages"][0]["content"] for line in Path(file).read_text().splitlines()}
        for file in ("baker_earlier/earlier_monk.jsonl", "baker_earlier/earlier_monk_test.jsonl")
    )
    assert trained and tested and not trained & tested and all("The monk has" in text for text in trained | tested)


def test_an_adapter_is_tuned_again_as_its_merged_weights(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    lora = ["--set", "train.defaults.lora={merge: false}", "--set", "train.defaults.max_steps=2"]
    run(write_task("monk", ["sepivu", "fonaga"]), "lab", "lab_choice", "--no-baseline", *lora)
    rows, merged = write_task("painter", ["vuko", "felu"]), Path("runs/monk/model/model.safetensors").read_bytes()
    for number, adapter in enumerate(["runs/monk/model/adapter", "runs/monk/models/anchored-seed0"]):
        spec = refinery.init(rows, adapter, to=f"round{number}")
        assert Path(spec.model, "model.safetensors").read_bytes() == merged
        assert spec.evaluate.general[0] == "earlier_monk"
