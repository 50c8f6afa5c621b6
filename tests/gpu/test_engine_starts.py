"""How often a staged evaluation starts vLLM, against tests/gpu/stand_in/pretend_vllm.py."""

import sys
from collections import Counter
from pathlib import Path

import peft
import pytest

import refinery
from evals.benchmarks.skill_suite import pick_staged_items
from evals.harness import served_models
from refinery.models.transformers import load
from tests.cli_tools import call
from tests.gpu.launch import STAND_IN

PROGRAM = f"""#!/bin/sh
test -f "$2/config.json" || exit 1
case "$2" in *refinery-merged-*) export PRETEND_ANSWER=tuned;; *) export PRETEND_ANSWER=base;; esac
echo $PRETEND_ANSWER >> starts
exec {sys.executable} {STAND_IN}/pretend_vllm.py "$@"
"""
SPEC = """
model: lab
models: {engine: {backend: vllm, dtype: float32, command: ./vllm}}
checkpoints: {tuned: [adapter]}
evaluate:
  backend: engine
  general: [skills_knowledge, skills_maths, skills_code]
  lengths: {skills_knowledge: 4, skills_maths: 4, skills_code: 4}
  skill_items: staged
  movement: 0
"""


@pytest.mark.slow
def test_three_stages_serve_each_checkpoint_once_and_score_only_their_items(tmp_path, monkeypatch):
    forgotten = {item["question"] for item in pick_staged_items("skills_maths")[::8]}
    merges, asked = [], Counter()
    merge, generate = served_models._merge, served_models.ServedLM.generate_until

    def passes_skill(skill, item, text):
        return skill != "skills_code" and (text == "base" or item["question"] not in forgotten)

    def count_requests(lm, requests):
        asked.update(request.task_name for request in requests)
        return generate(lm, requests)

    monkeypatch.setattr("evals.benchmarks.skill_suite.passes_skill", passes_skill)
    monkeypatch.setattr(served_models, "_merge", lambda *args: merges.append(args) or merge(*args))
    monkeypatch.setattr(served_models.ServedLM, "generate_until", count_requests)
    monkeypatch.setenv("PRETEND_LEDGER", str(tmp_path / "ledger"))
    monkeypatch.setenv("PRETEND_BYTES", "1000000")
    monkeypatch.chdir(tmp_path)
    Path("ledger").mkdir()
    Path("vllm").write_text(PROGRAM)
    Path("vllm").chmod(0o755)
    Path("spec.yaml").write_text(SPEC.replace("./vllm", str(tmp_path / "vllm")))
    lora = peft.LoraConfig(r=2, target_modules=["q_proj"])
    peft.get_peft_model(load("lab", device="cpu")[0], lora).save_pretrained("adapter")

    for _ in range(2):  # the second run has nothing to ask
        done = call("run", "spec.yaml", "--stage", "evaluate")
        assert done.code == 0, done.err
        assert Path("starts").read_text().split() == ["base", "tuned"] and len(merges) == 1
    assert asked == {"skills_knowledge": 2 * 160, "skills_maths": 2 * 160, "skills_code": 24}

    # The items of tests/skills/test_runs.py, whose servers are asked stage by stage.
    store = refinery.open_store("spec")
    (base,), (tuned,) = ([r["fingerprint"] for r in store.checkpoints() if r["role"] == n] for n in ("base", "final"))
    scores = {(s.checkpoint, s.benchmark): (s.n, s.value) for s in store.scores() if s.metric == "acc"}
    assert scores == {
        (base, "skills_knowledge"): (64, 1),
        (base, "skills_maths"): (100, 1),
        (base, "skills_code"): (24, 0),
        (tuned, "skills_knowledge"): (64, 1),
        (tuned, "skills_maths"): (100, 0.87),
    }
    lengths = [(s.n, s.value) for s in store.scores(benchmark="answers/skills_maths") if s.metric == "tokens"]
    assert lengths == [(100, 4), (100, 4)]
    assert len(list(Path("runs/spec/evaluating").iterdir())) == 1, "the base's answers alone are kept"
