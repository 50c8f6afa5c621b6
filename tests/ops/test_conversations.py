"""Steps that send, judge or compare a row see its whole conversation."""

import zlib
from dataclasses import replace

import numpy as np
import pytest

from refinery.ops import check_answer, deduplicate, demonstrate, fuse, generate, judge, rewrite, select, self_first, sql
from refinery.records import Example
from refinery.text.words import words
from tests.ops.tables import Rows, Seeded, apply, example, stay
from trainers.data import teacher_messages

CALL, RESULT = '<tool_call>\n{"name": "snow"}\n</tool_call>', "<tool_response>\n40 cm on the pass\n</tool_response>"


def chat(row_id, *texts, system="", answer="No."):
    turns = [{"role": ("user", "assistant")[number % 2], "content": text} for number, text in enumerate(texts)]
    return Example(row_id, [{"role": "system", "content": system}] * bool(system) + turns, answer, answer)


TRIP = chat("r", "We drive to Andermatt.", "When?", "Today. Is the road free?", CALL, RESULT, system="You plan trips.")


@pytest.mark.parametrize(
    ("op", "params"),
    [(rewrite, {}), (generate, {}), (demonstrate, {}), (self_first, {}), (fuse, {"judges": ["answer_agreement"]})],
)
def test_writers_replace_only_the_question(fake, run, op, params):
    ctx = fake(lambda *_: "No.")
    run(op, TRIP, ctx, prompt="Q: {{ question }}", **params)
    wanted = [*TRIP.prompt[:3], {"role": "user", "content": "Q: Today. Is the road free?"}, *TRIP.prompt[4:]]
    assert ctx.requests[0]["messages"] == wanted == teacher_messages(TRIP, "Q: {{ question }}", TRIP.fields())


@pytest.mark.parametrize(
    ("op", "params"),
    [
        (judge, {}),
        (check_answer, {"kind": "judge", "model": "self"}),
        (select, {"by": "judge", "judges": [{"model": "self"}]}),
    ],
)
def test_judges_read_every_turn(fake, run, op, params):
    ctx = fake(lambda *_: "1")
    run(op, TRIP, ctx, **params)
    (sent,) = ctx.requests[0]["messages"]
    assert "system: You plan trips.\n\nuser: We drive to Andermatt.\n\nassistant: When?" in sent["content"]
    assert f"tool: {RESULT}" in sent["content"]


def test_sql_changes_the_question_and_not_the_result():
    (outcome,) = apply(sql, Rows("raw", [TRIP]), query="SELECT id, 'Is it?' AS question FROM raw")
    assert [turn["content"] for turn in outcome.example.prompt[3:]] == ["Is it?", CALL, RESULT]


class BagOfWords(Seeded):
    """Like a real encoder, it lets a long shared text outweigh a short difference."""

    async def embed(self, encoder, texts):
        vectors = np.zeros((len(texts), 4096), dtype=np.float32)
        for number, text in enumerate(texts):
            np.add.at(vectors[number], [zlib.crc32(word.encode()) % 4096 for word in words(text)], 1)
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def test_conversations_that_end_alike_are_no_duplicates():
    rows = [chat(name, name, "Shall I go on?", "Do.") for name in ("Tune a cello", "Prune a vine")]
    rows += [chat(name, "Count to three", system=name) for name in ("In Welsh.", "In Czech.")]
    rows.append(replace(rows[0], id="copy"))
    for params in ({"min_cosine": None}, {}):
        assert stay(apply(deduplicate, Rows("raw", rows), ctx=BagOfWords(), **params)) == [row.id for row in rows[:4]]
    assert len(stay(apply(deduplicate, Rows("raw", rows), min_cosine=None, of="{{ last_turn }}"))) == 2


def long_text(word, sentences):
    return " ".join(f"The {word} {number} stands by the {word} gate." for number in range(sentences))


@pytest.mark.parametrize("separator", ["\n\n", " "])
def test_questions_about_one_passage_are_no_duplicates(separator):
    asked = ["Who built it?", "How old is it?", "Who built it ?!", "Where does it lead?"]
    rows = [
        chat(f"{word}{number}", f"{long_text(word, 9)}{separator}{question}", system=long_text("rule", 90))
        for word in ("mill", "dyke")
        for number, question in enumerate(asked)
    ]
    outcomes = apply(deduplicate, Rows("raw", rows), min_cosine=0.95, ctx=BagOfWords())
    assert stay(outcomes) == ["mill0", "mill1", "mill3", "dyke0", "dyke1", "dyke3"]
    assert [(each.reason, each.scores["group"]) for each in outcomes[5:7]] == [
        ("shared_text", "dyke1"),
        ("near_duplicate", "dyke0"),
    ]


TEMPLATE = "Work through the following exercise with care and state the result at the end."
ITEMS = [
    "A barge carries 14 crates of pears and unloads 5 of them at every lock. How many are left after two locks?",
    "Which river flows through both Basel and Cologne?",
    "What is 12 + 7 - 3?",
]


@pytest.mark.parametrize("wrap", ["{}", f"{TEMPLATE}\n{{}}", "{}\nA. one of these\nB. none of these at all"])
def test_items_are_found_inside_rows(wrap):
    items = [example(f"item{number}", wrap.format(text)) for number, text in enumerate(ITEMS)]
    items[1] = example("item1", ITEMS[1])
    rows = [
        example("template", f"### Instruction: {ITEMS[0].upper()} ### Response:"),
        chat("earlier", f"Quiz time! {ITEMS[1]}", "The Main.", "Think again."),
        example("answer", "Make up an exercise.", ITEMS[0]),
        example("same template", f"{TEMPLATE}\nWhat is 12 * 7 * 3?"),
        example("same start", "A barge carries 14 crates of pears and unloads them. Why do pears bruise?"),
    ]
    outcomes = apply(deduplicate, Rows("raw", rows), Rows("items", items), against="items", min_cosine=None)
    assert stay(outcomes) == ["same template", "same start"]
    assert [(each.scores["match"], each.scores["item"]) for each in outcomes[:3]] == [
        ("contained", name) for name in ("item0", "item1", "item0")
    ]


def test_a_system_turn_hides_no_item():
    rows = [chat("same", "Why?", system="Be kind."), chat("near", f"{ITEMS[0]} Go", system=long_text("rule", 9))]
    items = Rows("items", [chat("a", "Why?", system="Be curt."), example("b", ITEMS[0])])
    outcomes = apply(deduplicate, Rows("raw", rows), items, against="items", min_contained=None, ctx=BagOfWords())
    assert [each.scores["match"] for each in outcomes[:2]] == ["exact", "near"]
