"""split_turns and join_turns, with a step between them that is written out here."""

import asyncio

import pytest

from refinery.ops import join_turns, split_turns
from refinery.records import NOT_LEARNT, TOOLS, Example

CALL = '<tool_call>\n{"name": "tide", "arguments": {}}\n</tool_call>'
TURNS = [
    ("system", f'Be brief.\n\n{TOOLS}\n[{{"name": "tide"}}]'),
    ("user", "Hello there."),
    ("assistant", "Go away."),
    ("user", "When is high tide?"),
    ("assistant", CALL),
    ("user", "<tool_response>\nnoon\n</tool_response>"),
    ("assistant", "At noon."),
    ("user", "Thanks."),
]
ROW = Example("row", [{"role": r, "content": t} for r, t in TURNS], "Any time.", "Any time.", meta={NOT_LEARNT: [0]})


def split(row, texts):
    outcomes = asyncio.run(split_turns.apply_all([[row]], split_turns.Params(texts=texts), None))
    return [outcome.example for outcome in outcomes]


def join(rows, all_or_none):
    return list(asyncio.run(join_turns.apply_all([rows], join_turns.Params(all_or_none=all_or_none), None)))


def shout(rows):
    return [row.with_response(row.answer.upper()) for row in rows]


def test_calls_results_and_marked_answers_get_no_row():
    earlier, last = split(ROW, "answers")
    assert (earlier.answer, earlier.question, earlier.prompt) == ("At noon.", "When is high tide?", ROW.prompt[:6])
    assert (last.id, earlier.parents) == ("row", ("row",))


def test_all_texts_come_back_in_their_turns_and_the_tools_stay():
    rows = split(ROW, "all")
    assert [row.question for row in rows] == ["", "", "Hello there.", "", "When is high tide?", "", "Thanks."]
    *ended, joined = join(shout(rows), all_or_none=True)
    expected = [TURNS[0][1].replace("Be brief.", "BE BRIEF."), *(t if "<" in t else t.upper() for _, t in TURNS[1:])]
    assert [turn["content"] for turn in joined.example.prompt] == expected
    assert (joined.example.response, joined.example.meta) == ("ANY TIME.", ROW.meta)
    assert [(each.action, each.reason) for each in ended] == [("dropped", "joined")] * 6


@pytest.mark.parametrize("failing", range(7))
@pytest.mark.parametrize("is_dropped", [False, True])
def test_one_failed_text_keeps_the_whole_row(failing, is_dropped):
    rows = shout(split(ROW, "all"))
    rows[failing : failing + 1] = [] if is_dropped else [rows[failing].fall_back()]
    delivered = [outcome.example for outcome in join(rows, all_or_none=True) if outcome.example]
    assert delivered == ([] if is_dropped and failing == 6 else [ROW.fall_back()])


def test_a_last_answer_that_is_a_call_need_not_be_translated():
    question, call = split(Example("row", ROW.prompt[3:4], CALL, CALL), "all")
    joined = join([*shout([question]), call.fall_back()], all_or_none=True)[-1].example
    assert (joined.question, joined.response, joined.fell_back) == ("WHEN IS HIGH TIDE?", CALL, False)
