"""The arms of one command, and a repair of its baseline, are stored with scores on the same items."""

import json

import pytest

from tests.bench import forgetting, forgetting_scores
from tests.bench.forgetting_pieces import DOMAINS, Domain, Piece
from tests.bench.forgetting_rows import SPECS, SPLITS

pytestmark = pytest.mark.slow
QUICK = ["evaluate.general=[lab_sums]", "evaluate.limit=20", "train.defaults.max_steps=4"]


def test_the_default_arms_and_a_repair_share_their_items(tmp_path, monkeypatch):
    clinic = map(json.loads, (SPECS / "lab_clinic.jsonl").read_text().splitlines())
    rows = [{"question": row["question"], "answer": row["remedy"]} for row in clinic]
    arms = dict.fromkeys(["sft", "anchored", "repair"], 1)
    monkeypatch.setitem(SPLITS, "clinic", lambda: (rows[:200], rows[200:230]))
    monkeypatch.setitem(DOMAINS, "whole", Domain("clinic", "lab", arms, QUICK, None, is_compared=True))
    for module in (forgetting, forgetting_scores):
        monkeypatch.setattr(module, "RESULTS", tmp_path)
    monkeypatch.chdir(tmp_path)

    forgetting.run_compared(Piece("whole", "sft", 0))

    assert "--methods" not in (tmp_path / "runs" / "whole" / "train.yaml").read_text().splitlines()[1]
    panels = forgetting_scores.to_panels(forgetting_scores.load_runs("whole"))
    assert [(panel.benchmark, set(panel.values)) for panel in panels] == [
        (benchmark, {"base", *arms}) for benchmark in ("domain", "lab_sums")
    ]
