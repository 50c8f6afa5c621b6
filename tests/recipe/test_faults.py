"""Faults that are planted in clean rows are counted at their lines, and the written steps cure those rows alone."""

import json

import pytest

import refinery
from refinery.checks import agrees
from refinery.cli.options import holds_rows
from refinery.data.sources import read_source, reading_key
from refinery.recipe.options import RowOptions
from refinery.recipe.rows import survey_rows
from refinery.store.store import Store
from tests.cli_tools import call
from tests.recipe.test_shapes import advice, ask, thing
from tests.recipe.test_writing import labelled, write_rows


def row(question, answer, **more):
    return {"question": question, "answer": answer, **more}


CLEAN = [row(ask(n), advice(n)) for n in range(40)]
PLANTED = {
    "copies": row(ask(3).upper(), advice(3)),
    "conflicts": row(ask(4), advice(16)),
    "leaks": row(ask(100), advice(100)),
    "slots": row("Where does {tool_name} go?", "It goes on the shelf behind the door."),
    "special_tokens": row("<pad> Is rust a worry?</s>", "Only [/INST]in a damp shed, so air it."),
    "cut_off": row("And in winter?", "Bring it indoors. Dr. Lee says to wrap the blade in a"),
}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def planted():
    write_rows("test.jsonl", [row(ask(n), advice(n)) for n in range(100, 105)])
    rows = [each | {"split": "train"} for each in (*CLEAN, *PLANTED.values())]
    return write_rows("train.jsonl", [*rows, row(ask(50), advice(50), split="validation")])


def count_faults(rows, **options):
    surveyed = survey_rows(write_rows("rows.jsonl", rows), RowOptions(**options))
    return {fault.kind: len(fault.rows) for fault in surveyed.faults}


def test_diagnose_and_init_name_each_fault_at_its_line(planted):
    faults = call("diagnose", planted, "--json").json["faults"]
    assert [(each["kind"], each["rows"], each["place"]) for each in faults] == [
        (kind, 1, f"train.jsonl:{line}") for line, kind in enumerate(PLANTED, 41)
    ]
    refinery.init(planted, "lab", log=(said := []).append)
    warnings = [line for line in said if line.startswith("warning")]
    assert len(warnings) == 6 and "\n".join(warnings) in call("diagnose", planted).out
    assert call("diagnose", planted, "--full").code == 2


MENDED = [row("Is rust a worry?", "Only in a damp shed, so air it."), row("And in winter?", "Bring it indoors.")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("clean", "rest"),
    [
        (True, MENDED),
        (None, [each for kind, each in PLANTED.items() if kind not in ("copies", "leaks")]),
        (False, [*PLANTED.values()]),
    ],
)
def test_both_methods_learn_the_cured_rows(planted, clean, rest):
    spec = refinery.init(planted, "lab", clean=clean)
    assert call("run", "train.yaml", "--stage", "refine", "--set", "sources.general.limit=1").code == 0
    (step,), store = {method.data for method in spec.train.methods.values()}, Store(spec.store_path)
    (stored,) = store.query("SELECT fingerprint FROM steps WHERE name = ?", [step])
    learnt = [outcome.example for _, outcome in store.stream(stored["fingerprint"]) if outcome.example]
    assert [row(each.question, each.response) for each in learnt if each.split == "train"] == CLEAN + rest
    assert all(each.answer == each.response for each in learnt)


@pytest.mark.parametrize(
    "harmless",
    [
        row(ask(4), "Keep it dry, and give it a little oil now and then."),
        row("How do I greet in Python?", 'Write print(f"Hello {name}") and you are done.'),
        row("What is the mean?", "It is \\frac {sum}{count}, rounded to one place."),
        row("What does it cost?", "It was <s>12</s> and is now 9 euros at the till."),
        row("What do I need?", "You need these things for it.\n- a cloth\n- some oil"),
        row("Where is it?", "It hangs in the shed. Look behind the door"),
        row("What is it for?", "Raking leaves in autumn is all that it is good for"),
    ],
)
def test_ordinary_rows_get_no_warning(harmless):
    assert count_faults([*CLEAN, harmless]) == {}


def test_answers_that_all_stop_at_a_length_are_cut_off_in_any_language():
    rows = [row(ask(n), f"Den Spaten {n} bitte gut abtrocknen. Danach kommt er an sei") for n in range(40)]
    assert count_faults(rows, answers="prose") == {"cut_off": 40}


def test_two_labels_conflict_and_so_do_yes_and_no():
    labels = [row(f"Note {n}", "ab"[n % 2] * 3) for n in range(40)]
    assert count_faults([*labels, row("Note 0", "bbb"), row("Note 1", "Bbb.")]) == {"conflicts": 1}
    assert count_faults([*CLEAN, row("Open?", "Yes, all day."), row("Open?", "No, not today.")]) == {"conflicts": 1}


def test_an_exchange_under_another_system_prompt_gives_a_held_out_row_away():
    rows = [each | {"system_prompt": "Be kind.", "split": "train"} for each in CLEAN]
    held = [CLEAN[0] | {"system_prompt": "Be brief.", "split": split} for split in ("test", "validation")]
    assert count_faults([*rows, held[0], held[1] | CLEAN[1]]) == {"leaks": 1}


def test_a_cure_that_would_leave_no_rows_is_not_offered():
    rows = write_rows("rows.jsonl", [row(f"{{user}} asks: {ask(n)}", advice(n)) for n in range(40)])
    spec = refinery.init(rows, "lab", clean=True, log=(said := []).append)
    assert "filled" not in spec.graph and any("mend them in the file" in line for line in said)


@pytest.mark.slow
def test_copies_do_not_shorten_the_budget():
    once, often = (refinery.init(write_rows(f"rows{n}.jsonl", labelled(60) * n), "lab") for n in (1, 50))
    assert once.train.defaults == often.train.defaults


def test_ten_rows_are_all_learnt_and_nine_are_refused():
    spec = refinery.init(write_rows("ten.jsonl", CLEAN[:10]), "lab", log=(said := []).append)
    assert spec.source.split.train == 1 and all(name.startswith("recall") for name in spec.evaluate.domain)
    assert any("10 rows are few" in line for line in said)
    assert "at least 10" in call("init", write_rows("nine.jsonl", CLEAN[:9]), "--model", "lab").err


@pytest.mark.parametrize(
    ("answer", "kind", "rule"),
    [
        (lambda n: f"tool: {thing(n)}\nhooks:\n  - {n}", "yaml", "yaml"),
        (lambda n: f'<tool hook="{n}"><name>{thing(n)}</name></tool>', "xml", "xml"),
        (lambda n: f"PREFIX s: <urn:shed>\nSELECT ?x WHERE {{ ?x s:hook {n} . }} LIMIT 5", "code", "code"),
        (lambda n: f"Tools | where Hook == {n} | project Name, Shed, Owner", "code", "code"),
        (lambda n: advice(n % 4), "labels", "exact"),
        (lambda n: f"Care of the {thing(n)}: {advice(n)}\nNote: {advice(n + 1)}", "prose", None),
    ],
)
def test_answers_that_a_rule_can_mark(answer, kind, rule):
    rows = survey_rows(write_rows("rows.jsonl", [row(ask(n), answer(n)) for n in range(60)]), RowOptions())
    assert (rows.kind, rows.answers.rule) == (kind, rule)


@pytest.mark.parametrize(
    ("rule", "answer", "is_right"),
    [
        ("yaml", "```yaml\nb: [x, 'y']\na: 1\n```", True),
        ("yaml", json.dumps({"a": 1, "b": ["x", "y"]}), True),
        ("yaml", "a: 2\nb: [x, y]", False),
        ("yaml", "a: 1\nb: [y, x]", False),
        ("yaml", "a: 1\nb: [x, y", False),
        ("yaml", "a: &a [*a]", False),
        ("xml", "<?xml version='1.0'?>\n<a y='2' x='1'>\n  <b>it</b>\n</a>", True),
        ("xml", '<a x="1" y="3"><b>it</b></a>', False),
        ("xml", '<a x="1" y="2"><b>it</a>', False),
        ("xml", '<!DOCTYPE a [<!ENTITY e "it">]><a x="1" y="2"><b>&e;</b></a>', False),
    ],
)
def test_structures_agree_by_their_values(rule, answer, is_right):
    reference = {"yaml": "a: 1\nb:\n- x\n- y", "xml": '<a x="1" y="2"><b>it</b></a>'}[rule]
    assert agrees(rule, answer, reference) is is_right


@pytest.mark.parametrize("name", ["valid", "dev", "eval"])
def test_a_validation_file_beside_the_rows_is_their_validation_split(name):
    write_rows(f"{name}.jsonl", [row(ask(n), advice(n)) for n in range(100, 107)])
    source = refinery.init(write_rows("train.jsonl", CLEAN), "lab", aim="task").source
    rows, key = [outcome.example for outcome in read_source(source)], reading_key(source)
    assert [each.question for each in rows if each.split == "validation"] == [ask(n) for n in range(100, 107)]
    assert sum(each.split == "train" for each in rows) == 34
    write_rows(f"{name}.jsonl", CLEAN[:1])
    assert reading_key(source) != key


def test_beside_few_rows_it_is_their_test():
    write_rows("val.jsonl", CLEAN[30:])
    spec = refinery.init(write_rows("train.jsonl", CLEAN[:12]), "lab", aim="task")
    assert spec.source.split.train == 1 and {each.path for each in spec.evaluate.own.values()} == {"val.jsonl"}


@pytest.mark.parametrize(("declining", "is_said"), [(10, True), (1, False)])
def test_rows_that_decline_other_topics_make_the_aim_a_scope(declining, is_said):
    rows = [row(f"Who won cup {n}?", "Sorry, I can only help with garden tools.") for n in range(declining)]
    assert ("decline other topics" in call("diagnose", write_rows("rows.jsonl", CLEAN + rows)).out) is is_said


@pytest.mark.parametrize(("body", "are_rows"), [(b"model: lab", False), (b"---\r\n- question: Why?", True)])
def test_rows_are_told_from_a_spec_below_many_comments_from_windows(body, are_rows, tmp_path):
    (file := tmp_path / "file.yaml").write_bytes(b"# a comment\r\n" * 100 + body)
    assert holds_rows(file) is are_rows
