"""A whole run on the stand-in Apple GPU, which has no float64 and crashes if two threads use it at once. Not collected
by name: tests/gpu/test_stand_in.py starts the process."""

from pathlib import Path

import pytest
import torch
from sitecustomize import card

from refinery.models.loading import load
from refinery.store.store import Store
from tests.cli_tools import call
from trainers.sft.projection import find_directions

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


def test_the_protected_directions_are_those_of_the_cpu() -> None:
    """The second text begins like the first, so only a slice of its inputs is kept."""
    pairs, directions = [([5, 6, 7], [8, 9]), ([5, 6, 7, 20, 21], [22, 23])], []
    for device in ("cpu", "mps"):
        basis = find_directions(load("lab-small", device=device)[0], pairs, 4)["model.layers.0.self_attn.q_proj"]
        directions.append(basis @ basis.T)
    torch.testing.assert_close(*directions, atol=1e-4, rtol=0)
