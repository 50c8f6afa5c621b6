"""The check of key facts, on made-up answers and beside people's labels."""

import json
from collections import Counter
from pathlib import Path

import pytest

import refinery
from evals.benchmarks import own
from evals.benchmarks._own_rows import check_key_facts, score_key_facts
from evals.benchmarks._tasks import item
from refinery.checks.key_facts import find_common_stems, find_mistake
from refinery.spec.sections import EvaluateSpec
from tests.public_data import find_public_file
from tests.recipe.test_shapes import advice, ask
from tests.recipe.test_writing import write_rows

QUESTION, REFERENCE = "What do 2 kayaks cost?", "Yes, ask Imke: 2 kayaks cost 12 euros, with paddles and helmets."


@pytest.mark.parametrize(
    ("answer", "mistake"),
    [
        ("Twelve euros, helmet and paddle included. Just ask Imke.", None),
        ("...", "empty"),
        (REFERENCE.replace("12", "21"), "missing_number"),
        (f"{REFERENCE} The deposit is 50.", "other_number"),
        (REFERENCE.replace("Imke", "Ravi"), "missing_name"),
        (REFERENCE.replace("with", "but not with"), "negation"),
        ("Ask Imke: 12 euros, with lunch and towels.", "missing_words"),
    ],
)
def test_each_kind_of_mistake(answer, mistake):
    assert find_mistake(answer, REFERENCE, QUESTION) == mistake


@pytest.mark.parametrize(
    ("reference", "answer", "mistake"),
    [
        ("A map costs 6 pounds.", "A map costs thirty-six pounds.", "missing_number"),
        ("A map costs 3 pounds.", "A map costs three hundred pounds.", "missing_number"),
        ("A map costs 17 pounds.", "A map costs seventeen pounds.", None),
        ("A map costs 1 pound.", "A map costs one pound.", None),
        ("Pay 3 pounds for one map.", "Pay 3 pounds for 1 map.", None),
        ("Swimming is allowed.", "Swimming is allowed nowhere.", "negation"),
        (
            "Our maps are printed and folded in Slovakia.",
            "Our maps are printed and folded in Slovenia.",
            "missing_name",
        ),
        ("Ask at the station.", "Ask at the statue.", "missing_words"),
    ],
)
def test_numbers_in_words_negations_and_like_words(reference, answer, mistake):
    assert find_mistake(answer, reference, "What should I know?") == mistake


def test_a_faq_in_another_language_has_its_own_stems():
    rows = {"Wie reist man zum Hafen?": "Man fährt mit kleinen roten Bussen.", "Was kostet das?": "Es ist umsonst."}
    items = [item([{"role": "user", "content": question}], answer) for question, answer in rows.items()]
    doc = check_key_facts("test", items, EvaluateSpec())["custom_dataset"]()["test"][0]
    answers = "Man fährt mit: kleine rote Bussen.", "Man fährt mit großen blauen Bussen."
    assert [score_key_facts(doc, each)["acc"] for each in answers] == [1, 0]


def test_a_passage_in_the_prompt_excuses_nothing():
    assert find_mistake("Towels are free.", REFERENCE, f"{REFERENCE} Towels are free. {QUESTION}")


def test_a_faq_is_tested_by_what_sets_each_answer_apart(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = [{"question": ask(n), "answer": advice(n + 50)} for n in range(40)]
    spec = refinery.init(write_rows("faq.jsonl", rows), "lab", answers="facts", test=write_rows("new.jsonl", rows[:20]))
    task = own.task("test", settings=spec.evaluate)
    first = task["custom_dataset"]()["test"][0]
    answers = "The spade: 50.", advice(50).replace("spade", "hose"), advice(62)
    assert [task["process_results"](first, [each])["acc"] for each in answers] == [1, 0, 0]
    assert spec.source.split.train == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", ["evouna_nq", "summedits"])
def test_the_manual_states_the_agreement_with_people(name):
    file = find_public_file(f"faithfulness/{name}.jsonl")
    rows = list(map(json.loads, file.read_text("utf-8").splitlines()))
    common = find_common_stems(row["reference"] for row in rows)
    counts = Counter(
        (row["faithful"], not find_mistake(row["rewrite"], row["reference"], row.get("question", ""), common))
        for row in rows
    )
    cells = f"| {counts[False, True]} of {len(rows) // 2} | {counts[True, False]} of {len(rows) // 2} |"
    assert cells in (Path(__file__).parents[2] / "docs" / "aims.md").read_text("utf-8")
