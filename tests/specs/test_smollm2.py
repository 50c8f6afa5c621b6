"""A slice of specs/smollm2.yaml, from its rows to its report, on the real model."""

from pathlib import Path

import pytest

from refinery.errors import UserError
from refinery.models.weights import folder
from refinery.store.store import Store
from tests.cli_tools import call
from tests.public_data import init_public_spec

SLICE = [
    "source.limit=10",
    "sources.general.limit=2",
    "graph.rewritten.samples=1",
    "graph.rewritten.max_tokens=16",
    "graph.own.max_tokens=8",
    "graph.fused.max_tokens=16",
    "limits.failed=1.0",  # so short an answer is cut off
    "train.seeds=[0]",
    "train.gate=off",
    "train.defaults={max_steps: 1, batch_size: 2, max_length: 320, max_completion_length: 16}",
    "train.defaults.learning_rate=1e-4",  # the spec's own, which the line above has replaced
    "train.defaults.drift_prompts=null",
    "train.methods={sft_raw: {method: sft, data: source}, raft: {method: raft}}",
    "evaluate.limit=2",
    "evaluate.movement=0",
    "evaluate.max_tokens=16",
    "evaluate.lengths={ifeval: 16, free_writing: 16, openfunctions: 16}",
]


@pytest.mark.slow
def test_a_slice_runs_from_rows_to_report(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spec = init_public_spec("smollm2", tmp_path)
    monkeypatch.chdir(tmp_path)
    try:
        folder("smollm2", fetch=True)
    except UserError as error:
        pytest.skip(str(error))
    store = tmp_path / "slice.duckdb"
    settings = [word for each in [*SLICE, f"store={store}"] for word in ("--set", each)]
    done = call("run", spec.name, *settings)
    assert done.code == 0, done.err
    opened = Store(store, read_only=True)
    finals = {row["name"]: row for row in opened.checkpoints() if row["role"] == "final"}
    assert finals.keys() == {"sft_raw", "raft"} and all(row["status"] == "complete" for row in finals.values())
    asked = {"openfunctions", "hellaswag", "arc_easy", "winogrande", "truthfulqa_mc1", "ifeval", "free_writing"}
    for row in finals.values():
        scored = {score.benchmark: score.n for score in opened.scores(row["fingerprint"])}
        assert scored.keys() >= asked and all(scored[name] == 2 for name in asked)
    (page,) = tmp_path.rglob("*.html")
    text = page.read_text("utf-8")
    assert "SmolLM2-135M-Instruct" in text or "smollm2" in text
    assert "raft" in text and all(f"{name} (n 2" in page.with_suffix(".md").read_text("utf-8") for name in asked)
