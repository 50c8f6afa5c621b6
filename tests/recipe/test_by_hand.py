"""A spec by hand, with no more keys than it needs, resolves to what the commands write."""

import json
from pathlib import Path

import pytest

import refinery
from refinery.models.local.devices import Machine
from tests.own_rows import OWN_ROWS
from tests.recipe.test_aims import FAQ
from tests.recipe.test_writing import worked
from tests.tiny import tiny_model

SCREEN = 45
"""Lines."""
BY_HAND = """\
model: {model}
source: {{path: rows.jsonl}}
graph: {graph}
train:
  methods:
    sft: {{method: sft, data: source}}
    anchored: {{method: anchored}}
evaluate: {{}}
"""
INSTRUCTED = [
    row | {"question": f"Answer this letter from a reader of our magazine: {row['question']}"}
    for row in OWN_ROWS["prose.jsonl"]
]
CASES = {
    "labels": (OWN_ROWS["labels/train.jsonl"], "{}", {"heldout": "exact"}, 0.15),
    "prose": (INSTRUCTED, "{}", {"heldout_similarity": None, "heldout_loss": None}, 0.15),
    "a FAQ": (
        FAQ,
        "{reworded: {op: reword, from: source}}",
        {"reworded": "key_facts", "recall": "key_facts", "recall_loss": "loss"},
        0,
    ),
    "worked sums": (worked(), "{solved: {op: self_first, from: source}}", {"heldout": "number"}, 0.15),
}


def list_checks(spec):
    evaluate = spec.evaluate
    return {name: evaluate.own[name].check if name in evaluate.own else evaluate.check for name in evaluate.domain}


def list_anchors(spec):
    mixed = spec.graph[spec.train.methods["anchored"].params.prompts]
    sources = [spec.graph[name].upstream[0] if name in spec.graph else name for name in mixed.upstream]
    return [spec.graph.get(name) for name in mixed.upstream], [spec.sources[name] for name in sources]


@pytest.mark.parametrize("case", CASES)
def test_a_minimal_spec_resolves_to_the_written_one(case, tmp_path, monkeypatch):
    rows, graph, checks, test_share = CASES[case]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: Machine("cpu", 24 * 2**30))
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    Path("mine.yaml").write_text(BY_HAND.format(model=tiny_model(), graph=graph))
    mine, written = refinery.load_spec("mine.yaml"), refinery.init("rows.jsonl", str(tiny_model()))

    assert list_checks(mine) == list_checks(written) == checks
    assert mine.source.split.model_dump() == written.source.split.model_dump()
    assert mine.source.split.test == test_share
    assert mine.train.select.model_dump() == written.train.select.model_dump()
    for name in ("sft", "anchored"):
        by_hand, by_command = (spec.train.methods[name].params.model_dump() for spec in (mine, written))
        assert by_hand.pop("max_length") >= 1024 <= by_command.pop("max_length")  # it follows the steps' token limits
        assert by_hand == by_command and by_hand["learning_rate"] == "auto"
    assert list_anchors(mine) == list_anchors(written)
    for key in ("general", "skill_items", "turns", "merge_prompts"):
        assert getattr(mine.evaluate, key) == getattr(written.evaluate, key)
    assert len(written._file.read_text().splitlines()) <= SCREEN
