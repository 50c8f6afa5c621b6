"""A base and an adapter that are scored in folders of their own get the scores of one run."""

import json
from dataclasses import replace

import pytest

from tests.bench import forgetting
from tests.bench.forgetting_pieces import DOMAINS, UNMERGED, Domain, Piece
from tests.bench.forgetting_rows import SPECS, SPLITS

pytestmark = pytest.mark.slow
QUICK = ["evaluate.general=[lab_sums]", "train.defaults.max_steps=6", "train.defaults.learning_rate=0.03", UNMERGED]
QUICK += ["train.select.against_base=false"]  # at that rate the recipe ends above its limit of drift


def test_pieces_apart_score_as_one_run_does(tmp_path, monkeypatch):
    clinic = map(json.loads, (SPECS / "lab_clinic.jsonl").read_text().splitlines())
    rows = [{"question": row["question"], "answer": row["remedy"]} for row in clinic]
    together = Domain("clinic", "lab", {}, QUICK, None)
    monkeypatch.setitem(SPLITS, "clinic", lambda: (rows[:200], rows[200:230]))
    monkeypatch.setitem(DOMAINS, "together", together)
    monkeypatch.setitem(DOMAINS, "apart", replace(together, skill_items=20))
    monkeypatch.setattr(forgetting, "RESULTS", tmp_path)
    for arm in ("base", "anchored"):
        (tmp_path / arm).mkdir()
        monkeypatch.chdir(tmp_path / arm)
        forgetting.run_apart(Piece("apart", arm, 0))
    forgetting.run_piece(Piece("together", "anchored", 0), ["evaluate.limit=20"])

    scores = {file.stem: json.loads(file.read_text())["scores"] for file in tmp_path.glob("*.json")}
    for arm in ("base", "anchored"):
        assert scores[f"apart.{arm}.0"]["lab_sums"] == scores[f"together.{arm}.0"]["lab_sums"]
        assert len(scores[f"apart.{arm}.0"]["domain"]["right"]) == 30
    assert scores["apart.base.0"]["lab_sums"] != scores["apart.anchored.0"]["lab_sums"]
