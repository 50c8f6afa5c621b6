"""Columns and turns as other tools name them: each has its place in the prompt, or the row its reason."""

from typing import Any

import pytest

from refinery import templates
from refinery.data.columns import choices, used
from refinery.data.settings import SourceSpec
from refinery.data.turns import chosen_from, convert
from refinery.errors import RowError
from refinery.records import Example

ANY = SourceSpec(path="rows.jsonl")
QA = {"question": "How long?", "answer": "91 km"}
CALL = '<tool_call>\n{"name": "weather", "arguments": {"city": "Bonn"}}\n</tool_call>'
RESULT = '<tool_response>\n{"degrees": 19}\n</tool_response>'


def said(row: dict[str, Any], source: SourceSpec = ANY) -> tuple[list[str], str]:
    prompt, answer = convert(source, list(row), row)
    return [f"{turn['role'][0]}: {turn['content']}" for turn in prompt], answer


@pytest.mark.parametrize(
    ("row", "prompt", "answer"),
    [
        ({**QA, "Context": "The Ahr."}, ["u: How long?\n\nThe Ahr."], "91 km"),
        ({**QA, "context": "How long"}, ["u: How long?"], "91 km"),
        ({" QUESTION ": "q", "Answer": "a", "System prompt": "s"}, ["s: s", "u: q"], "a"),
        ({**QA, "history": [["a?", "b"]]}, ["u: a?", "a: b", "u: How long?"], "91 km"),
        ({**QA, "history": '[["a?", "b"]]'}, ["u: a?", "a: b", "u: How long?"], "91 km"),
        ({**QA, "choices": ["91 km", "5 km"]}, ["u: How long?\n\nA. 91 km\nB. 5 km"], "91 km"),
        ({**QA, "A": "x", "B": "y", "C": ""}, ["u: How long?\n\nA. x\nB. y"], "91 km"),
        ({**QA, "tools": [{"name": "f"}]}, ['s: Tools that you can call:\n[{"name": "f"}]', "u: How long?"], "91 km"),
        ({**QA, "images": [], "kto_tag": True}, ["u: How long?"], "91 km"),
        ({"prompt": "q", "chosen": "a", "rejected": "b"}, ["u: q"], "a"),
        (
            {
                "prompt": "q",
                "chosen": [{"role": "user", "content": "q"}, {"role": "assistant", "content": "a"}],
                "rejected": [],
            },
            ["u: q"],
            "a",
        ),
        ({"conversation": [{"human": "q", "assistant": "a"}]}, ["u: q"], "a"),
        ({"Messages": "[{'role': 'User', 'content': 'q'}, {'role': 'GPT', 'content': 'a'}]"}, ["u: q"], "a"),
        (
            {"messages": [{"role": "user", "content": "r"}, {"role": "assistant", "content": "s"},
                          {"role": "user", "content": "q"}], "answer": "a"},
            ["u: r", "a: s", "u: q"],
            "a",
        ),
        (
            {"messages": [
                {"role": "user", "content": "Warm?", "name": None, "tool_calls": None},
                {"role": "assistant", "content": None, "tool_calls": [
                    {"id": "1", "function": {"name": "weather", "arguments": '{"city": "Bonn"}'}}]},
                {"role": "tool", "tool_call_id": "1", "content": '{"degrees": 19}'},
                {"role": "assistant", "content": "Yes."}]},
            ["u: Warm?", f"a: {CALL}", f"u: {RESULT}"],
            "Yes.",
        ),
        ({"dialog": [{"input": "r", "output": "s"}, {"input": "q"}, {"output": "a"}]}, ["u: r", "a: s", "u: q"], "a"),
        ({**QA, "label": "False"}, ["u: How long?"], "91 km"),
        ({"question": "q", "answer": ["a"]}, ["u: q"], "a"),
        (
            {"conversations": [
                {"from": "human", "value": "Warm?"},
                {"from": "function_call", "value": '{"name": "weather", "arguments": {"city": "Bonn"}}'},
                {"from": "observation", "value": '{"degrees": 19}'},
                {"from": "gpt", "value": "Yes."}]},
            ["u: Warm?", f"a: {CALL}", f"u: {RESULT}"],
            "Yes.",
        ),
    ],
)  # fmt: skip
def test_what_people_call_them(row: dict[str, Any], prompt: list[str], answer: str) -> None:
    assert said(row) == (prompt, answer)


@pytest.mark.parametrize(
    ("row", "prompt", "answer", "words"),
    [
        ({**QA, "context": "NaN", "system": "None"}, "How long?", "91 km", {"placeholder_left_out"}),
        ({**QA, "answer": "91 km </s>"}, "How long?", "91 km", {"end_token_left_out"}),
        ({**QA, "answer": "<s>91 km</s>"}, "How long?", "<s>91 km</s>", set()),
        ({**QA, "answer": "nan"}, "How long?", "nan", {"nan_as_answer"}),
        ({**QA, "answer": "x" * 32_767}, "How long?", "x" * 32_767, {"cut_by_excel"}),
        ({**QA, "question": "[INST] q [/INST]"}, "[INST] q [/INST]", "91 km", {"chat_markup"}),
        ({**QA, "answer": "a <b> " + "<|endoftext|>" * 2000}, "How long?", "a <b>", {"end_token_left_out"}),
        ({"messages": [["q", "a"], {"role": "user", "content": "Thanks"}]}, "q", "a", {"later_turns_left_out"}),
        (
            {"messages": [{"user": "q"}, {"role": "assistant", "reasoning_content": "Hm.", "content": "a"}]},
            "q",
            "<think>\nHm.\n</think>\n\na",
            set(),
        ),
        (
            {"messages": [["q", "a"], {"user": "r"}, {"role": "assistant", "content": "b", "weight": 0}]},
            "q",
            "a",
            {"later_turns_left_out"},
        ),
    ],
)  # fmt: skip
def test_what_is_left_out_or_looks_wrong_is_told(
    row: dict[str, Any], prompt: str, answer: str, words: set[str]
) -> None:
    told: list[str] = []
    turns, found = convert(ANY, list(row), row, told=told)
    assert ([turn["content"] for turn in turns], found, set(told)) == ([prompt], answer, words)


@pytest.mark.parametrize(
    ("row", "reason", "detail"),
    [
        ({**QA, "image": "cat.png"}, "not_text", 'what image holds; prompt: "{{ question }}" leaves it out'),
        ({**QA, "kto_tag": "False"}, "unwanted_answer", "kto_tag says that the answer is a bad one"),
        ({"prompt": "q", "completion": "a", "label": False}, "unwanted_answer", "label"),
        ({"prompt": "q", "completion": "a", "label": "FALSE"}, "unwanted_answer", "label"),
        ({**QA, "answer": ["91 km", "5 km"]}, "wrong_type", 'a template takes one: "{{ answer[0] }}"'),
        ({**QA, "context": {"title": "x"}}, "wrong_type", "context is dict, not text"),
        ({**QA, "context": ["one", "two"]}, "wrong_type", "context is list, not text"),
        ({**QA, "choices": 4}, "wrong_type", "choices is int, not a list"),
        (
            {"messages": [{"role": "user", "content": [{"type": "image_url"}]}]},
            "wrong_type",
            "image_url, which a text model cannot see",
        ),
        ({"messages": [{"role": "bing", "content": "x"}]}, "unsupported_role", "'bing' in messages"),
        ({"messages": [["q", ""], ["r", "a"]]}, "empty_turn", "turn 2 (assistant) is empty"),
    ],
)
def test_rows_that_say_why_they_are_refused(row: dict[str, Any], reason: str, detail: str) -> None:
    with pytest.raises(RowError) as caught:
        said(row)
    assert caught.value.reason == reason and detail in caught.value.detail


def test_templates_decide_over_columns() -> None:
    row = {"User question": "q", "Model answer": "a", "image": "cat.png", "facts": {"a": [1, None]}}
    source = SourceSpec(path="x", prompt="{{ user_question }} {{ facts }}", answer="{{ Model_answer }}")
    assert said(row, source) == (['u: q {"a": [1, null]}'], "a")
    assert used(source, list(row)) == {"User question", "Model answer", "facts"}


def test_choices() -> None:
    assert choices(["q", "Option C", "option_a", "Option B"]) == ("option_a", "Option B", "Option C")
    assert choices(["q", "a", "b"]) == () == choices(["a", "b", "d"])
    assert chosen_from({"choices": {"text": ["x", "y"], "label": ["A", "B"]}}, ["choices"]) == ["x", "y"]


def test_a_template_writes_no_value_as_python_prints_it() -> None:
    fields = {"facts": {"it": "ß", "no": None}, "list": ["a"], "yes": True}
    assert templates.render("{{ facts }} {{ list }}", fields) == '{"it": "ß", "no": null} ["a"]'
    assert templates.render("{{ list | map('upper') }}", fields) == '["A"]'
    with pytest.raises(RowError, match="is no text"):
        templates.render("{{ facts.copy }}", fields)
    assert "written {{ User_question }}" in (templates.check("{{ User question }}") or "")
    assert templates.missing("{{ user_question }} {{ other }}", ["User question"]) == {"other"}


def test_what_a_tool_gave_back_is_no_question() -> None:
    prompt = [{"role": "user", "content": "Warm?"}, {"role": "assistant", "content": CALL}]
    prompt.append({"role": "user", "content": RESULT})
    assert Example(id="1", prompt=prompt, answer="Yes.", response="Yes.").question == "Warm?"
