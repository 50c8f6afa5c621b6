"""The pieces of tests/bench/worked.py, from rows to tables, on the lab's model."""

import pytest

from refinery.lab import items
from tests.bench import worked

pytestmark = pytest.mark.slow


def test_pieces_give_the_table_and_answers_that_can_be_marked_again(tmp_path, monkeypatch):
    sums = {each["question"]: each["target"] for each in items("lab_sums")}
    pairs = {working: asked for asked, working in sums.items()}.items()
    rows = [
        {"question": asked, "answer": f"By column: {working}\n#### {working.split()[-1][:-1]}"}
        for working, asked in pairs
    ]
    quick = ["evaluate.general=[lab_format]", "train.defaults.max_steps=2"]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(worked, "draw_rows", lambda: (rows[:40], rows[40:60]))
    monkeypatch.setattr(worked, "MODEL", "lab")
    monkeypatch.setattr(worked, "OVERRIDES", [*quick, "evaluate.limit=20"])
    monkeypatch.setattr(worked, "WITH_GUIDED", [])
    monkeypatch.setattr(worked, "RESULTS", tmp_path / "results")
    for piece in worked.PIECES:
        worked.run_piece(piece)

    authors, base = worked.load_result("refine")["rows"]["authors"], worked.load_result("base")
    assert sum(authors.values()) == 36 and authors["own"] > 0 and not worked.list_missing()
    assert "SFT on refined rows minus plain SFT" in worked.format_tables()
    assert len(base["answers"]) == 20 and "1" in base["scores"]["domain"]["right"]
    silent = base | {"answers": dict.fromkeys(base["answers"], "No idea.")}
    assert worked.mark_answers(silent)["scores"]["domain"]["right"] == "0" * 20


def test_the_manual_has_the_table_of_the_stored_results():
    page = worked.PAGE.read_text("utf-8")
    assert worked.fill_table(page) == page
