"""A spec with the fewest keys is as safe as a written one."""

from pathlib import Path

import pytest

import refinery
from refinery.errors import UserError
from refinery.graph.row_totals import fates
from refinery.store import history
from tests.cli_tools import call
from tests.recipe.test_aims import FAQ
from tests.spec.test_auto import PROSE, REAL, RECIPE, SFT, SUMS, in_an_empty_folder, load, write_rows  # noqa: F401

DRAFTS = "graph:\n  drafts: {op: rewrite, from: source}\n"
CHECKED = f"{DRAFTS}  right: {{op: check_answer, from: drafts, kind: contains}}\n"
GERMAN = [
    {"question": f"Wann fährt Fähre {n} ab?", "answer": f"Fähre {n} fährt täglich gegen {n} Uhr vom alten Hafen ab."}
    for n in range(40)
]


@pytest.mark.parametrize(
    ("text", "count", "is_tried"),
    [(CHECKED, 100, False), (CHECKED, 101, True), (CHECKED + SFT, 40, True), (DRAFTS, 101, False)],
)
def test_a_trial_is_made_for_many_rows_or_before_training(text, count, is_tried):
    spec = load(REAL + text, [{"question": f"Twice {n}?", "answer": f"It is {2 * n}."} for n in range(count)])
    assert (spec.graph["drafts"].params.trial is not None) == is_tried
    assert spec.auto_values["graph.drafts"]["trial"] == ({} if is_tried else None)


def test_a_step_without_a_trial_is_exported_after_its_rows_are_gone():
    refinery.run(load(CHECKED.replace("source}", "source, max_tokens: 24}") + "limits: {failed: 1}", SUMS[:3]))
    Path("rows.jsonl").unlink()
    assert call("export", "spec.yaml", "right", "--to", "out.jsonl").code == 0


@pytest.mark.slow
def test_the_labs_model_can_do_a_bare_rewrite():
    Path("spec.yaml").write_text(f"source: {{lab: clinic, limit: 8}}\n{CHECKED.replace(', kind: contains', '')}")
    spec = refinery.load_spec("spec.yaml")
    store = refinery.run(spec)
    (counts,) = fates(store, spec, history.latest(store))
    assert counts.refined >= 6


@pytest.mark.parametrize(
    "step",
    [
        "{op: off_topic, from: [general, source], replies: [Nein.]}",
        "{op: imitate, from: general, examples: [[Wann, Bald]]}",
    ],
)
@pytest.mark.parametrize("rows", [GERMAN, PROSE])
def test_the_encoder_of_a_step_on_general_prompts_reads_the_users_language(step, rows):
    spec = load(f"{REAL}sources: {{general: {{shipped: general_prompts}}}}\ngraph: {{made: {step}}}", rows)
    assert ("multilingual" in spec.graph["made"].params.encoder) == (rows is GERMAN)


@pytest.mark.parametrize(("domain", "is_held_out"), [("auto", True), ("[mine]", False), ("[mine, reworded]", True)])
def test_no_wording_is_held_out_beside_a_test_file(domain, is_held_out):
    write_rows(FAQ[:5], "test.jsonl")
    evaluate = f"evaluate: {{domain: {domain}, own: {{mine: {{path: test.jsonl}}}}}}"
    spec = load(f"{REAL}graph: {{worded: {{op: reword, from: source}}}}\n{RECIPE}{evaluate}", FAQ, "aim: knowledge")
    assert spec.graph["worded"].params.hold_out == is_held_out


@pytest.mark.parametrize(
    ("keys", "rows", "judge"),
    [("", SUMS, "if_large"), (", check: contains", PROSE, False), (", preset: paper", SUMS, True)],
)
def test_the_agent_judges_only_where_there_is_reasoning(keys, rows, judge):
    spec = load(f"{REAL}rewriters: {{agent: {{method: rewriting_agent{keys}}}}}", rows)
    assert spec.rewriters["agent"].params.judge == judge


@pytest.mark.parametrize(
    "text",
    [
        DRAFTS + SFT,
        DRAFTS + "  near: {op: length_filter, from: drafts, max_ratio: 2}\noutput: out\n",
        CHECKED + "train: {methods: {sft: {method: sft, data: drafts}}}\n",
        CHECKED + "  both: {op: mix, from: [right, drafts]}\n" + SFT,
    ],
)
def test_unchecked_rewrites_are_refused_before_any_request(text):
    with pytest.raises(UserError, match=r"rewrites of drafts .* unchecked.*faithfulness_filter.*allow_unchecked"):
        refinery.run(load(text))
    assert not list(Path().rglob("*.parquet"))
    assert call("validate", "spec.yaml").code == 2
    for choice in ("allow_unchecked=true", "graph.drafts.preset=raft"):
        assert call("validate", "spec.yaml", "--set", choice).code == 0


@pytest.mark.parametrize(
    ("keys", "reader", "samples"),
    [
        ("", "op: faithfulness_filter", 2),
        ("temperature: 0", "op: faithfulness_filter", 1),
        ("preset: raft", "op: faithfulness_filter", 1),
        ("", "op: export, to: out.jsonl", 1),
        ("samples: 3", "op: export, to: out.jsonl", 3),
    ],
)
def test_a_second_sample_is_paid_for_only_if_it_can_be_used(keys, reader, samples):
    spec = load(f"{REAL}graph: {{new: {{op: rewrite, from: source, {keys}}}, last: {{{reader}, from: new}}}}")
    assert spec.graph["new"].params.samples == samples
