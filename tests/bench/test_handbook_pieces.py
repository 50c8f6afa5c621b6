"""The pieces of tests/bench/handbook.py, from the handbook to its table, with a scripted writer and the lab's model."""

import json

import pytest

from tests.bench import handbook
from tests.bench.forgetting_rows import read_invented
from tests.documents.writer import write_reply
from tests.models.server import saying

pytestmark = pytest.mark.slow
ROWS = read_invented("handbook")


def test_each_question_has_its_facts_in_the_handbook_and_in_its_answer_and_not_in_itself():
    assert len({row["answer"] for row in ROWS}) == len(ROWS) == 60
    assert all(handbook.find_sentence(row) and handbook.states_facts(row["answer"], row) for row in ROWS)
    assert not any(handbook.states_facts(row["question"], row) for row in ROWS)
    marks = {"It takes ninety-five minutes.": True, "195 minutes": False, "At 07:95.": False}
    assert {text: handbook.states_facts(text, {"facts": "95"}) for text in marks} == marks


def test_pieces_give_the_table(tmp_path, monkeypatch):
    quick = ["train.defaults.max_steps=2", "train.defaults.learning_rate=1e-4"]
    writing = [f"graph.{step}.cross_encoder=null" for step in ("faithful", "faithful_again")]
    monkeypatch.chdir(tmp_path)
    with saying(lambda prompt: write_reply(prompt, lambda pairs, _: pairs[:1])) as url:
        settings = {"MODEL": "lab", "WRITER": "m", "WRITER_URL": url, "RESULTS": tmp_path / "results", "OF_TEST": []}
        settings |= {
            "OVERRIDES": quick,
            "OF_WRITER": [*writing, "graph.reworded.samples=2", "sources.general.limit=16"],
        }
        for name, value in settings.items():
            monkeypatch.setattr(handbook, name, value)
        for piece in handbook.PIECES:
            handbook.run_piece(piece)

    assert not handbook.list_missing() and "not labelled yet" in handbook.format_tables()
    written, answers = handbook.load_result("questions"), [row["answer"] for row in ROWS]
    assert f"{len(written['pairs']) - 1}. " in "\n".join(handbook.format_pairs())
    assert sum(handbook.load_result("retrieval")["found"]) > 30
    (tmp_path / "results" / "questions.json").write_text(json.dumps(written | {"wrong": [0]}))
    (tmp_path / "results" / "retrieval.json").write_text(json.dumps({"answers": answers, "found": []}))
    page = handbook.fill_table("<!-- handbook -->\nNot run.\n<!-- end -->")
    assert "60 of 60" in page and "Retrieval is better" in page and f"{len(written['pairs']) - 1} of" in page


def test_the_manual_has_the_table_of_the_stored_results():
    page = handbook.PAGE.read_text("utf-8")
    assert handbook.fill_table(page) == page
