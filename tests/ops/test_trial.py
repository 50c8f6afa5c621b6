"""`rewrite` with a trial on a few rows, and with rows whose wording must stay."""

import asyncio
from dataclasses import replace

import pytest

from refinery.errors import RowError, UserError
from refinery.models.interface import Reply
from refinery.ops import grounding_filter, rewrite
from refinery.spec import load_spec
from refinery.spec.spec import fingerprints

SPEC = """
source: {{path: {rows}, split: {{train: 1.0}}}}
graph:
  rewritten: {{op: rewrite, from: source, samples: 1}}
  right: {{op: check_answer, from: rewritten, kind: contains}}
  grounded: {{op: grounding_filter, from: right}}
  fused: {{op: fuse, from: grounded, rule: pick}}
"""


@pytest.fixture
def load(tmp_path):
    def go(*overrides, rows=101):
        (tmp_path / "rows.csv").write_text("question,answer\n" + "".join(f"Town {n}?,Paris\n" for n in range(rows)))
        (tmp_path / "spec.yaml").write_text(SPEC.format(rows=tmp_path / "rows.csv"))
        return load_spec(tmp_path / "spec.yaml", overrides)

    return go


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
def test_rewriting_goes_on_only_after_a_usable_trial(fake, row, load, reply, fault):
    ctx, params = fake(lambda *_: reply), load().graph["rewritten"].params
    rows = [replace(row("Paris"), id=f"r{n}") for n in range(40)]
    ctx.prepared = asyncio.run(rewrite.prepare([rows], params, ctx))
    assert len(ctx.requests) == 16 and (ctx.prepared is None) == (fault is None)
    if fault:
        outcome = asyncio.run(rewrite.apply(rows[0], params, ctx))
        assert (outcome.reason, outcome.example.response, len(ctx.requests)) == ("trial_failed", "Paris", 16)
        assert fault in rewrite.advice(params, [outcome]) and not outcome.failed


@pytest.mark.parametrize(
    ("question", "answer", "reason"),
    [
        ("How?", "Turn it off and on.", "ok"),
        ("How?", "Run `ls -a` in that folder.", "changed_layout"),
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
    outcome = run(rewrite, row(answer, question=question), fake(lambda *_: "Other words."))
    assert outcome.reason == reason and (outcome.example.response == answer) == (reason != "ok")


@pytest.mark.parametrize(
    ("overrides", "rows", "ops"),
    [
        ([], 101, ["check_answer", "grounding_filter"]),
        ([], 100, None),
        (["graph.rewritten.trial={}"], 100, ["check_answer", "grounding_filter"]),
        (["graph.rewritten.trial=null"], 101, None),
        (["graph.rewritten.preset=raft"], 101, None),
        (["graph.rewritten.trial.steps=[grounded]"], 101, ["grounding_filter"]),
        (["graph.fused.from=right"], 101, ["check_answer"]),
        (["graph.fused.from=rewritten"], 101, None),
    ],
)
def test_which_steps_a_trial_runs(load, overrides, rows, ops):
    trial = load(*overrides, rows=rows).graph["rewritten"].params.trial
    assert (trial and [each.op for each in trial.filters]) == ops


@pytest.mark.parametrize(("name", "message"), [("rigth", 'did you mean "right"'), ("rewritten", "no filter")])
def test_a_trial_names_only_filters(load, name, message):
    with pytest.raises(UserError, match=message):
        load(f"graph.rewritten.trial.steps=[{name}]")


def test_a_trial_is_outdated_by_its_own_steps_alone(load, monkeypatch):
    def fingerprint(*overrides):
        return fingerprints(load(*overrides), lambda model: model.model, "rows")["rewritten"]

    before = fingerprint()
    assert fingerprint("graph.fused.most=2") == before != fingerprint("graph.grounded.max_new_words=1")
    monkeypatch.setattr(grounding_filter, "VERSION", grounding_filter.VERSION + 1)
    assert fingerprint() != before


def test_no_trial_stops_rows_that_it_has_all_paid_for(fake, row, load):
    rows = [replace(row("Paris"), id=f"r{n}") for n in range(16)]
    assert asyncio.run(rewrite.prepare([rows], load().graph["rewritten"].params, fake(lambda *_: "No."))) is None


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
    outcome = run(rewrite, row(answer), fake(lambda *_: "Other words."))
    assert (outcome.reason, outcome.example.response) == ("not_prose", answer)
