"""Judges' replies as they come: what is plainly said is read, and half a judgement is none."""

import time

import pytest

from refinery.checks.grades import parse, parse_rubric, parse_verdict

C = ["accuracy", "style"]


@pytest.mark.parametrize(
    ("text", "accuracy", "style"),
    [
        ('{"accuracy": 4, "style": 5}', 4, 5),
        ('```json\n{"Accuracy": 4, "style": 2.5, "why": "x"}\n```', 4, 2.5),
        ("<think>accuracy: 1</think>\naccuracy: 2\nstyle: 1", 2, 1),
        ("- **Accuracy**: 4/5\n- **Style:** 3.", 4, 3),
        ("1. Accuracy: 3\n2) style = 4", 3, 4),
        ("Here you go.\naccuracy: 4\nstyle: 5\nIt was short.", 4, 5),
        ("accuracy: 4/10\nstyle: 3/5", None, None),
        ("accuracy: 4 or so\nstyle: good", None, None),
        ("accuracy: 4\naccuracy: 3\nstyle: 2", None, None),
        ("accuracy: 4\naccuracy: 4\nstyle: 2", 4, 2),
        ('{"accuracy": true, "style": "5"}', None, None),
        ('{"accuracy": 4, "accuracy": 5, "style": 5}', None, None),
        ('{"accuracy": 0, "style": 6}', None, None),
        ("accuracy: -3\nstyle: 1e0", None, None),
        ("The accuracy: 4", None, None),
        ('{"scores": {"accuracy": 4, "style": 5}}', 4, 5),
        ("4", None, None),
        ("", None, None),
    ],
)
def test_rubric(text, accuracy, style):
    assert parse_rubric(text, C, (1, 5)) == {"accuracy": accuracy, "style": style}


@pytest.mark.parametrize(
    "text",
    [
        'My grades follow.\n\n{"tone": 2, "facts": 3}\n\nAsk if {anything} is unclear.',
        '{"tone": "2", "facts": "3/4"}',
        '{"facts": {"score": 3, "reason": "1 is missing"}, "tone": {"reason": "4 commas", "score": "2"}}',
        '[{"criterion": "Facts", "score": 3}, {"criterion": "tone", "score": 2}]',
        "{'facts': 3, 'tone': 2,}",
        "| Criterion | Score | Reason |\n|---|:-:|---|\n| **Facts** | 3 | 1 of 4 is wrong |\n| Tone | 2/4 | stiff |",
        "| facts | tone |\n|---|---|\n| 3 | 2 |",
        "Facts: 3, tone: 2",
        "**Facts (1 to 4):** 3\n**Tone (1 to 4):** 2",
        "### Facts (3/4)\nTwo of 5 dates.\n### Tone (2/4)",
        "The facts score is 3, because one is missing. Tone is 2.",
        "Facts - 3 - one is missing\nTone – 2 – stiff",
        "facts：3\ntone：2",
    ],
)
def test_whatever_else_a_judge_says(text: str) -> None:
    assert parse_rubric(text, ["Facts", "tone"], (1, 4)) == {"Facts": 3, "tone": 2}


@pytest.mark.parametrize(
    "text",
    [
        "facts: 3",
        '{"facts": 3, "tone": null}',
        "facts: 2-3\ntone: 2",
        "facts: 2 or 3\ntone: 2",
        "facts: 3,5\ntone: 2",
        "facts: 70%\ntone: 2",
        "facts - 3 dates are wrong\ntone: 2",
        "facts: 2\ntone: 2\n\nNo, facts: 3",
        "| facts | tone |\n|---|---|\n| 3 | good |",
    ],
)
def test_what_would_have_to_be_guessed(text: str) -> None:
    assert parse_rubric(text, ["facts", "tone"], (1, 4)) == {"facts": None, "tone": None}


@pytest.mark.parametrize("piece", ["{", "[{", "facts ", "facts (", "| facts ", "facts**", "yes "])
def test_hostile_replies_are_read_in_time(piece: str) -> None:
    started = time.thread_time()
    parse_rubric(piece * 5000, ["facts", "tone"], (1, 4)), parse(piece * 5000), parse_verdict(piece * 5000)
    assert time.thread_time() - started < 5


@pytest.mark.parametrize(
    ("text", "score"),
    [
        ("0.85", 0.85),
        (" 1\n", 1.0),
        ("0", 0.0),
        (".5", 0.5),
        ("1.0", 1.0),
        ("Score: 0.7", 0.7),
        ("**0.9**", 0.9),
        ("0.6.", 0.6),
        ("**Score:** 0.4", 0.4),
        ("`0.25`", 0.25),
        ('{"score": "0.6", "why": "2 facts"}', 0.6),
        ("My grade:\n\n0.35", 0.35),
        ("Score: 0.7 because one fact is missing", 0.7),
        ("<think>maybe 0.2</think>\n0.3", 0.3),
    ],
)
def test_parse(text, score):
    assert parse(text) == score


@pytest.mark.parametrize(
    "text",
    [
        "",
        "good",
        "8/10",
        "85%",
        "1.2",
        "-0.1",
        "0,8",
        "I give it 0.8",
        "0.8 0.9",
        "nan",
        "1e-1",
        "10",
        "01",
        "0.8 out of 1",
        "Score: 0.5\nScore: 0.6",
        "Score: 8/10",
    ],
)
def test_unreadable_grades_are_none(text):
    assert parse(text) is None


@pytest.mark.parametrize(
    ("text", "verdict"),
    [
        ("YES", True),
        ("no.", False),
        ("**No**", False),
        ("Verdict: yes", True),
        ("<think>No, wait</think>\nYES", True),
        ("yes, it does", True),
        ("Both say seven.\n\n**Final answer:** YES", True),
        ('{"verdict": "no"}', False),
        ("Yes and no.", None),
        ("No doubt about it", None),
        ("Yes, but the second leaves out the date", None),
        ("No.\nOn second thoughts:\nYES", None),
        ("", None),
        ("maybe", None),
    ],
)
def test_verdicts(text, verdict):
    assert parse_verdict(text) is verdict


@pytest.mark.parametrize(
    ("text", "grade"),
    [
        ("Tone: 1 (rude) to 7 (warm). Mine is 6.", None),
        ("Tone: 7 (warm), 1 (rude)", None),
        ("Tone: 1 - rude, 7 - warm", None),
        ("Tone: 1 (rude)\n7 (warm)", None),
        ("Tone: 3 (or 4)", None),
        ("Tone: 6 (out of 10)", None),
        ("Tone: 1 (rude) to 7 (warm)\nTone: 6", 6),
        ("Tone: 7 (on a scale of 1 to 7)", 7),
        ("Tone: 1 (out of 7)", 1),
        ("Tone: 7 - only 1 word jars", 7),
        ("Tone: [[6]]", 6),
    ],
)
def test_a_scale_is_no_grade(text, grade):
    assert parse_rubric(text, ["tone"], (1, 7)) == {"tone": grade}


def test_a_scale_from_0_to_1_is_no_grade():
    assert parse("Score: 0 (wrong) to 1 (right). Mine is 0.8") is None


@pytest.mark.parametrize(
    ("text", "verdict"),
    [
        ("YES/NO: NO", False),
        ("Verdict (yes or no): no", False),
        ("Yes/No", None),
        ("NO\nYES", None),
        ("YES, if the dates agree", None),
        ("Yes? Hardly.", None),
        ("Yes, no detail differs", True),
        ("NO\nThe dates differ.", False),
    ],
)
def test_options_are_no_verdict(text, verdict):
    assert parse_verdict(text) is verdict


@pytest.mark.parametrize(
    ("text", "verdict"),
    [
        ("Answer: Yes\nReference: Never\nThese conflict.", None),
        ("Answer: Yes\nReference: Never\nVerdict: NO", False),
        ("**Reference answer:**\nNo\n**Other answer:**\nNo\n\nYES", True),
        ("Reference: open\nOther answer: open\nAnswer: YES", True),
        ("> Yes, on Sundays.\nThe reference denies that.", None),
        ("> Yes, on Sundays.\nNO", False),
        ("'Yes' was the reply, wrongly.", None),
        ("**Yes** appears in one of them only.", None),
        ("**YES** Both name Sunday.", True),
        ("Yes, both name a day. The days differ, therefore no.", None),
        ("Yes.\nOn a closer look it must be NO", None),
        ("No, the words differ. My verdict is yes.", None),
        ("YES. Both say no.", True),
        ("YES, there is NO difference.", True),
        ("No. They differ, so no.", False),
    ],
)
def test_quoted_and_contradicted_words_are_no_verdict(text: str, verdict: bool | None) -> None:
    assert parse_verdict(text) is verdict
