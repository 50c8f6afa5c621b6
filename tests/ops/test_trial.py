"""`rewrite` with a trial on a few rows, and with rows whose wording must stay."""

import asyncio
from dataclasses import replace

import pytest

from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.ops import faithfulness_filter, lexical_filter, rewrite

TRIAL = {"trial": {"check_answer": {"kind": "contains"}, "grounding_filter": {}}}


@pytest.mark.parametrize(
    ("reply", "fault"),
    [
        ("The capital is Paris.", None),
        ("I like trains.", "disagrees 16"),
        ("It is Paris, since 1793.", "new_number 16"),
        (Reply("It is", "length", 5, 5), "cut_off 16"),
        (RowError("server_error", transient=True), None),
    ],
)
def test_rewriting_goes_on_only_after_a_usable_trial(fake, row, run, reply, fault):
    ctx, params = fake(lambda *_: reply), rewrite.Params(**TRIAL)
    rows = [replace(row("Paris"), id=f"r{n}") for n in range(40)]
    ctx.prepared = asyncio.run(rewrite.prepare([rows], params, ctx))
    assert len(ctx.requests) == 16 and (ctx.prepared is None) == (fault is None)
    if fault:
        outcome = run(rewrite, rows[0], ctx, **TRIAL)
        assert (outcome.reason, outcome.example.response, len(ctx.requests)) == ("trial_failed", "Paris", 16)
        assert fault in rewrite.advice(params, [outcome]) and not outcome.failed


@pytest.mark.parametrize(
    ("question", "answer", "reason"),
    [
        ("How?", "Turn it off and on.", "ok"),
        ("How?", "Run `ls -a` in that folder.", "not_prose"),
        ("How?", "Like this:\nSELECT a FROM t", "not_prose"),
        ("How?", "reset(device=3)", "not_prose"),
        ("Translate into German: Good night.", "Gute Nacht.", "not_prose"),
        ("Give a German translation of: Good night.", "Gute Nacht.", "not_prose"),
        ("Where is Lost in Translation set?", "It is set in Tokyo.", "ok"),
        ("What does a ribosome do during translation?", "It joins amino acids.", "ok"),
        ("What is translational motion?", "It is motion without turning.", "ok"),
    ],
)
def test_only_prose_leaves_code_calls_and_translations(fake, row, run, question, answer, reason):
    outcome = run(rewrite, row(answer, question=question), fake(lambda *_: "Other words."), only_prose=True)
    assert outcome.reason == reason and (outcome.example.response == answer) == (reason != "ok")


@pytest.mark.parametrize(
    ("module", "keys", "change"),
    [
        (faithfulness_filter, {}, 0),
        (faithfulness_filter, TRIAL, 0),
        (faithfulness_filter, {"trial": {"faithfulness_filter": {}}}, 1),
        (lexical_filter, TRIAL, 0),
        (lexical_filter, {"trial": {"lexical_filter": {"mere_copies": True}}}, 1),
    ],
)
def test_new_rules_of_the_check_outdate_only_a_trial_that_runs_it(monkeypatch, module, keys, change):
    before = rewrite.version(rewrite.Params(**keys))
    monkeypatch.setattr(module, "VERSION", module.VERSION + 1)
    assert rewrite.version(rewrite.Params(**keys)) == before + change


def test_a_trial_is_stored_without_the_later_filters_that_it_does_not_use():
    released = {"rows", "min_usable", "check_answer", "semantic_filter", "grounding_filter"}
    assert set(rewrite.Params(**TRIAL).model_dump()["trial"]) == released
    assert "faithfulness_filter" in rewrite.Params(trial={"faithfulness_filter": {}}).model_dump()["trial"]


@pytest.mark.parametrize(
    "reasoning",
    [
        "<think>\nIt is dark.\n</think>",
        "It is dark.\n</think>",
        "<|begin_of_thought|>It is dark.<|end_of_thought|>",
        "<scratchpad>It is dark.</scratchpad>",
        "◁think▷It is dark.◁/think▷",
    ],
)
def test_only_prose_leaves_a_row_with_reasoning(fake, row, run, reasoning):
    answer = f"{reasoning}\n\nOwls hunt at night, when mice are out."
    outcome = run(rewrite, row(answer), fake(lambda *_: "Other words."), only_prose=True)
    assert (outcome.reason, outcome.example.response) == ("not_prose", answer)
