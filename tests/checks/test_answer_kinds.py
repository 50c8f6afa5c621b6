"""Kinds of answers, on model-written rows of known kinds."""

import json
import random
from pathlib import Path

import pytest

from refinery.checks import agrees
from refinery.checks.answer_kinds import Answers, can_hold_out_facts, detect_kind
from refinery.checks.programs import is_code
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
        (made(lambda n: " ".join(["N", "V", "N"][: 1 + n % 3]).replace(" ", ", "), "Tag {}"), "labels", "exact"),
        (made(lambda n: f"{('Sure', 'Of course')[n % 2]}, I can tell you all about number {n}."), "prose", None),
        (made(lambda n: f"Desk {n % 40}", "Why is my card{} late?"), "labels", "exact"),
        (made(lambda n: str(37 * n)), "numbers", "number"),
        (made(lambda n: str(1800 + n), "When was she born?"), "facts", "contains"),
        (made(lambda n: f"SELECT name FROM users WHERE age > 3 AND id = {n}"), "code", "code"),
        (
            made(lambda n: f"She has {n} and buys 4, so {n}+4=<<{n}+4={n + 4}>>{n + 4}.\n#### {n + 4}"),
            "numbers",
            "number",
        ),
        (made(lambda n: f"Squaring both sides of it gives \\boxed{{x^{n}}}."), "numbers", "math"),
        (made(lambda n: f"Squaring both sides of it gives \\boxed{{{n}}}."), "numbers", "boxed"),
        (
            made(lambda n: f"{3 * n} km", "A cart goes {} km an hour. How far does it go in 3 hours?"),
            "numbers",
            "number",
        ),
        (made(lambda n: f"{60 * n} minutes", "How long are {} hours?"), "numbers", "number"),
        (made(lambda n: f"{n + 4} (figs)", "Ann has {} figs and gets 4. And now?"), "numbers", "number"),
        (made(lambda n: f"She has {n + 4} figs.", "Ann has {} figs and gets 4. How many now?"), "numbers", "number"),
        (made(lambda n: f"{n + 70} Mill Lane", "Where does client {} of branch 2 live?"), "facts", "contains"),
        (made(lambda n: f"[{n}, 7]", "Which numbers are in: {} and 7"), "json", "json"),
        (made(lambda n: f"ls -l {n}", "List folder {}"), "code", "code"),
        (made(lambda n: f"{40 + n} metres", "How tall is tower {}?"), "facts", "contains"),
        (made(lambda n: f"$u^{{{n + 1}}} + u$", "Multiply out $u(u^{{{}}} + 1)$."), "numbers", "math"),
        (made(lambda n: f"u^{{{n + 1}}}", "Simplify u * u^{}."), "numbers", "math"),
        (made(lambda n: f"({n}, {n + 2})", "Where does y = x + 2 meet x = {}?"), "numbers", "math"),
        (
            made(lambda n: f"g({n}) = {n} + 5 = {n + 5}, as was asked.", "With g(u) = u + 5, find g({})."),
            "numbers",
            "number",
        ),
        (
            made(lambda n: f"We see that gcd({n}, 6) divides both, and that T(0) is left over in the end."),
            "prose",
            None,
        ),
        (made(lambda n: f"{n} + 9 = {n + 9}. So the shelf holds {n + 9} jars now."), "numbers", "number"),
        (made(lambda n: json.dumps({"name": f"P{n}", "age": n})), "json", "json"),
        (made(lambda n: f'```json\n["a", {n}]\n```'), "json", "json"),
        (made(lambda n: json.dumps({"name": "f", "arguments": {"x": n}})), "calls", "tool_call"),
        (made(lambda n: f"In Python you can call print({n}) to show it on the screen."), "prose", None),
        (made(lambda n: f"这是第{n}个问题的一个很长的回答，它没有空格但是有很多字。"), "prose", None),
    ],
)
def test_kind_and_rule(rows, kind, rule):
    detected = detect_kind(Answers(*rows))
    assert (detected.kind, detected.rule) == (kind, rule)
    assert rule is None or all(agrees(rule, answer, answer) for answer in rows[1])


@pytest.mark.parametrize("other", ["labels/train.jsonl", "calls.jsonl", "facts/train.jsonl"])
def test_prose_with_another_kind_is_mixed(other):
    (prompts, answers), (more_prompts, more_answers) = own("prose.jsonl"), own(other)
    detected = detect_kind(Answers(prompts + more_prompts[:120], answers + more_answers[:120]))
    assert (detected.kind, detected.rule) == ("mixed", "call_or_words" if "calls" in other else "own_kind")


def test_kind_does_not_depend_on_the_order_of_rows():
    rows = list(zip(*own("facts/train.jsonl"), strict=True))
    for seed in range(5):
        random.Random(seed).shuffle(rows)
        assert detect_kind(Answers(*zip(*rows, strict=True))).kind == "facts"


def test_facts_can_be_held_out_only_if_other_rows_or_the_prompt_state_them():
    assert can_hold_out_facts(Answers(*own("facts/train.jsonl")))
    assert not can_hold_out_facts(Answers(*made(lambda n: f"Town{n % 20}", "Where was person{} born?")))
    assert can_hold_out_facts(Answers(*made(lambda n: f"Town{n}", "Ann lives in Town{}. Where does she live?")))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("git stash pop", True),
        ("for (let i = 0; i < 3; i++) {\n  total += i;\n}", True),
        ("<ul>\n<li>one</li>\n</ul>", True),
        ("squares = [n * n for n in range(9)]", True),
        ("Here:\n```go\nfmt.Println(strings.ToUpper(name))\n```", True),
        ("Select a file from the menu.", False),
        ("find the key under the mat", False),
        ("x = 3 + 4\ny = x - 1\nSo y is 6.", False),
        ("For the sauce:\nbutter;\nflour;\nmilk", False),
    ],
)
def test_code_is_told_from_words(text, expected):
    assert is_code(text) is expected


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
