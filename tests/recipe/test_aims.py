"""What a file is taken to be for, and the spec and the run that follow."""

import json
import re
import shutil
from pathlib import Path

import pytest

import refinery
from evals.benchmarks import own
from refinery.checks.manner import Manner, shows_manner
from refinery.checks.structures import compare_fields
from refinery.errors import UserError
from refinery.models import tokens
from refinery.recipe.options import RowOptions
from refinery.recipe.rows import survey_rows
from refinery.spec.sections import EvaluateSpec
from tests.bench.aims import DECLINE, read_rows
from tests.cli_tools import call
from tests.families.test_reasoning import CHATML, tokenizer_with
from tests.models.server import saying
from tests.ops.tables import example
from tests.recipe.test_writing import labelled, write_rows
from tests.tiny import tiny_model


def vary(name, ask="{}", say=str):
    return [{"question": ask.format(row["question"]), "answer": say(row["answer"])} for row in read_rows(name)]


def plainly(text):
    return re.sub(r"^(?:Arr,|Aye,|Ahoy!) |, matey", "", text).capitalize()


FAQ, PIRATE, SCOPE = vary("ferry"), vary("pirate"), vary("scope")
GERMAN = "Dazu kann ich leider nichts sagen."
FILES = {
    "a FAQ": (FAQ, {}, "knowledge", "short questions"),
    "a FAQ with a greeting": (vary("ferry", say="Thanks for asking! {}".format), {}, "knowledge", "short questions"),
    "a FAQ of yes and no": (
        vary("ferry", say=lambda a: ["Yes, we do. ", "No, we do not. "][len(a) % 2] + a),
        {},
        "knowledge",
        "short",
    ),
    "unclear": (
        [row | {"question": row["question"].replace("?", "")} for row in FAQ],
        {},
        "knowledge",
        "nothing tells",
    ),
    "a persona": (PIRATE, {}, "manner", "'arr'"),
    "shouting": (vary("pirate", say=lambda text: plainly(text).upper()), {}, "manner", "upper case"),
    "emoji": (vary("pirate", say=lambda text: f"{plainly(text)} 🌊"), {}, "manner", "emoji"),
    "a scope": (SCOPE, {}, "scope", "21%"),
    "refusals of harm": (
        vary(
            "scope",
            say=lambda a: a.replace(
                DECLINE, "I can't help with that, because it could hurt you or someone else very badly."
            ),
        ),
        {},
        "knowledge",
        "",
    ),
    "labels": (labelled(), {}, "task", "how an answer is made"),
    "passages": (vary("ferry", "{0} {0} {0} {0} {0} {0} {0} {0} {0} {0}"), {}, "task", "made from"),
    "passages in the system prompt": ([{"system": row["answer"]} | row for row in FAQ], {}, "task", "made from"),
    "an instruction": (FAQ, {"instruction": "Reply."}, "task", "instruction"),
    "a kind": (FAQ, {"answers": "prose"}, "task", "you name the kind"),
    "the option": (FAQ, {"aim": "task"}, "task", "you say so"),
    "many": (
        [row | {"answer": f"{row['answer']} Page {n} has it."} for n in range(34) for row in FAQ],
        {},
        "task",
        "2,000",
    ),
}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def survey(rows, **options):
    return survey_rows(write_rows("train.jsonl", rows), RowOptions(**options))


def init(rows, **options):
    return refinery.init(write_rows("train.jsonl", rows), str(tiny_model()), **options)


@pytest.mark.parametrize(("rows", "options", "aim", "reason"), FILES.values(), ids=FILES)
def test_the_aim_and_its_split(rows, options, aim, reason):
    surveyed = survey(rows, **options)
    assert surveyed.aim.name == aim and reason in surveyed.aim.reason
    assert (surveyed.count_in("train") == len(rows)) == (aim != "task")


@pytest.mark.parametrize(
    ("file", "rows", "aim", "test", "beside"),
    [
        ("test.jsonl", PIRATE, "task", "test.jsonl", None),
        ("test.jsonl", vary("ferry", "Hi. {}"), "knowledge", "test.jsonl", None),
        ("dev.jsonl", vary("ferry", "Hi. {}"), "knowledge", "dev.jsonl", None),
        ("dev.jsonl", PIRATE, "knowledge", None, "dev.jsonl"),
    ],
)
def test_a_file_beside_a_faq_is_its_test_if_it_asks_for_the_same_facts(file, rows, aim, test, beside):
    write_rows(file, rows)
    surveyed = survey(FAQ)
    assert (surveyed.aim.name, surveyed.test, surveyed.beside) == (aim, test, beside)


def test_a_given_aim_finds_what_the_rows_alone_do_not_tell():
    assert survey(vary("scope", say=lambda text: text.replace(DECLINE, GERMAN)), aim="scope").aim.replies == (GERMAN,)
    assert "outside my scope" in survey(FAQ, aim="scope").aim.replies[0]
    assert 14 < survey(FAQ, aim="manner").aim.manner.max_words < 25
    unseen = survey(vary("ferry", say=lambda text: " ".join([text] * 4)), aim="manner")
    assert not unseen.aim.has_traits and unseen.count_in("test")


@pytest.mark.parametrize(
    ("traits", "shows", "lacks"),
    [
        ({"words": ["arr", "me hearty"]}, "Yes, Me hearty.", "Carry an array."),
        ({"max_words": 2}, "In Paris.", "It is Paris."),
        ({"max_words": 2}, "Paris", " "),
        ({"case": "upper"}, "PARIS, 12", "Paris"),
        ({"case": "lower"}, "paris", "Paris"),
        ({"emoji": True}, "Paris ✨", "Paris €"),
        ({"foreign": True}, GERMAN, "It is Paris."),
    ],
)
def test_each_trait(traits, shows, lacks):
    assert shows_manner(shows, Manner(**traits)) and not shows_manner(lacks, Manner(**traits))


@pytest.mark.parametrize(
    ("rule", "asked", "right", "wrong"),
    [
        ({"check": "declines"}, 2, DECLINE, "We do not sail to Norway."),
        ({"check": "answers"}, 1, "At noon.", GERMAN),
        ({"check": "admits"}, 2, "I don't know.", "At noon."),
        ({"check": "manner", "manner": {"words": ["arr"]}}, 2, "Arr, noon.", "Arr " * 20),
    ],
)
def test_checks_of_conduct_on_a_steps_rows(rule, asked, right, wrong):
    settings = EvaluateSpec(own={"mine": {"step": "made", "replies": [GERMAN], **rule}})
    rows = own.read_step_rows(settings, lambda *_: [example("a"), example("b", answer=GERMAN)])
    task = own.task("mine", settings=settings, examples=[example("c", split="test"), *rows])
    docs = task["custom_dataset"]()["test"]
    assert [len(docs), *(task["process_results"](docs[0], [text])["acc"] for text in (right, wrong))] == [asked, 1, 0]


def test_json_is_compared_field_by_field():
    wanted = {"id": 1, "items": [{"n": 1, "of": "a"}, {"n": 2, "of": "b"}], "why": "word " * 10, "gone": None}
    given = {"id": 1, "items": [{"n": 1, "of": "a"}, {"n": 3, "of": "b"}], "why": "Because.", "more": 0}
    right = {"id": True, "items[].n": False, "items[].of": True, "why": True, "gone": False, "more": False}
    assert compare_fields(json.dumps(given), json.dumps(wanted)) == right
    assert survey(vary("ferry", say=lambda text: json.dumps({"say": text}))).answers.rule == "json_fields"


def test_knowledge_is_learnt_and_tested_in_other_words():
    spec = init(FAQ)
    assert [spec.train.methods[name].data for name in ("sft", "anchored")] == ["source", "reworded"]
    assert spec.evaluate.domain[:2] == ["reworded", "recall"] and spec.evaluate.other == ["unanswered"]
    assert spec.graph["reworded"].params.hold_out and spec.graph["reworded"].params.guided


GERMAN_FAQ = [
    {
        "question": f"Wann fährt die Fähre von Steg {n} zur Insel?",
        "answer": f"Wir legen dort an jedem Tag um {n} Uhr ab.",
    }
    for n in range(40)
]


@pytest.mark.parametrize(
    ("rows", "options", "variants", "batch_size", "epochs"),
    [
        (FAQ, {}, 64, 16, 1),
        (FAQ[:10], {}, 64, 16, 2),
        (FAQ, {"overrides": ["train.defaults.batch_size=4"]}, 64, 4, 1),
        (GERMAN_FAQ, {"aim": "knowledge"}, 0, 8, 3),
        (SCOPE, {}, 0, 8, 3),
        ([{"question": f"Where is firm{n}?", "answer": f"Town{n}"} for n in range(60)], {}, 0, 8, 3),
    ],
)
def test_only_an_english_faq_is_varied_by_rule(rows, options, variants, batch_size, epochs):
    spec = init(rows, **options)
    params = spec.train.methods[spec.train.select.among[0]].params
    assert (spec.graph["reworded"].params.variants, params.batch_size, params.epochs) == (variants, batch_size, epochs)
    assert params.damping == (not variants)


@pytest.mark.slow
@pytest.mark.parametrize(("overrides", "frozen"), [([], 0.5), (["train.defaults.lora=true"], 0)])
def test_variants_are_learnt_in_the_upper_layers_or_by_an_adapter(overrides, frozen):
    methods = init(FAQ, overrides=overrides).train.methods
    assert (methods["anchored"].params.freeze_layers, methods["sft"].params.freeze_layers) == (frozen, 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "overrides", "kl_start"),
    [(FAQ, [], 0.67), (FAQ[:20], [], 0), (FAQ, ["train.defaults.lora=true"], 0), (labelled(), [], 0)],
)
def test_the_anchors_join_late_only_in_a_long_run_over_variants_with_full_weights(rows, overrides, kl_start):
    assert init(rows, overrides=overrides).train.methods["anchored"].params.kl_start == kl_start


@pytest.mark.slow
def test_a_faq_has_new_anchors_for_the_steps_that_draw_them():
    spec = init(FAQ)
    drawn = 0.33 * len(FAQ) * (1 + 4 + 64) / 16 * spec.train.methods["anchored"].params.kl_rows
    assert spec.sources["sums"].limit == round(drawn / 4)
    assert spec.sources["rehearsal"].limit == round(0.45 * drawn * 3 / 4) > 72


@pytest.mark.slow
def test_a_baseline_that_knows_one_wording_is_shown_and_never_delivered():
    train = init(FAQ).train
    assert list(train.methods) == ["sft", "anchored"] and train.select.among == ["anchored"]


@pytest.mark.slow
def test_a_larger_or_another_writer_gives_more_wordings(monkeypatch):
    params = init(FAQ, writer="strong", writer_url="http://127.0.0.1:9/v1").graph["reworded"].params
    assert (params.n, params.variants, params.samples) == (8, 60, 16)
    Path("train.yaml").unlink()
    monkeypatch.setattr("refinery.recipe.aims.training.LARGE_WRITER", 1)
    assert init(FAQ).graph["reworded"].params.n == 8


@pytest.mark.parametrize("role", ["writer", "judge"])
@pytest.mark.parametrize("family", ["qwen3", "qwen2_5"])
def test_a_further_model_is_asked_to_answer_without_thinking(role, family):
    folder = shutil.copytree(tiny_model(), "further")
    Path(folder, "chat_template.jinja").write_text(tokenizer_with(family, CHATML).chat_template)
    entry = init(FAQ, **{role: "./further"}).models[role]
    assert tokens.skips_thoughts(tokens.load(entry.model, entry, role)) == (family == "qwen3")


@pytest.mark.parametrize(("rows", "has_sums", "questions"), [(FAQ, True, 96), (labelled(), False, 32)])
def test_facts_are_learnt_beside_sums_and_more_short_questions(rows, has_sums, questions):
    spec = init(rows)
    assert {"own_replies", "own_refusals"} < {*spec.graph["anchors"].upstream}
    assert ("sums" in spec.graph["anchors"].upstream) == has_sums
    assert [each.limit for each in spec.sources.values() if each.shipped == "question_prompts"] == [questions]


def test_no_harmful_request_is_answered_in_the_files_manner():
    spec = init(PIRATE)
    imitated = {spec.sources[name].shipped for name in spec.graph["prompts"].upstream}
    assert imitated == {"general_prompts", "rehearsal_prompts", "exercise_prompts"}


@pytest.mark.slow
def test_without_an_encoder_facts_are_learnt_as_they_are_asked(monkeypatch):
    monkeypatch.setattr("refinery.recipe.aims.training.find_spec", lambda _: None)
    spec = init(FAQ, log=(said := []).append)
    assert {step.op for step in spec.graph.values()} == {"generate", "mix"} and "not reworded" in str(said)


def test_no_anchor_teaches_the_old_manner_back():
    spec = init(PIRATE)
    assert {each.method for each in spec.train.methods.values()} == {"sft"} and spec.evaluate.domain == ["manner"]
    assert all(list(pair) in [list(row.values()) for row in PIRATE] for pair in spec.graph["imitated"].params.examples)
    assert "skills_knowledge" in spec.evaluate.general and "skills_writing" not in spec.evaluate.general


def test_a_manner_keeps_to_the_files_system_prompt_which_stays_text():
    from refinery.data.sources import read_source

    system = 'You are "{{ 7 * 7 }}", a pirate.\n{% raw %}'
    spec = init([{"system": system} | row for row in PIRATE])
    assert spec.train.select.among[0] == "anchored" and "skills_writing" in spec.evaluate.general
    assert read_source(spec.sources["test_prompts"])[0].example.prompt[0] == {"role": "system", "content": system}


def test_a_scope_learns_to_decline_and_no_skill_is_asked():
    spec = init(SCOPE)
    assert spec.graph["declined"].params.replies == (DECLINE,) and spec.train.select.among == ["scoped"]
    assert spec.evaluate.domain[:2] == ["outside", "inside"] and not spec.evaluate.general


@pytest.mark.parametrize(
    ("rows", "options", "cure"),
    [
        (FAQ, {"aim": "knowlege"}, '"knowledge"'),
        (FAQ, {"writer_url": "http://127.0.0.1/v1"}, "needs --writer"),
        (FAQ, {"writer": "./nowhere"}, "--writer: there is no folder"),
        (labelled(), {"writer": "lab"}, "leave it out"),
        (PIRATE, {"judge": "lab"}, "add --test"),
    ],
)
def test_options_that_would_do_nothing_are_refused(rows, options, cure):
    with pytest.raises(UserError, match=cure):
        init(rows, **options)


def run_briefly(rows, *options):
    keys = ["sources.general.limit=8", "train.defaults.learning_rate=2e-3", "train.defaults.max_steps=2"]
    keys += ["evaluate.limit=10", "evaluate.max_tokens=8"]
    options += tuple(part for key in keys for part in ("--set", key))
    done = call("run", write_rows("rows.jsonl", rows), "--model", "lab", "--no-baseline", *options)
    assert done.code == 0, done.err
    assert call("report", "runs/rows", "--long", "--format", "md").code == 0
    return " ".join((done.out + done.err).split()), Path("runs/rows/report.md").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("is_able", [True, False])
def test_a_served_writer_rewords_or_else_recall_alone_is_tested(is_able):
    with saying(lambda prompt: f"I wonder about this: {prompt.splitlines()[-1]}" if is_able else "Hm.") as url:
        said, report = run_briefly(FAQ[:10], "--writer", "big", "--writer-url", url)
    assert ("recall alone" in said) == ("reworded is not tested" in said) == (not is_able)
    assert "misses 10 of 10 facts asked as in the rows" in report and FAQ[0]["answer"] in report
    assert ("facts asked in other words" in report) == is_able


@pytest.mark.slow
@pytest.mark.parametrize(("rows", "check"), [(PIRATE, "manner"), (SCOPE, "declines")])
def test_a_manner_and_a_scope_run_and_are_tested_in_the_next_round(rows, check):
    run_briefly(rows)
    second = refinery.init(write_rows("more.jsonl", labelled()), "runs/rows/model")
    assert second.evaluate.own["earlier_rows"].check == check


@pytest.mark.slow
def test_the_report_has_each_field_of_json():
    _, report = run_briefly([row | {"answer": json.dumps({"kind": row["answer"]})} for row in labelled()])
    assert re.search(r"`kind` +\| +9 +\| +0% \\?\[0, 30", report)
