"""What `auto` becomes in a spec by hand. tests/recipe/test_by_hand.py compares that with the written specs."""

import json
from pathlib import Path

import pytest

from refinery import load_spec
from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.spec.load import checked, resolve_rest
from refinery.spec.notes import spec_notes
from refinery.spec.yaml import parse
from tests.own_rows import ADVICE, GOODS, OWN_ROWS

LABELS, PROSE = OWN_ROWS["labels/train.jsonl"], OWN_ROWS["prose.jsonl"]
SUMS = [{"question": f"Twice {n}?", "answer": f"We add {n} to {n} and get\n#### {2 * n}"} for n in range(60)]
SFT, RECIPE = "train: {methods: {sft: {method: sft}}}\n", "train: {methods: {recipe: {method: anchored}}}\n"
REAL = "model: some/model\n"


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_rows(rows, name="rows.jsonl"):
    Path(name).write_text("".join(json.dumps(row) + "\n" for row in rows))


def load(text, rows=LABELS, source="", overrides=()):
    write_rows(rows)
    Path("spec.yaml").write_text(f"source: {{path: rows.jsonl, {source}}}\n{text}")
    return load_spec("spec.yaml", overrides)


def list_shares(spec):
    return spec.source.split.train, spec.source.split.validation, spec.source.split.test


def get_params(spec):
    return next(iter(spec.train.methods.values())).params


# ---- the split


@pytest.mark.parametrize(
    ("text", "rows", "source", "shares"),
    [
        ("graph: {few: {op: sample, from: source, n: 5}}", LABELS, "", (1, 0, 0)),
        ("graph: {few: {op: sample, from: source, n: 5}}", LABELS, "split: {by: answer}", (0.75, 0.1, 0.15)),
        (SFT, LABELS, "", (0.75, 0.1, 0.15)),
        (SFT, LABELS, "split: auto", (0.75, 0.1, 0.15)),
        (SFT, LABELS, "split: {test: 0.5}", (0.5, 0, 0.5)),
        (SFT + "evaluate: {domain: [lab_clinic]}", LABELS, "", (0.9, 0.1, 0)),
        (SFT, LABELS[:20], "", (1, 0, 0)),
        (SFT + "evaluate: {domain: [heldout]}", LABELS[:20], "", (0.75, 0.1, 0.15)),
        (SFT, PROSE, "aim: knowledge", (1, 0, 0)),
        (SFT, PROSE, "aim: task", (0.75, 0.1, 0.15)),
        ("train: {tune: {epochs: [1, 2]}, methods: {a: {method: sft}}}", PROSE, "aim: knowledge", (0.75, 0.1, 0.15)),
    ],
)
def test_rows_are_held_out_only_for_a_use(text, rows, source, shares):
    assert list_shares(load(text, rows, source)) == shares


def test_a_large_file_holds_out_no_more_than_is_needed():
    rows = [{"question": f"Twice {n}?", "answer": str(2 * n)} for n in range(5000)]
    spec = load(SFT, rows)
    assert list_shares(spec) == (0.86, 0.04, 0.1) and get_params(spec).batch_size == 16


@pytest.mark.parametrize("source", ["aim: task", "split: {test: 0.3}"])
def test_no_test_prompt_is_trained_on(source):
    rows = [{"question": f"Name a use of a {item}.", "answer": f"Use {n} of it."} for item in GOODS for n in range(4)]
    examples = [each.example for each in read_source(load(SFT, rows, source).source)]
    trained, tested = ({row.question for row in examples if row.split == split} for split in ("train", "test"))
    assert tested and tested.isdisjoint(trained)


def test_one_prompt_with_many_answers_is_split_by_row():
    rows = [{"question": "Write an advert.", "answer": f"For sale: {n} of {item}."} for item in GOODS for n in (1, 2)]
    spec = load(SFT, rows, "aim: task")
    assert {each.example.split for each in read_source(spec.source)} == {"train", "validation", "test"}


def test_a_test_that_nothing_asks_is_named():
    assert any("15% of the rows are held out" in note for note in spec_notes(load(SFT)))
    assert not any("held out" in note for note in spec_notes(load(SFT + "evaluate: {}")))


# ---- training


@pytest.mark.parametrize(
    ("keys", "schedule"),
    [
        ("", "until_learnt"),
        ("epochs: 2", "until_learnt"),
        ("learning_rate: 1e-4", "until_learnt"),
        ("learning_rate: 1e-4, epochs: 2", "cosine"),
        ("learning_rate: 1e-4, max_steps: 2", "cosine"),
        ("learning_rate: 1e-4, epochs: auto", "until_learnt"),
        ("schedule: linear", "linear"),
    ],
)
def test_a_run_ends_by_itself_unless_rate_and_length_are_fixed(keys, schedule):
    assert get_params(load(f"train: {{methods: {{a: {{method: sft, {keys}}}}}}}")).schedule == schedule


@pytest.mark.parametrize("method", ["sft", "dft", "gkd", "opd", "opsd", "sdft", "raft", "dpo", "cpt", "osf"])
def test_every_method_measures_its_rate_and_is_watched(method):
    params = get_params(load(f"train: {{methods: {{a: {{method: {method}}}}}}}"))
    assert (params.learning_rate, params.batch_size, params.drift_prompts) == ("auto", 8, "lab_prompts")


def test_a_papers_preset_keeps_its_own_settings():
    params = get_params(load("train: {methods: {a: {method: sdft, preset: released}}}"))
    assert (params.learning_rate, params.epochs, params.batch_size, params.schedule) == (2e-5, 1, 32, "cosine")
    assert params.skip_tokens == 3 and "reasoning" in params.teacher_prompt


@pytest.mark.parametrize(("rows", "skipped", "asks"), [(LABELS, 0, "exactly that form"), (SUMS, 3, "reasoning")])
def test_sdfts_teacher_suits_the_answers(rows, skipped, asks):
    params = get_params(load(REAL + "train: {methods: {a: {method: sdft}}}", rows))
    assert params.skip_tokens == skipped and asks in params.teacher_prompt and params.end_by != "loss"


def test_a_long_row_is_not_left_out():
    rows = [*PROSE, {"question": "Count.", "answer": " ".join(map(str, range(400)))}]
    assert get_params(load(SFT, rows)).max_length > len(rows[-1]["answer"])  # a token for each digit and space


def test_a_step_that_a_method_does_not_read_changes_none_of_its_keys():
    train = "train: {data: source, methods: {sft: {method: sft}}}\n"
    with_step = load(train + "graph: {long: {op: generate, from: source, max_tokens: 4000}}")
    assert get_params(with_step) == get_params(load(train))


def test_every_answer_of_a_dialogue_is_learnt_and_tested():
    rows = [{"messages": [[ask.format(item), say.format(item)] for ask, say in ADVICE.items()]} for item in GOODS]
    spec = load(SFT + "evaluate: {}", rows, "aim: task")
    assert get_params(spec).turns == spec.evaluate.turns == "all"


def test_the_batch_holds_whole_micro_batches():
    assert get_params(load("train: {methods: {a: {method: sft, micro_batch_size: 16}}}")).batch_size == 16


# ---- the recipe


def test_the_recipe_makes_its_anchors_and_is_delivered():
    spec = load(REAL + RECIPE)
    params, mixed = get_params(spec), spec.graph["anchors"]
    assert (params.prompts, params.answers, params.mu, params.protected_rank) == ("anchors", "stored", 3, 128)
    assert [spec.graph[name].op for name in mixed.upstream] == ["generate"] * 5
    assert spec.train.methods["recipe"].data == "source" and spec.train.select.among == ["recipe"]


def test_given_anchors_are_taken_as_they_are():
    text = "sources: {mine: {shipped: test_prompts}}\ntrain: {methods: {a: {method: anchored, prompts: mine}}}"
    spec = load(text)
    assert not spec.graph and list(spec.sources) == ["mine"] and get_params(spec).answers == "sampled"


def test_an_entry_of_the_anchors_is_changed_by_naming_its_keys():
    spec = load(RECIPE, overrides=["sources.general.limit=5", "graph.own_answers.max_tokens=7"])
    assert (spec.sources["general"].limit, spec.sources["general"].shipped) == (5, "lab_prompts")
    assert spec.graph["own_answers"].params.max_tokens == 7


@pytest.mark.parametrize(
    ("override", "message"), [("sources.general.limit=0", "greater than 0"), ("sources.sums.limit=5", 'no "sums"')]
)
def test_a_wrong_change_of_the_anchors_is_refused(override, message):
    with pytest.raises(UserError, match=message):
        load(RECIPE, overrides=[override])


def test_the_anchors_give_way_to_a_source_of_their_name():
    spec = load("sources: {general: {shipped: test_prompts}}\n" + RECIPE)
    assert spec.sources["general"].shipped == "test_prompts"
    assert spec.sources[spec.graph["own_answers"].upstream[0]].shipped == "lab_prompts"


def test_a_served_writer_is_not_paid_for_anchors():
    spec = load("models: {self: {backend: openai, model: writer, base_url: 'http://127.0.0.1:1/v1'}}\n" + RECIPE)
    answering = spec.models[spec.graph["own_answers"].params.model]
    assert (answering.backend, answering.model) == ("transformers", "lab")


@pytest.mark.parametrize(("words", "kl_rows"), [(1, 2), (20, 3), (60, 4)])
def test_short_rows_get_fewer_anchors(words, kl_rows):
    rows = [{"question": f"{n} " + "word " * words, "answer": "ab"[n % 2]} for n in range(60)]
    assert get_params(load(REAL + RECIPE, rows)).kl_rows == kl_rows


def test_the_recipe_is_weighed_against_the_others_unless_they_are_compared():
    text = "train: {methods: {sft: {method: sft}, recipe: {method: anchored}}}\nevaluate: {}\n"
    select = load(text).train.select
    assert (select.among, select.weigh, select.max_drift, select.tie_rows) == (["recipe", "sft"], 0.5, 0.15, 1)
    assert select.against_base and not load(text + "report: {comparisons: [[recipe, sft]]}").train.select.among


# ---- tests


@pytest.mark.parametrize(
    ("rows", "domain", "check", "by"),
    [
        (LABELS, ["heldout"], "exact", "check"),
        (SUMS, ["heldout"], "number", "check"),
        (PROSE, ["heldout_similarity", "heldout_loss"], None, "loss"),
    ],
)
@pytest.mark.parametrize("evaluate", ["{domain: [heldout]}", "{general: [lab_sums]}"])
def test_the_rule_suits_the_answers(rows, domain, check, by, evaluate):
    spec = load(f"{SFT}evaluate: {evaluate}", rows, "aim: task")
    assert (spec.evaluate.domain, spec.evaluate.check, spec.train.select.by) == (domain, check, by)


def test_a_named_rule_holds_for_prose_too():
    spec = load(SFT + "evaluate: {domain: [heldout], check: contains}", PROSE)
    assert spec.evaluate.domain == ["heldout"] and spec.train.select.check == "contains"


def test_rows_that_are_all_learnt_are_asked_again():
    evaluate = load(SFT + "evaluate: {}", PROSE, "aim: knowledge").evaluate
    assert {name: evaluate.own[name].check for name in evaluate.domain} == {
        "recall": "key_facts",
        "recall_loss": "loss",
    }


@pytest.mark.parametrize(
    ("method", "source", "evaluate", "is_asked_again"),
    [
        ("sft", "split: {train: 1}", "{general: [skills]}", False),
        ("sft", "split: {train: 1}", "{}", True),
        ("sft", "aim: knowledge", "{general: [skills]}", True),
        ("anchored", "split: {train: 1}", "{general: [skills]}", True),
    ],
)
def test_a_spec_may_test_general_skill_alone(method, source, evaluate, is_asked_again):
    spec = load(f"train: {{methods: {{one: {{method: {method}}}}}}}\nevaluate: {evaluate}", PROSE, source)
    assert spec.evaluate.domain == (["recall", "recall_loss"] if is_asked_again else [])


def test_a_file_as_a_benchmark_gets_the_rule_of_its_own_answers():
    write_rows(SUMS, "quiz.jsonl")
    spec = load(SFT + "evaluate: {own: {quiz: {path: quiz.jsonl}}, domain: [quiz]}")
    assert spec.evaluate.own["quiz"].check == "number"


# ---- the record


def test_a_stored_run_keeps_its_values_when_its_rows_are_gone():
    spec = load(REAL + RECIPE + "evaluate: {}", SUMS)
    recorded = {"": json.loads(json.dumps(spec.auto_values))}
    Path("rows.jsonl").unlink()
    again = checked(parse(Path("spec.yaml").read_text(), "spec.yaml"), Path("spec.yaml"), (), False, recorded)
    assert again.public() == spec.public()


def test_rows_of_the_hub_are_read_only_before_a_run(monkeypatch):
    write_rows(SUMS)
    local = load("train: {methods: {a: {method: anchored}}}\nevaluate: {}", SUMS)
    Path("hub.yaml").write_text(
        "name: spec\nsource: {hub: some/rows}\n" + Path("spec.yaml").read_text().partition("\n")[2]
    )
    from refinery.data import files, sources

    reads = []
    monkeypatch.setattr(sources, "read_hub", lambda *_, **__: reads.append(1) or files.read_path(Path("rows.jsonl")))
    spec = load_spec("hub.yaml")
    assert not reads
    resolve_rest(spec)
    assert spec.auto_values == local.auto_values and spec.evaluate.domain == ["heldout"]


def test_all_removed_keys_are_named_in_one_message():
    steps = "{a: {op: rewrite, from: source, around_code: true}, b: {op: fuse, from: a, verify: {judge_reads: all}}}"
    with pytest.raises(UserError) as raised:
        load(f"graph: {steps}")
    (problem,) = raised.value.problems
    assert problem.message.startswith("remove graph.a.around_code, graph.b.verify.judge_reads:")


def test_a_removed_section_is_named_with_the_removed_keys():
    with pytest.raises(UserError) as raised:
        load("graph: {a: {op: rewrite, from: source, around_code: true}}\nreport: {sections: [funnel, forecasts]}")
    (problem,) = raised.value.problems
    assert problem.message.startswith("remove graph.a.around_code, report.sections.forecasts:")


def test_a_stored_spec_is_read_without_a_removed_section():
    text = "source: {lab: clinic}\nreport: {sections: [funnel, forecasts]}"
    with pytest.raises(UserError, match=r"(?s)old.yaml:2.*remove report.sections.forecasts:"):
        checked(parse(text, "old.yaml"), Path("old.yaml"))
    assert checked(parse(text, "old.yaml"), Path("old.yaml"), recorded={}).report.sections == ["funnel"]
