"""Chats as providers, trainers and tracing tools write them: every key and part is used, or named."""

import json
import random
from itertools import count, pairwise
from pathlib import Path
from typing import Any

import pytest

from refinery.data.dataset_card import About
from refinery.data.export import export
from refinery.data.notes import source_notes
from refinery.data.pairs import rejected
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.data.turns import every_turn
from refinery.records import Outcome

ASKED, ANSWERED = "Is the lock at Lauenburg open?", "Yes, until six."
ARGUMENTS = {"lock": "Lauenburg"}
CALL = '<tool_call>\n{"name": "hours", "arguments": {"lock": "Lauenburg"}}\n</tool_call>'
RESULT = '<tool_response>\n{"until": 18}\n</tool_response>'
UNTIL = '{"until": 18}'


def turn(role: str, content: Any, **more: Any) -> dict[str, Any]:
    return {"role": role, "content": content, **more}


def gemini(role: str, *parts: Any) -> dict[str, Any]:
    return {"role": role, "parts": [{"text": part} if isinstance(part, str) else part for part in parts]}


def source(folder: Path, *rows: Any, **settings: Any) -> SourceSpec:
    (folder / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    settings = {"path": str(folder / "rows.jsonl"), "on_bad_row": "drop", "split": {"train": 1.0}, **settings}
    return SourceSpec.model_validate(settings)


def texts(outcome: Outcome) -> list[str]:
    return [*(each["content"] for each in outcome.example.prompt), outcome.example.answer]


USER, ANSWER = turn("user", ASKED), turn("assistant", ANSWERED)
OPENAI = [
    USER,
    turn(
        "assistant", None, tool_calls=[{"id": "a", "function": {"name": "hours", "arguments": json.dumps(ARGUMENTS)}}]
    ),
    turn("tool", UNTIL, tool_call_id="a", name="hours"),
    ANSWER,
]
WITH_A_TOOL = {
    "openai": {"messages": OPENAI},
    "turns as JSON text": {"messages": [json.dumps(each) for each in OPENAI]},
    "chat as JSON text in any column": {"trace": json.dumps(OPENAI)},
    "anthropic": {"messages": [
        USER,
        turn("assistant", [{"type": "tool_use", "id": "a", "name": "hours", "input": ARGUMENTS}]),
        turn("user", [{"type": "tool_result", "tool_use_id": "a", "content": [{"type": "text", "text": UNTIL}]}]),
        ANSWER]},
    "bedrock": {"messages": [
        turn("user", [{"text": ASKED, "toolUse": None}]),
        turn("assistant", [{"toolUse": {"toolUseId": "a", "name": "hours", "input": ARGUMENTS}}]),
        turn("user", [{"toolResult": {"toolUseId": "a", "content": [{"json": {"until": 18}}], "status": "success"}}]),
        turn("assistant", [{"text": ANSWERED}])]},
    "gemini": {"contents": [
        {"parts": [{"text": ASKED}]},
        gemini("model", {"functionCall": {"name": "hours", "args": ARGUMENTS}}),
        gemini("user", {"functionResponse": {"name": "hours", "response": {"until": 18}}}),
        gemini("model", ANSWERED)]},
    "responses": {
        "input": [USER, {"type": "function_call", "call_id": "a", "name": "hours", "arguments": json.dumps(ARGUMENTS)},
                  {"type": "function_call_output", "call_id": "a", "output": UNTIL}],
        "output": [turn("assistant", [{"type": "output_text", "text": ANSWERED, "annotations": []}], type="message")]},
    "opentelemetry": {"attributes": {
        "gen_ai.input.messages": json.dumps([
            gemini("user", {"type": "text", "content": ASKED}),
            gemini("assistant", {"type": "tool_call", "id": "a", "name": "hours", "arguments": ARGUMENTS}),
            gemini("tool", {"type": "tool_call_response", "id": "a", "response": {"until": 18}})]),
        "gen_ai.output.messages": json.dumps([gemini("assistant", {"type": "text", "content": ANSWERED})])}},
    "langchain": {"messages": [
        {"type": "human", "data": {"content": ASKED}},
        {"type": "ai", "content": "", "tool_calls": [{"name": "hours", "args": ARGUMENTS, "id": "a"}]},
        {"lc": 1, "type": "constructor", "id": ["messages", "ToolMessage"], "kwargs": {"content": UNTIL}},
        {"type": "ai", "content": ANSWERED}]},
    "logged request": {"request": {"messages": OPENAI[:3]}, "response": {"choices": [{"message": ANSWER}]}},
    "tagged already": {"messages": [USER, turn("function_call", CALL), turn("tool", RESULT), ANSWER]},
    "completion with a call": {"prompt": [USER], "completion": OPENAI[1:]},
}  # fmt: skip


@pytest.mark.parametrize("name", WITH_A_TOOL)
def test_formats_give_the_same_conversation(tmp_path: Path, name: str) -> None:
    spec = source(tmp_path, WITH_A_TOOL[name])
    (outcome,) = read_source(spec)
    assert (texts(outcome), outcome.reason) == ([ASKED, CALL, RESULT, ANSWERED], "ok")
    assert source_notes({"source": spec}, {}) == []


WORSE = turn("assistant", "No idea.")


@pytest.mark.parametrize(
    "row",
    [
        {"input": {"messages": [USER]}, "preferred_output": [ANSWER], "non_preferred_output": [WORSE]},
        {"messages": [USER], "chosen": ANSWER, "rejected": WORSE},
        {"messages": [USER, ANSWER], "rejected_response": "No idea."},
        {"prompt": json.dumps([USER]), "chosen": json.dumps([ANSWER]), "rejected": json.dumps([WORSE])},
        {"contents": [gemini("user", ASKED)], "completions": [
            {"score": 0, "completion": gemini("model", "No idea.")},
            {"score": 1.0, "completion": gemini("model", ANSWERED)}]},
    ],
)  # fmt: skip
def test_preference_pairs(tmp_path: Path, row: dict) -> None:
    spec = source(tmp_path, row)
    (outcome,) = read_source(spec)
    assert (texts(outcome), rejected(outcome.example)) == ([ASKED, ANSWERED], "No idea.")
    assert source_notes({"source": spec}, {}) == []


def test_parallel_calls_are_one_turn_and_results_follow_their_order(tmp_path: Path) -> None:
    calls = [turn("assistant", None, tool_calls=[{"id": n, "name": n, "arguments": {}}]) for n in ("tide", "wind")]
    results = [turn("tool", [{"knots": 9}], tool_call_id="wind"), turn("tool", "low", tool_call_id="tide")]
    (outcome,) = read_source(source(tmp_path, {"messages": [USER, *calls, *results, ANSWER]}))
    assert texts(outcome)[1:3] == [
        "\n".join(f'<tool_call>\n{{"name": "{name}", "arguments": {{}}}}\n</tool_call>' for name in ("tide", "wind")),
        '<tool_response>\nlow\n</tool_response>\n<tool_response>\n[{"knots": 9}]\n</tool_response>',
    ]


def test_a_logged_reply_that_was_cut_off_or_has_rivals_is_counted(tmp_path: Path) -> None:
    replies = [[{"message": ANSWER, "finish_reason": "length"}], [{"message": ANSWER}, {"message": WORSE}]]
    rows = [{"body": {"messages": [USER]}, "response": {"body": {"choices": each}}} for each in replies]
    assert [row.reason for row in read_source(source(tmp_path, *rows))] == ["answer_cut_off", "other_answers_left_out"]


def test_tools_are_listed_once(tmp_path: Path) -> None:
    tools = [{"name": "hours", "description": "When a lock is open"}]
    rows = [
        {"messages": [turn("system", text), USER, ANSWER], "functions": tools} for text in (f"Use {tools}", "Be brief.")
    ]
    assert [texts(row)[0].count("When a lock is open") for row in read_source(source(tmp_path, *rows))] == [1, 1]


@pytest.mark.parametrize(
    "mark", [{"weight": 0}, {"loss": False}, {"loss_weight": 0.0}, {"train": "false"}, {"masked": True}]
)
def test_a_marked_answer_is_never_trained_on(tmp_path: Path, mark: dict) -> None:
    poor = turn("assistant", "Dunno.", **mark)
    rows = [[USER, ANSWER, turn("user", "Why?"), poor], [USER, poor], [USER, poor, turn("user", "Look it up."), ANSWER]]
    last, only, middle = read_source(source(tmp_path, *({"messages": each} for each in rows)))
    assert (texts(last), last.reason, only.reason) == ([ASKED, ANSWERED], "later_turns_left_out", "unwanted_answer")
    assert [row.response for row in every_turn([middle.example])] == [ANSWERED]
    export([middle], tmp_path / "out.jsonl", "jsonl", About("rows", "source"), columns=["messages"])
    written = json.loads((tmp_path / "out.jsonl").read_text())
    assert written == {"messages": [USER, turn("assistant", "Dunno.", weight=0), *rows[2][2:]]}


@pytest.mark.parametrize(
    "answer",
    [
        [{**ANSWER, "reasoning_content": "It is five."}],
        [turn("assistant", [{"type": "thinking", "thinking": "It is five."}, {"type": "text", "value": ANSWERED}])],
        [gemini("model", {"text": "It is five.", "thought": True}, ANSWERED)],
        [turn("assistant", [{"reasoningContent": {"reasoningText": {"text": "It is five."}}}, {"text": ANSWERED}])],
        [{"type": "reasoning", "summary": [{"type": "summary_text", "text": "It is five."}]}, ANSWER],
        [turn("assistant", "It is five.", channel="analysis"), {**ANSWER, "channel": "final"}],
    ],
)
def test_reasoning_is_kept_or_named(tmp_path: Path, answer: list) -> None:
    default = source(tmp_path, {"messages": [USER, *answer]})
    spec = default.model_copy(update={"thinking": "drop"})
    (dropped,) = read_source(spec)
    assert (dropped.example.answer, dropped.reason) == (ANSWERED, "thoughts_left_out")
    assert "`thinking: keep`" in source_notes({"source": spec}, {})[0]
    (kept,) = read_source(default)
    assert (kept.example.answer, kept.reason) == (f"<think>\nIt is five.\n</think>\n\n{ANSWERED}", "ok")


def test_unknown_keys_are_named_and_unknown_parts_refused(tmp_path: Path) -> None:
    parts = ({"executableCode": {"code": "1"}}, {"inlineData": {"data": "AA"}})
    rows = [[{**USER, "mood": "rushed"}, {**ANSWER, "weight": 0.5}], *([USER, gemini("model", "a", p)] for p in parts)]
    spec = source(tmp_path, *({"messages": each} for each in rows))
    named, code, picture = read_source(spec)
    assert named.detail == "keys_left_out (mood, weight)" and "mood, weight" in source_notes({"source": spec}, {})[0]
    assert code.reason == "unsupported_part" and "executableCode" in code.detail
    assert picture.example is None and "inlineData, which a text model cannot see" in picture.detail


class RandomRow:
    """A chat in a mix of formats. Every text is a unique token; `excuses` holds what may be said if it is missing."""

    def __init__(self, seed: int):
        self.draw, self.numbers = random.Random(seed), count()
        self.excuses: dict[str, set[str]] = {}
        self.context: set[str] = set()
        turns = [turn("system", self.text()) for _ in range(self.draw.randrange(3))]
        for _ in range(self.draw.randint(1, 3)):
            turns += [self.spoken("user"), *self.tool_use(), self.spoken("assistant")]
        self.context = {"later_turns_left_out"}
        if self.draw.random() < 0.3:
            turns += [self.spoken("user"), {**self.spoken("assistant"), "loss": False}][: self.draw.randint(1, 2)]
        self.context = set()
        self.row: dict[str, Any] = {"messages": self.draw.choice([list, json.dumps])(turns)}
        for column in self.draw.sample(["system", "tools", "answer", "conversations", "topic"], 2):
            self.row[column] = [{"name": self.text()}] if column == "tools" else self.text(column)
        if "answer" in self.row and turns[-1].get("role") == "user":
            self.row["answer"] = self.text()

    def text(self, *excuses: str) -> str:
        token = f"t{next(self.numbers)}x"
        self.excuses[token] = {*excuses, *self.context}
        return token

    def part(self, role: str) -> dict[str, Any]:
        forms = [
            lambda: {"type": "text", self.draw.choice(["text", "value", "content"]): self.text()},
            lambda: {"text": self.text(), "footnote": self.text("footnote")},
            lambda: {"type": "text", "text": self.text(), "value": self.text("value")},
        ]
        if role == "assistant" and self.draw.random() < 0.3:
            return {"type": "thinking", "thinking": self.text("thoughts_left_out")}
        return self.draw.choice(forms)()

    def spoken(self, role: str) -> dict[str, Any]:
        parts = [*(self.part(role) for _ in range(self.draw.randrange(3))), {"text": self.text()}]
        made = {"role": role, self.draw.choice(["content", "parts", "value"]): parts}
        for key in self.draw.sample(["name", "reasoning", "thinking", "text", "refusal", "aside"], 2):
            made[key] = self.text(key, *(["thoughts_left_out"] if key in ("reasoning", "thinking") else []))
        return made

    def tool_use(self) -> list[dict[str, Any]]:
        name, arguments = self.text(), {"of": self.text()}
        calls = [
            turn("assistant", None, tool_calls=[{"function": {"name": name, "arguments": json.dumps(arguments)}}]),
            turn("assistant", None, tool_calls={"name": name, "parameters": arguments}),
            gemini("model", {"function_call": {"name": name, "args": arguments}}),
            {"from": "function_call", "value": {"name": name, "arguments": arguments}},
        ]
        value = self.draw.choice([str, lambda text: [text], lambda text: [{"row": text}], lambda text: {"a": text}])
        result = value(self.text())
        results = [turn("tool", result), turn("user", [{"type": "tool_result", "content": result}])]
        return [self.draw.choice(calls), self.draw.choice(results)]


@pytest.mark.parametrize("thinking", ["drop", "keep"])
def test_no_text_is_missing_from_the_export_without_a_note(tmp_path: Path, thinking: str) -> None:
    rows = [RandomRow(seed) for seed in range(200)]
    outcomes = read_source(source(tmp_path, *(each.row for each in rows), thinking=thinking, on_bad_row="refuse"))
    export(outcomes, tmp_path / "out.jsonl", "jsonl", About("rows", "source"))
    lines = (tmp_path / "out.jsonl").read_text().splitlines()
    missing = 0
    for made, outcome, line in zip(rows, outcomes, lines, strict=True):
        exported = json.loads(line)
        roles = [each["role"] for each in exported["messages"] if each["role"] != "system"]
        assert all(one != other for one, other in pairwise(roles))
        notes = set(outcome.detail.replace("(", " ").replace(")", " ").replace(",", " ").split())
        for token, excuses in made.excuses.items():
            if token in json.dumps(made.row) and token not in json.dumps(exported["messages"]):
                missing += 1
                is_column = token == made.row.get("topic") and token in exported["refinery_columns"]
                assert is_column or excuses & notes, (token, made.row, outcome.detail)
    assert missing > 200
