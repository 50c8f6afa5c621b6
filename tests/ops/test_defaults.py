"""Steps with no more keys than they need."""

import json

import pytest

from refinery.errors import UserError
from refinery.models.encoder import DEFAULT, MULTILINGUAL
from refinery.ops import language_filter, rewrite
from refinery.spec import load_spec

ROWS = {
    "sums": lambda n: (f"How many pens are in {n} boxes of 6?", f"{n} * 6 = {n * 6}, so there are {n * 6} pens."),
    "labels": lambda n: (f"Sort ticket {n}: the door is stuck.", ("urgent", "later")[n % 2]),
    "prose": lambda n: (f"When is hall {n} open?", f"Hall {n} is open in the morning, and the caretaker has the key."),
    "german": lambda n: (
        f"Wann öffnet Saal {n}?",
        f"Saal {n} öffnet morgens, den Schlüssel verwahrt unser Hausmeister.",
    ),
}
SERVED = "models.self={backend: openai, model: writer, base_url: 'http://127.0.0.1:1/v1'}"
ENGLISH = "The museum opens at nine in the morning, and it stays closed on all public holidays."
GERMAN = "Das Museum öffnet morgens um neun Uhr und bleibt an allen gesetzlichen Feiertagen geschlossen."


@pytest.fixture
def resolve(tmp_path):
    def go(kind, step, *overrides, after="rewritten"):
        rows = (dict(zip(("question", "answer"), ROWS[kind](n), strict=True), key=str(n)) for n in range(2, 42))
        (tmp_path / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        graph = {"rewritten": {"op": "rewrite", "from": "source"}, "step": {"from": after, **step}}
        (tmp_path / "spec.yaml").write_text(json.dumps({"source": str(tmp_path / "rows.jsonl"), "graph": graph}))
        return load_spec(tmp_path / "spec.yaml", overrides).graph["step"].params

    return go


@pytest.mark.parametrize(
    ("kind", "step", "expected"),
    [
        ("sums", {"op": "check_answer"}, {"kind": "number"}),
        ("sums", {"op": "demonstrate"}, {"check": "number"}),
        ("sums", {"op": "fuse"}, {"check": "number"}),
        ("sums", {"op": "self_first"}, {"check": "number", "worked": True, "stages": ("self", "guided")}),
        ("sums", {"op": "self_first", "preset": "s3ft"}, {"check": "number", "worked": False, "trial": None}),
        ("sums", {"op": "faithfulness_filter"}, {"worked": "number", "cross_encoder": None, "keeps_layout": ()}),
        ("sums", {"op": "faithfulness_filter", "translation": True}, {"worked": None}),
        ("labels", {"op": "self_first"}, {"worked": False, "stages": ("self", "paraphrase")}),
        ("prose", {"op": "check_answer", "of": "{{ key }}"}, {"kind": "number"}),
        ("prose", {"op": "self_first", "judge": {"model": "self"}}, {"worked": False}),
        ("prose", {"op": "fuse"}, {"check": None, "judges": ("answer_agreement",)}),
        ("prose", {"op": "fuse", "preset": "raft"}, {"judges": ("answer_and_likelihood",)}),
        ("prose", {"op": "faithfulness_filter"}, {"worked": None, "keep": "closest", "judge_trial": False}),
        ("prose", {"op": "faithfulness_filter", "judge": "self"}, {"judge_trial": True}),
        ("prose", {"op": "faithfulness_filter", "instruction": "Be warm."}, {"keep": "all"}),
        ("prose", {"op": "semantic_filter"}, {"encoder": DEFAULT}),
        ("german", {"op": "semantic_filter"}, {"encoder": MULTILINGUAL}),
        ("german", {"op": "select"}, {"encoder": MULTILINGUAL}),
        ("german", {"op": "deduplicate", "min_cosine": 0.9}, {"encoder": MULTILINGUAL}),
        ("prose", {"op": "reword"}, {"guided": True}),
        ("prose", {"op": "reword", "prompt": "{{ question }}"}, {"guided": False}),
        ("german", {"op": "reword"}, {"guided": False, "variants": 0, "encoder": MULTILINGUAL}),
    ],
    ids=str,
)
def test_what_auto_becomes(resolve, kind, step, expected):
    params = resolve(kind, step)
    assert {key: getattr(params, key) for key in expected} == expected


@pytest.mark.parametrize("keys", [{}, {"preset": "raft"}, {"prompt": "{{ rewrite }}"}], ids=str)
def test_fuse_checks_facts_and_needs_no_likelihoods_from_a_server(resolve, keys):
    params = resolve("prose", {"op": "fuse", **keys}, SERVED)
    assert params.judges == ("answer_agreement",) and params.verify.cross_encoder


def test_fuse_checks_the_labs_rows_by_their_rule(resolve):
    params = resolve("prose", {"op": "fuse"}, "source={lab: clinic}")
    assert (params.check, params.verify) == ("last_word", None)


@pytest.mark.parametrize(
    ("step", "cure"),
    [
        ({"op": "check_answer"}, "faithfulness_filter"),
        ({"op": "self_first"}, "`judge`"),
        ({"op": "demonstrate"}, "`of`"),
        ({"op": "fuse", "verify": None}, "`verify`"),
        ({"op": "fuse", "rule": "pick", "by": "judge"}, "`judges`"),
    ],
    ids=str,
)
def test_no_rule_is_guessed_for_prose(resolve, step, cure):
    with pytest.raises(UserError, match=f"prose.*{cure}"):
        resolve("prose", step)


@pytest.mark.parametrize(
    ("keys", "after", "refusals", "mere_copies"),
    [
        ({}, "rewritten", True, True),
        ({"min_rouge_l": 0.95}, "rewritten", True, False),
        ({}, "source", True, False),
        ({"banned": ["lorem"]}, "source", False, False),
    ],
)
def test_lexical_filter_takes_no_raw_row_for_a_copy(resolve, keys, after, refusals, mere_copies):
    params = resolve("prose", {"op": "lexical_filter", **keys}, after=after)
    assert (params.refusals, params.mere_copies) == (refusals, mere_copies)


@pytest.mark.parametrize(
    ("answer", "text", "keys", "reason"),
    [
        (ENGLISH, "I'm sorry, but I can't help with that.", {}, "refusal"),
        ("I cannot help with that.", "I'm sorry, but I can't help with that.", {}, "ok"),
        (ENGLISH, GERMAN, {}, "wrong_language"),
        (GERMAN, ENGLISH, {"prompt": "Reword: {{ answer }}"}, "wrong_language"),
        (ENGLISH, GERMAN, {"prompt": "Say it in German: {{ answer }}"}, "ok"),
        (ENGLISH, GERMAN, {"keep_language": False}, "ok"),
        (ENGLISH, "Visitors may enter from 9 a.m., except that doors remain shut during bank holidays.", {}, "ok"),
        ("Run `ls -a` in that folder.", "In that folder, run `ls -l`.", {}, "changed_layout"),
        ("Run `ls -a` in that folder.", "In that folder, run `ls -a`.", {}, "ok"),
        ("<answer>Paris</answer>", "Paris.", {}, "not_prose"),
    ],
)
def test_what_a_plain_rewrite_refuses(fake, row, run, answer, text, keys, reason):
    outcome = run(rewrite, row(answer), fake(lambda *_: text), **keys)
    assert (outcome.reason, outcome.example.response) == (reason, text if reason == "ok" else answer)
    assert not outcome.failed


def test_english_is_told_from_german():
    assert language_filter.changes_language(GERMAN, ENGLISH)
    assert not language_filter.changes_language("You can come from 9 a.m., but not when there is a holiday.", ENGLISH)
