"""A whole run on the stand-in Apple GPU, which has no float64 and crashes if two threads use it at once. Not collected
by name: tests/gpu/test_stand_in.py starts the process."""

from pathlib import Path

import pytest
from sitecustomize import card

from refinery.store.store import Store
from tests.cli_tools import call

SPEC = """
model: lab-small
source: {lab: clinic, limit: 16, split: {validation: 0, test: 0.25}}
graph:
  rewritten: {op: generate, from: source, max_tokens: 4, cut_off: keep}
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.1}
limits: {failed: 1}
train:
  data: source
  defaults: {max_steps: 2, batch_size: 2}
  methods:
    l2sp: {method: l2sp}
    ewc: {method: ewc, lora: true, prompts: source, prompt_count: 2, max_completion_length: 4}
evaluate: {domain: [heldout], general: [lab_choice], max_tokens: 4, limit: 2}
"""


def test_a_whole_run_ends_with_its_report(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("spec.yaml").write_text(SPEC)
    done = call("run", "spec.yaml")
    assert done.code == 0 and done.err.count("on mps (Apple GPU) in float32") == 3, done.err
    assert card.operations and not card.overlaps and Path("runs/spec/report.html").exists()
    store = Store(Path("runs/spec/refinery.duckdb"))
    distances = store.query("SELECT value FROM scores WHERE metric = 'relative_distance'")
    assert len(distances) == 2 and all(row["value"] > 0 for row in distances)
    assert store.query("SELECT count(*) AS n FROM embeddings")[0]["n"]
