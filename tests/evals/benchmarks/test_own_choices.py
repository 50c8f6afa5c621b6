"""Which choice an own benchmark's answer names, where the choices are numbers or letters themselves."""

import json

import pytest

from evals.benchmarks.own import items_of
from refinery.errors import UserError
from refinery.spec.sections import OwnBenchmark

DOWN = ["3", "2", "1", "0"]


def right_choices(folder, rows, **settings):
    lines = [json.dumps({"question": "Which?", "choices": choices, "answer": answer}) for choices, answer in rows]
    (folder / "quiz.jsonl").write_text("\n".join(lines))
    items = items_of("quiz", OwnBenchmark(path=str(folder / "quiz.jsonl"), choices="choices", **settings))
    return [item["choices"][item["gold"]] for item in items]


@pytest.mark.parametrize(
    ("rows", "right"),
    [
        ([(DOWN, 3)], ["0"]),
        ([(DOWN, "3"), (["ash", "elm"], "0")], ["0", "ash"]),
        ([(DOWN, 3), (["40", "50"], 50)], ["3", "50"]),
        ([(["B", "O", "A"], "A"), (["ash", "elm"], "B")], ["B", "elm"]),
        ([(["B", "O", "A"], "A"), (["ash", "elm"], "elm")], ["A", "elm"]),
    ],
)
def test_the_other_rows_or_the_type_decide(tmp_path, rows, right):
    assert right_choices(tmp_path, rows) == right


def test_an_answer_with_two_readings_is_refused_with_a_cure(tmp_path):
    with pytest.raises(UserError, match=r"row 1, 3, is one choice's text and another's position.*'ABCD'\[answer"):
        right_choices(tmp_path, [(DOWN, "3")])
    assert right_choices(tmp_path, [(DOWN, "3")], answer="{{ 'ABCD'[answer | int] }}") == ["0"]
