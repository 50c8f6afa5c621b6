"""A reasoning model's thinking never becomes supervision unless a spec asks for it."""

import asyncio

import pytest

from refinery.checks.grades import parse_verdict
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.models.replies import said, without_thinking
from refinery.ops import check_answer, demonstrate, fuse, generate, questions, rewrite, self_first
from tests.ops.tables import Rows

THOUGHT = "<think>\nThey want the capital; the known answer has it.\n</think>\n\n"


@pytest.mark.parametrize(
    ("text", "rest"),
    [
        (f"{THOUGHT}Paris.", "\n\nParis."),
        ("They want the capital.\n</think>\nParis.", "\nParis."),  # the prompt had the opening tag
        ("<think>They want", ""),
        ("<think></think>", ""),
        ("Paris.", "Paris."),
        ("Write <think> and </think> around it.", "Write <think> and </think> around it."),
    ],
)
def test_what_stands_behind_the_thinking(text, rest):
    assert without_thinking(text) == rest


def test_what_was_cut_off_while_it_thought_says_nothing():
    """The prompt had the opening tag: a text without the closing one is all thought."""
    assert without_thinking("They want Paris", opened=True) == ""
    assert without_thinking("They want it.</think>Paris", opened=True) == "Paris"


@pytest.mark.parametrize(
    ("reply", "error"),
    [
        (Reply(THOUGHT, "stop", 5, 5), "empty_response: nothing but thinking"),
        (Reply("<think>They want", "stop", 5, 5), "empty_response: nothing but thinking"),
        (Reply("<think>They want", "length", 5, 5), "cut_off: after 5 tokens, all of them reasoning"),
        (Reply(" ", "stop", 5, 5), "empty_response"),
    ],
)
def test_thinking_alone_is_refused(reply, error):
    with pytest.raises(RowError) as raised:
        said(reply)
    assert str(raised.value) == error


@pytest.mark.parametrize(
    ("op", "params"),
    [
        (rewrite, {}),
        (generate, {}),
        (self_first, {"check": "last_word"}),
        (demonstrate, {"check": "last_word"}),
        (fuse, {"verify": None}),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_every_writer_leaves_it_out_or_keeps_it(fake, row, run, op, params):
    ctx = fake(lambda *_: f"{THOUGHT}Oh, it is Paris.")
    assert run(op, row(), ctx, **params).example.response == "Oh, it is Paris."
    kept = run(op, row(), ctx, **params, thinking="keep", **({"banned": []} if op in (rewrite, fuse) else {}))
    assert kept.example.response == f"{THOUGHT}Oh, it is Paris."


def test_first_words_may_open_the_thinking_or_close_it(fake, row, run):
    for start, reply in (("<think>\n", "Hm.</think>\nParis."), ("<think></think>\n", "Paris."), ("Par", "is.")):
        assert run(generate, row(), fake(lambda *_: reply), prefill=start).example.response == "Paris."  # noqa: B023


def test_an_answer_in_json_may_be_thought_about(fake, row, run):
    ctx = fake(lambda *_: f'{THOUGHT}{{"city": "Paris"}}')
    outcome = run(generate, row(), ctx, json_schema={"type": "object", "required": ["city"]}, into="meta.found")
    assert outcome.example.meta["found"] == {"city": "Paris"}


@pytest.mark.parametrize("form", ["json", "lines"])
def test_questions_are_read_behind_it(fake, row, form):
    text = {"json": '{"pairs": [{"question": "Which?", "answer": "Paris"}]}', "lines": "Q: Which?\nA: Paris"}[form]
    ctx = fake(lambda *_: f"<think>\nQ: Something?\nA: A draft\n</think>\n{text}")
    params = questions.Params(kinds=["direct"], form=form)
    outcomes = list(asyncio.run(questions.apply_all([Rows("articles", [row()])], params, ctx)))
    assert [each.example.response for each in outcomes if each.action == "created"] == ["Paris"]


def test_a_judges_prompt_may_have_opened_it():
    assert parse_verdict("They agree.</think>\nYES") is True


@pytest.mark.parametrize(
    "answer",
    [
        "Strip `</think>` first.",
        'It prints "</thinking>" twice.',
        "The block ends at </think> and the answer follows.",
        "Such models close with </think>.",
        "```html\n</reasoning>\n```\nThat is the tag.",
    ],
)
def test_a_mentioned_tag_closes_nothing(answer):
    assert without_thinking(answer) == answer
    assert without_thinking(f"<think>They ask about `</think>` here.</think>{answer}") == answer


def test_checks_read_the_answer_and_not_its_reasoning(fake, row, run):
    example = row("Paris", "<think>Paris, or Lyon?</think>Lyon.")
    assert run(check_answer, example, fake(), kind="contains").reason == "disagrees"


def test_only_keep_requests_the_servers_reasoning(fake, row, run):
    ctx = fake(lambda *_: "Paris.")
    run(generate, row(), ctx), run(generate, row(), ctx, thinking="keep")
    assert [request.get("reasoning", False) for request in ctx.requests] == [False, True]
