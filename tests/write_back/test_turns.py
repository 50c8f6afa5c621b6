"""New earlier turns find their places, or the row says why not."""

import json
from pathlib import Path

import pytest

from refinery.data.formats.write_back import NewTurns, write_back
from refinery.data.settings import SourceSpec

OLD = ["Is the ferry running today?", "Yes.", "And tomorrow morning as well?", "Yes."]
NEW = ["Fährt die Fähre heute?", "Ja.", "Und morgen früh auch?", "Ja, auch."]
ROLES = ["user", "assistant"] * 2


def list_messages(texts):
    return [{"role": role, "content": text} for role, text in zip(ROLES, texts, strict=False)]


def render(texts):
    return "".join(f"<|im_start|>{turn['role']}\n{turn['content']}<|im_end|>\n" for turn in list_messages(texts))


def rewrite(row, *, all_or_none=True):
    Path("a.jsonl").write_text(json.dumps(row) + "\n")
    new = NewTurns(dict(enumerate(list_messages(NEW[:3]))), NEW[3], all_or_none)
    written = write_back(SourceSpec(path="a.jsonl"), [new], Path("b.jsonl"))
    return json.loads(Path("b.jsonl").read_text()), written


@pytest.mark.parametrize(
    "shape",
    [
        lambda texts: {"text": render(texts)},
        lambda texts: {"history": [texts[:2]], "instruction": texts[2], "output": texts[3]},
        lambda texts: {"prompt": list_messages(texts[:3]), "completion": list_messages(texts)[3:]},
        lambda texts: {"messages": repr(list_messages(texts))},
        lambda texts: {"prompt": texts[0], "messages": list_messages(texts)},
    ],
)
def test_each_turn_takes_its_own_place_although_two_are_equal(shape):
    row, written = rewrite(shape(OLD))
    assert row == shape(NEW) and not written.unplaced


def test_a_copy_of_the_chat_is_renewed_and_another_column_is_named():
    old = [OLD[0], "It is.", *OLD[2:]]
    row, written = rewrite({"messages": list_messages(old), "text": render(old), "source": OLD[0]})
    assert row == {"messages": list_messages(NEW), "text": render(NEW), "source": OLD[0]}
    assert "1 refined rows still have an old turn in the column source" in written.notes


IN_PARTS = list_messages([[{"type": "text", "text": text} for text in (OLD[0][:9], OLD[0][9:])], *OLD[1:]])


@pytest.mark.parametrize("messages", [IN_PARTS, [*list_messages(OLD), {"role": "user", "content": "Thanks."}]])
def test_a_row_that_would_be_half_translated_stays(messages):
    row, written = rewrite({"messages": messages})
    assert row == {"messages": messages} and written.unplaced == 1 and "stay as they were" in written.notes[0]


def test_otherwise_only_the_turn_without_a_place_stays():
    row, written = rewrite({"messages": IN_PARTS}, all_or_none=False)
    assert row["messages"] == [IN_PARTS[0], *list_messages(NEW)[1:]] and "1 earlier answers stay" in written.notes[0]
