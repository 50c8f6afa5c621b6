"""Kinds of answers, on model-written rows of known kinds."""

import json
import random
from pathlib import Path

import pytest

from refinery.checks import agrees
from refinery.checks.answer_kinds import MixedAnswers, can_hold_out_facts, detect_kind
from tests.own_rows import OWN_ROWS

SPECS = Path(__file__).parents[2] / "specs"


def shipped(name):
    rows = [json.loads(line) for line in (SPECS / name).read_text("utf-8").splitlines()]
    return [row["question"] for row in rows], [row["answer"] for row in rows]


def own(name):
    return [row["question"] for row in OWN_ROWS[name]], [row["answer"] for row in OWN_ROWS[name]]


def made(answer, question="Question {}?", count=60):
    return [question.format(n) for n in range(count)], [answer(n) for n in range(count)]


@pytest.mark.parametrize(
    ("rows", "kind", "rule"),
    [
        (own("labels/train.jsonl"), "labels", "exact"),
        (own("facts/train.jsonl"), "facts", "contains"),
        (own("calls.jsonl"), "calls", "tool_call"),
        (own("prose.jsonl"), "prose", None),
        (shipped("quickstart.jsonl"), "prose", None),
        (made(lambda n: "ABCD"[n % 4]), "labels", "choice"),
        (made(lambda n: str(n % 2)), "labels", "exact"),
        (made(lambda n: f"intent_{n % 25}"), "labels", "exact"),
        (made(lambda n: f"Team {n % 20}", "Classify ticket {}"), "labels", "exact"),
        (made(lambda n: f"card_problem_{n}"), "labels", "exact"),
        (made(lambda n: f"Card problem {'x' * (1 + n % 25)}"), "labels", "exact"),
        (made(lambda n: str(37 * n)), "numbers", "number"),
        (made(lambda n: str(1800 + n), "When was she born?"), "facts", "contains"),
        (made(lambda n: f"SELECT name FROM users WHERE age > 3 AND id = {n}"), "prose", None),
        (
            made(lambda n: f"She has {n} and buys 4, so {n}+4=<<{n}+4={n + 4}>>{n + 4}.\n#### {n + 4}"),
            "numbers",
            "number",
        ),
        (made(lambda n: f"Squaring both sides of it gives \\boxed{{x^{n}}}."), "numbers", "boxed"),
        (made(lambda n: json.dumps({"name": f"P{n}", "age": n})), "json", "json"),
        (made(lambda n: f'```json\n["a", {n}]\n```'), "json", "json"),
        (made(lambda n: json.dumps({"name": "f", "arguments": {"x": n}})), "calls", "tool_call"),
        (made(lambda n: f"In Python you can call print({n}) to show it on the screen."), "prose", None),
        (made(lambda n: f"这是第{n}个问题的一个很长的回答，它没有空格但是有很多字。"), "prose", None),
    ],
)
def test_kind_and_rule(rows, kind, rule):
    detected = detect_kind(*rows)
    assert (detected.kind, detected.rule) == (kind, rule)
    assert rule is None or all(agrees(rule, answer, answer) for answer in rows[1])


@pytest.mark.parametrize("other", ["labels/train.jsonl", "calls.jsonl", "facts/train.jsonl"])
def test_prose_with_another_kind_is_mixed(other):
    (prompts, answers), (more_prompts, more_answers) = own("prose.jsonl"), own(other)
    with pytest.raises(MixedAnswers, match="% other text"):
        detect_kind(prompts + more_prompts[:120], answers + more_answers[:120])


def test_kind_does_not_depend_on_the_order_of_rows():
    rows = list(zip(*own("facts/train.jsonl"), strict=True))
    for seed in range(5):
        random.Random(seed).shuffle(rows)
        assert detect_kind(*zip(*rows, strict=True)).kind == "facts"


def test_facts_can_be_held_out_only_if_other_rows_or_the_prompt_state_them():
    assert can_hold_out_facts(*own("facts/train.jsonl"))
    assert not can_hold_out_facts(*made(lambda n: f"Town{n % 20}", "Where was person{} born?"))
    assert can_hold_out_facts(*made(lambda n: f"Town{n}", "Ann lives in Town{}. Where does she live?"))


@pytest.mark.parametrize(
    ("candidate", "right"),
    [
        ('{"b": [1, 2], "a": 1.0}', True),
        ('```json\n{"a":1,"b":[1,2]}\n```', True),
        ('{"a": 1, "b": [2, 1]}', False),
        ('{"a": true, "b": [1, 2]}', False),
        ('{"a": 1, "b": [1, 2]} and so on', False),
        ('{"a": 2, "a": 1, "b": [1, 2]}', False),
        ("[" * 100_000, False),
    ],
    ids=range(7),
)
def test_json_rule_compares_values(candidate, right):
    assert agrees("json", candidate, '{"a": 1, "b": [1, 2]}') is right
