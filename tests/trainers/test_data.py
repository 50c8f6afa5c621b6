"""What is trained is the response and its end token, whatever the chat template writes around them."""

from collections import Counter
from typing import Any

import pytest
from transformers import AutoTokenizer

from refinery.data.turns import every_turn
from refinery.errors import UserError
from refinery.records import Example
from tests.tiny import TEMPLATE, tiny_model
from trainers.data import Chat, order, prepare, steps
from trainers.methods.raft import TEACHER_PROMPT


@pytest.fixture
def tokenizer() -> Any:
    return AutoTokenizer.from_pretrained(tiny_model())


def row(response: str, prompt: str = "which?", **more: Any) -> Example:
    return Example(response, [{"role": "user", "content": prompt}], "raw", response, **more)


NEWLINE = TEMPLATE.replace("<|end|>", "<|end|>\n")
LEAD = TEMPLATE.replace("<|assistant|>", "<|assistant|>\n").replace(
    "<|{{ message['role'] }}|>", "<|{{ message['role'] }}|>{{ '\n' if message['role'] == 'assistant' }}"
)
THINK = TEMPLATE.replace(
    "{{ message['content'] }}", "{{ 'hm ' if message.role == 'assistant' }}{{ message['content'] }}"
)


@pytest.mark.parametrize(("template", "lead"), [(TEMPLATE, ""), (NEWLINE, ""), (LEAD, ""), (THINK, "hm ")])
def test_trained_tokens_are_response_and_end(tokenizer: Any, template: str, lead: str) -> None:
    tokenizer.chat_template = template
    responses = ["the answer", " spaced ", "two\nlines\n", "unseen: æøå ⊕ 🙂"]
    made = prepare([row(r) for r in responses], tokenizer, max_length=200)
    for one, response in zip(made.rows, responses, strict=True):
        assert tokenizer.decode(one.answer) == f"{lead}{response}<|end|>"
        whole = tokenizer.decode(one.prompt + one.answer)
        assert whole == f"{tokenizer.decode(one.prompt)}{lead}{response}<|end|>"
    assert made.ending.token == "<|end|>" and made.ending.lead == lead


def test_prompt_is_what_a_model_is_asked_with(tokenizer: Any) -> None:
    messages = [{"role": "system", "content": "be brief"}, {"role": "user", "content": "which?"}]
    made = prepare([Example("a", messages, "raw", "this")], tokenizer, max_length=200)
    asked = tokenizer.apply_chat_template(messages, add_generation_prompt=True, return_dict=False)
    assert made.rows[0].prompt == asked
    assert made.prompts["first_prompt"] == tokenizer.decode(asked)


def test_rows_that_cannot_be_trained_are_counted(tokenizer: Any) -> None:
    rows = [row("fine"), row("long " * 100), row(""), row("an <|end|> within")]
    made = prepare(rows, tokenizer, max_length=60)
    assert [one.id for one in made.rows] == ["fine"]
    assert made.dropped == Counter(too_long=1, empty_response=1, special_token=1)


def test_a_response_that_nobody_learns_from_drops_no_row(tokenizer: Any) -> None:
    rows = [row("fine"), row("long " * 100), row(""), row("an <|end|> within"), row("x", prompt="long " * 100)]
    made = prepare(rows, tokenizer, max_length=60, answered=False)
    assert [one.id for one in made.rows] == [each.id for each in rows[:4]]
    assert not any(one.answer for one in made.rows) and made.dropped == Counter(too_long=1)


def test_max_length_counts_prompt_answer_and_end(tokenizer: Any) -> None:
    one = prepare([row("fine")], tokenizer, max_length=200).rows[0]
    length = len(one.prompt) + len(one.answer)
    assert prepare([row("fine")], tokenizer, max_length=length).rows
    with pytest.raises(UserError, match="no rows to train on: too_long 1"):
        prepare([row("fine")], tokenizer, max_length=length - 1)


def test_without_a_chat_template_an_answer_is_learnt_with_its_end(tokenizer: Any) -> None:
    """Told as the tokenizer itself begins texts: with the token that it puts there, or none."""
    from tokenizers.processors import TemplateProcessing

    talk = [{"role": "user", "content": "one?"}, {"role": "assistant", "content": "two"}]
    talk.append({"role": "user", "content": "which?"})
    for begin in ("", "<|pad|>"):
        tokenizer.chat_template = None
        if begin:
            tokenizer.bos_token = begin
            first = [(begin, tokenizer.bos_token_id)]
            tokenizer.backend_tokenizer.post_processor = TemplateProcessing(single=f"{begin} $A", special_tokens=first)
        (one,) = prepare([Example("a", talk, "raw", "this")], tokenizer, max_length=100).rows
        assert tokenizer.decode(one.prompt) == f"{begin}one?\ntwo<|end|>which?\n"
        assert tokenizer.decode(one.answer) == "this<|end|>" and one.answer[-1] == tokenizer.eos_token_id
    tokenizer.chat_template = tokenizer.eos_token = None
    with pytest.raises(UserError, match="neither a chat template nor an end token"):
        prepare([row("fine")], tokenizer, max_length=100)


def test_template_that_closes_with_a_plain_word(tokenizer: Any) -> None:
    tokenizer.chat_template = TEMPLATE.replace("<|end|>", " over")
    with pytest.raises(UserError, match="not an end token"):
        prepare([row("fine")], tokenizer, max_length=100)


def test_template_that_closes_with_nothing_ends_with_eos(tokenizer: Any) -> None:
    tokenizer.chat_template = TEMPLATE.replace("<|end|>", "")
    assert Chat(tokenizer).ending.token_id == tokenizer.eos_token_id


STRICT = (
    "{% for m in messages %}{% if (m.role == 'user') != (loop.index0 % 2 == 0) %}"
    "{{ raise_exception('turns must alternate') }}{% endif %}{% endfor %}" + TEMPLATE
)


def test_a_template_without_system_turns_gets_their_text_in_the_user_turn(tokenizer: Any) -> None:
    tokenizer.chat_template = STRICT
    told = [{"role": "system", "content": "be brief"}, {"role": "user", "content": "which?"}]
    made = prepare([Example("a", told, "raw", "this")], tokenizer, max_length=100)
    assert made.prompts["first_prompt"] == "<|user|>be brief\n\nwhich?<|end|><|assistant|>"
    assert tokenizer.decode(made.rows[0].answer) == "this<|end|>"
    with pytest.raises(UserError, match=r"refuses \['user', 'user'\]: turns must alternate"):
        prepare([Example("a", [*told[1:], *told[1:]], "raw", "this")], tokenizer, max_length=100)


# ---- templates of the kinds that models have

HEAD = "{% for m in messages %}<|{{ m.role }}|>"
SPLIT = "{% set parts = m.content.split('</think>') %}{% set said = parts[-1].lstrip('\n') %}"
TEMPLATES = {
    "trims": HEAD + "{{ m.content | trim }}<|end|>\n{% endfor %}{{ '<|assistant|>' if add_generation_prompt }}",
    "spaces": HEAD + "{{ ' ' + m.content + ' ' }}<|end|>{% endfor %}{{ '<|assistant|>' if add_generation_prompt }}",
    "ends twice": HEAD
    + "{{ m.content }}<|end|>\n{% endfor %}{{ '<|assistant|>' if add_generation_prompt else '<|pad|>' }}",
    "writes thoughts": HEAD + SPLIT + "{% if m.role == 'assistant' %}<think>\n"
    "{{ parts[0].split('<think>')[-1].strip('\n') if parts | length > 1 }}\n</think>\n\n{% endif %}"
    "{{ said }}<|end|>\n{% endfor %}{{ '<|assistant|>' if add_generation_prompt }}",
    "opens thoughts": HEAD
    + SPLIT
    + "{{ said }}<|end|>{% endfor %}{{ '<|assistant|><think>\n' if add_generation_prompt }}",
    "closes thoughts": HEAD + "{{ m.content }}<|end|>{% endfor %}"
    "{{ '<|assistant|><think>\n\n</think>\n\n' if add_generation_prompt }}",
}
THOUGHT = "<think>\nhalf of 12\n</think>\n\n6"


@pytest.mark.parametrize(
    ("kind", "response", "prompt", "answer"),
    [
        ("trims", " a fox\n", "", "a fox"),
        ("spaces", "a fox", "", " a fox "),
        ("ends twice", "a fox", "", "a fox"),
        ("ends twice", THOUGHT, "", THOUGHT),
        ("writes thoughts", "a fox", "<think>\n\n</think>\n\n", "a fox"),
        ("writes thoughts", THOUGHT, "", THOUGHT),
        ("opens thoughts", "a fox", "<think>\n\n</think>\n\n", "a fox"),
        ("opens thoughts", THOUGHT, "<think>\n", "half of 12\n</think>\n\n6"),
        ("opens thoughts", "half of 12\n</think>\n\n6", "<think>\n", "half of 12\n</think>\n\n6"),
        ("closes thoughts", THOUGHT, "", THOUGHT),
    ],
)
def test_what_is_trained_is_what_the_template_writes(
    tokenizer: Any, kind: str, response: str, prompt: str, answer: str
) -> None:
    tokenizer.chat_template = TEMPLATES[kind]
    asked = [{"role": "user", "content": "which?"}]
    made_all = prepare([Example("a", asked, "raw", response)], tokenizer, max_length=200)
    (made,) = made_all.rows
    assert tokenizer.decode(made.prompt).endswith(f"<|assistant|>{prompt}")
    assert tokenizer.decode(made.answer) == f"{answer}<|end|>"
    whole = tokenizer.decode(made.prompt + made.answer)
    assert whole.count("<think>") == whole.count("</think>") == int("think" in prompt + answer)
    assert whole.count("<|end|>") == 2
    assert made_all.ending.thinks_first == (kind == "opens thoughts")
    assert made_all.thinking == int(kind == "closes thoughts")


def test_every_turn_is_a_row_with_what_was_said_before(tokenizer: Any) -> None:
    roles = ["system", "user", "assistant", "user", "assistant", "user"]
    talk = [{"role": role, "content": f"{role} {place}"} for place, role in enumerate(roles)]
    rows = every_turn([Example("a", talk, "last", "last"), Example("b", talk[:2], "one", "one")])
    assert [(row.id, len(row.prompt), row.response) for row in rows] == [
        ("a/2", 2, "assistant 2"),
        ("a/4", 4, "assistant 4"),
        ("a", 6, "last"),
        ("b", 2, "one"),
    ]
    made = prepare(rows, tokenizer, max_length=200)
    assert (
        tokenizer.decode(made.rows[1].prompt + made.rows[1].answer)
        == tokenizer.decode(made.rows[2].prompt).partition("<|user|>user 5")[0]
    )


def test_tokenizer_that_loses_text_is_refused(tokenizer: Any) -> None:
    from tokenizers import normalizers

    tokenizer.backend_tokenizer.normalizer = normalizers.Lowercase()
    with pytest.raises(UserError, match=r"trained tokens decode to 'shout<\|end\|>', not to 'SHOUT<\|end\|>'"):
        prepare([row("SHOUT")], tokenizer, max_length=100)


def test_teacher_sees_the_response_in_its_user_turn(tokenizer: Any) -> None:
    messages = [{"role": "system", "content": "be brief"}, {"role": "user", "content": "which?"}]
    made = prepare([Example("a", messages, "raw", "fused")], tokenizer, max_length=200, teacher_prompt=TEACHER_PROMPT)
    expected = (
        "<|system|>be brief<|end|><|user|>Here is reference knowledge for the question below: fused\n"
        "Answer the question on the basis of that knowledge: which?<|end|><|assistant|>"
    )
    assert tokenizer.decode(made.rows[0].teacher_prompt) == made.prompts["first_teacher_prompt"] == expected
    assert made.prompts["teacher_prompt"] == TEACHER_PROMPT


def test_teacher_prompt_that_fails_on_a_row_drops_it(tokenizer: Any) -> None:
    rows = [row("a", meta={"hint": "h"}), row("b")]
    made = prepare(rows, tokenizer, max_length=100, teacher_prompt="{{ hint }} {{ question }}")
    assert [one.id for one in made.rows] == ["a"] and made.dropped == Counter(template_error=1)


def test_order_gives_every_row_its_turn() -> None:
    places = order(10, 35, seed=3)
    assert all(sorted(places[i : i + 10]) == list(range(10)) for i in (0, 10, 20))
    assert len(set(places[30:])) == 5
    assert places[:10] != places[10:20]
    assert order(10, 12, seed=3) == places[:12]
    assert order(10, 35, seed=4) != places


def test_steps() -> None:
    assert steps(100, 3, 16, None) == 19
    assert steps(96, 3, 16, None) == 18
    assert steps(100, 0.5, 16, None) == 4
    assert steps(100, 3, 16, 5) == 5
    assert steps(3, 1, 16, None) == 1
