"""Edits, decisions and sources that change in between: each decision reaches the row that was meant, or is named."""

import json
import os
import shutil
from pathlib import Path

import pytest

import refinery
from tests.cli_tools import call
from tests.documents.writer import write_reply
from tests.models.server import saying
from tests.review.ferry import (
    DECISIONS,
    PORTS,
    REFINED,
    ask_about,
    decide,
    make_rows,
    original,
    read_answers,
    read_rows,
    refine,
    rewrite,
    viewing,
    write_rows,
)
from tests.review.test_decisions import BY_HAND, TYPED


@pytest.mark.parametrize("is_file_later", [False, True])
def test_of_a_change_in_the_file_and_one_in_the_viewer_the_later_counts(url, is_file_later):
    refine(url)
    rows = read_rows()
    rows[0]["answer"] = rows[3]["answer"] = "From the file."
    rows[2]["question"] = "When does the boat to Corsund go?"
    write_rows(rows[:-1], REFINED)
    with viewing() as client:
        client.decide("Arvik", "drop")
        for port in ("Corsund", "Dalby", "Holm"):
            client.decide(port, "edit", TYPED)
    if is_file_later:
        os.utime(REFINED)
    assert "3 rows were changed both" in refine(url).err
    expected = ["From the file.", "From the file.", None] if is_file_later else [None, TYPED, TYPED]
    assert [read_answers().get(port) for port in ("Arvik", "Dalby", "Holm")] == expected
    assert {"id": "corsund", "question": rows[2]["question"], "answer": TYPED} in read_rows()
    assert "From the file." in DECISIONS.read_text()


def test_a_dialogue_with_other_turns_is_not_taken_up(url):
    def chat(*ports):
        texts = [text for port in ports for text in (ask_about(port), original(port))]
        return {"messages": [{"role": ("user", "assistant")[n % 2], "content": text} for n, text in enumerate(texts)]}

    write_rows([chat("Corsund", "Dalby"), chat("Arvik", "Holm"), chat("Eskvik", "Gransund")])
    refine(url)
    before, rows = read_rows(), read_rows()
    del rows[0]["messages"][2:]
    rows[1]["messages"] += [{"role": "user", "content": "Thanks"}, {"role": "assistant", "content": "Welcome."}]
    write_rows(rows, REFINED)
    assert "2 rows of rows_refined.jsonl have more or fewer turns" in refine(url).err
    assert read_rows() == before and [read_rows(each) for each in Path().glob("*.kept-*")] == [rows]


@pytest.mark.parametrize("kind", ["one question", "no ids", "ids that count"])
def test_an_edit_beside_a_deletion_reaches_its_own_row(url, kind):
    rows = make_rows(with_ids=False)
    if kind == "one question":
        rows = [row | {"question": "When does it leave?", "line": port} for row, port in zip(rows, PORTS, strict=True)]

    def number(rows):
        return [row | {"id": n} for n, row in enumerate(rows)] if kind == "ids that count" else rows

    write_rows(number(rows))
    refine(url)
    rows = read_rows()[1:]
    rows[-1]["answer"] = "  " + rows[-1]["answer"] + " Hurry."
    if kind == "no ids":
        rows[-1]["question"] += " Today?"
    write_rows(number(rows), REFINED)
    refine(url)
    decided = [(each["decision"], each["reference"]) for each in read_rows(DECISIONS)]
    assert decided == [("drop", original("Arvik")), ("edit", original("Holm"))] and read_rows() == rows


def test_a_decision_follows_its_texts_when_rows_are_numbered_anew_and_spares_a_stranger_with_its_id(url):
    rows = make_rows(with_ids=False)
    write_rows([row | {"id": n} for n, row in enumerate(rows)])
    refine(url)
    with viewing() as client:
        client.decide("Dalby", "drop")
    write_rows([row | {"id": n} for n, row in enumerate(rows[1:])])
    refine(url)
    assert list(read_answers()) == [port for port in PORTS[1:] if port != "Dalby"]
    rows[3] = {"question": "Could my two dogs board Tuesday?", "answer": "Only on a short lead, and never upstairs."}
    write_rows([row | {"id": n} for n, row in enumerate(rows)])
    assert "gone, held out or not recognised: 1" in refine(url).err and len(read_rows()) == 8


def test_a_tab_does_not_overrule_a_decision_that_it_has_not_shown(url):
    refine(url)
    with viewing() as client:
        row = client.find("Fjell")
        client.decide("Fjell", "edit", TYPED)
        status, words = client.request("decide", {"id": row["id"], "seen": row["seen"], "decision": "accept"})
    assert status != 200 and "another tab" in words and len(read_rows(DECISIONS)) == 1


def test_no_decision_takes_a_row_past_the_removal_of_test_items(url):
    write_rows(make_rows()[:2], "test.jsonl")
    clean = "  clean: {op: deduplicate, from: [faithful, t], against: t, min_cosine: null, min_item_cosine: null}\n"
    spec = (
        BY_HAND.format(url=url).partition("  saved")[0] + clean + "  saved: {op: export, from: clean, to: saved.jsonl}"
    )
    Path("hand.yaml").write_text(spec + "\nsources: {t: {path: test.jsonl, split: {train: 1}}}")
    decide({"id": "brenna", "decision": "keep"}, path="hand.decisions.jsonl")
    refinery.run("hand.yaml", ["refine"])
    assert "Brenna" not in Path("saved.jsonl").read_text() and "Holm" in Path("saved.jsonl").read_text()


def test_a_new_answer_is_not_written_beside_the_old_question(url):
    rows = [{"instruction": ask_about(port), "input": "Be brief.", "output": original(port)} for port in PORTS]
    write_rows(rows)
    refine(url)
    with viewing() as client:
        row = client.find("Dalby")
        sent = {"id": row["id"], "seen": row["seen"], "decision": "edit", "texts": ["Which boat?", "The red one."]}
        assert client.request("decide", sent)[0] == 200
    done = refine(url)
    assert "1 rows with a new question stay as they were" in done.err + done.out and read_rows()[3] == rows[3]


@pytest.mark.slow
def test_wordings_follow_a_later_decision_on_their_pair():
    facts = ["The alder hut has beds for 2.", "The shop opens at 8.", "The bread is baked by Ilse."]
    Path("camp.md").write_text("# Camp\n\n" + "\n\n".join(facts))
    rules = [word for step in ("faithful", "faithful_again") for word in ("--set", f"graph.{step}.cross_encoder=null")]
    with saying(write_reply) as url:
        assert call("refine", "camp.md", "--model", "m", "--model-url", url, *rules).code == 0
        rows = read_rows("camp_questions.jsonl")
        pairs = {row["answer"]: row["question"] for row in rows if not row["question"].startswith("Please")}
        decide(
            *({"question": row["question"], "decision": "accept", "text": row["answer"]} for row in rows),
            {"question": pairs[facts[1]], "decision": "edit", "text": TYPED},
            {"question": pairs[facts[2]], "decision": "drop"},
            path="camp_questions.decisions.jsonl",
        )
        assert call("run", "camp_questions.yaml", "--stage", "refine", *rules).code == 0
    assert sorted(row["answer"] for row in read_rows("camp_questions.jsonl")) == sorted([facts[0], TYPED] * 2)


def test_two_files_are_paired_by_ids_may_be_moved_and_leave_their_decisions_to_no_others(word_encoder):
    rows = [row | {"question": "When does it leave?"} for row in make_rows()]
    for folder in ("x", "y"):
        Path(folder).mkdir()
        write_rows(rows, f"{folder}/a.jsonl")
        write_rows([row | {"answer": rewrite(row["id"].title())} for row in rows[1:]], f"{folder}/b.jsonl")

    def export(folder):
        refinery.view(f"{folder}/a.jsonl", f"{folder}/b.jsonl").close()
        assert call("export", "a_and_b.yaml", "paired", "--to", f"{folder}.jsonl").code == 0
        return [row["messages"][-1]["content"] for row in read_rows(f"{folder}.jsonl")]

    assert export("x") == [rewrite(port) for port in PORTS[1:]]
    decide({"id": "brenna", "decision": "drop"}, path="a_and_b.decisions.jsonl")
    shutil.move("x", "z")
    assert export("z") == [rewrite(port) for port in PORTS[2:]]
    assert len(export("y")) == 7 and json.loads(Path("a_and_b_2.decisions.jsonl").read_text())["id"] == "brenna"
