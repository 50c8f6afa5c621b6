"""What `init` writes and says about prompts, splits, rewriting and rows that change."""

import json
from collections import defaultdict
from pathlib import Path

import pytest

import refinery
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.models.files.asking import ASKING_FILE, describe_asking, write_asking
from refinery.recipe.options import RowOptions
from refinery.recipe.rewriting import decide_rewriting
from refinery.recipe.rows import survey_rows
from refinery.recipe.sections import JudgeOptions
from tests.cli_tools import call
from tests.recipe.test_shapes import SHAPES, Shape, advice, ask, chat, qa, write_file
from tests.tiny import tiny_model


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def init(name, **options):
    lines = []
    return refinery.init(write_file(SHAPES[name]), "lab", log=lines.append, **options), "\n".join(lines)


@pytest.mark.parametrize(
    ("name", "judge", "wanted", "outcome"),
    [
        ("instructions", None, None, False),
        ("instructions", "lab", None, True),
        ("instructions", None, True, True),
        ("instructions in Chinese", "lab", None, False),
        ("worked arithmetic", None, False, False),
        ("yes or no with a reason", None, True, True),
        *((name, None, True, "refused") for name in ("shell commands", "translation without one", "documents")),
        *((name, None, True, "refused") for name in ("function_call or words", "reasoning in a column")),
    ],
)
def test_rewriting_needs_a_verifier_or_the_users_word(name, judge, wanted, outcome):
    rows = survey_rows(write_file(SHAPES[name]), RowOptions())
    if outcome == "refused":
        with pytest.raises(UserError, match="--rewrite"):
            decide_rewriting(rows, JudgeOptions(judge), wanted)
    else:
        assert decide_rewriting(rows, JudgeOptions(judge), wanted).is_on is outcome


def test_the_tests_encoder_fits_the_language():
    spec, said = init("instructions in Chinese", aim="task")
    assert "rewritten" not in spec.graph and "--rewrite" in said and "multilingual" in spec.evaluate.encoder


def test_rewrites_get_more_room_than_their_references():
    plain, rewritten = (init("instructions", to=str(wanted), rewrite=wanted)[0] for wanted in (False, True))
    assert (
        rewritten.graph["rewritten"].params.max_tokens
        == rewritten.evaluate.max_tokens
        >= 1.5 * plain.evaluate.max_tokens
    )
    assert "--no-rewrite" in plain._file.read_text().splitlines()[0]


def test_dialogues_are_learnt_and_tested_on_every_turn():
    spec, _ = init("calls before the last answer")
    assert {method.params.turns for method in spec.train.methods.values()} == {spec.evaluate.turns} == {"all"}


@pytest.mark.parametrize(
    "row",
    [
        qa(advice, lambda n: ask(n // 4).upper() if n % 2 else ask(n // 4)),
        lambda n: chat(ask(n // 4), advice(n), "And?", advice(n + 1)),
    ],
)
def test_rows_that_open_alike_share_a_split(row):
    path = write_file(Shape(row, "", count=120))

    def count_spread(split):
        splits = defaultdict(set)
        for outcome in read_source(SourceSpec(path=path, split=split)):
            splits[outcome.example.prompt[0]["content"].lower()].add(outcome.example.split)
        return sum(len(each) > 1 for each in splits.values())

    assert count_spread(survey_rows(path, RowOptions()).source.split.dump_given()) == 0 < count_spread({"test": 0.25})


def test_a_few_prompts_with_many_answers_are_split_by_row_and_say_so():
    rows = survey_rows(write_file(Shape(qa(advice, lambda n: ask(n % 2)), "")), RowOptions(aim="task"))
    assert not rows.source.split.by_prompt and rows.count_in("test") and "trained prompts" in rows.notes[-1]


def test_rows_past_the_context_are_counted_before_the_run():
    spec, said = init("long contexts")
    assert "about 20 rows that are longer than" in said and spec.train


def test_documents_and_pairs_get_their_own_method():
    for name, method, domain in (
        ("documents", "cpt", "heldout_loss"),
        ("pairs in ShareGPT", "dpo", "heldout_preference"),
    ):
        spec, _ = init(name, to=method)
        assert describe_asking(spec.source) == []
        assert (list(spec.train.methods), spec.train.select.among, spec.evaluate.domain[0]) == (
            [method],
            [method],
            domain,
        )


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        (["--prompt", "text"], "{{ text }}"),
        (["--prompt", "{{ txet }}"], 'did you mean "text"'),
        (["--prompt", "{{ text"], "--prompt: template"),
        (["--answer", "{{ label }}", "--answer-column", "label"], "give one"),
        (["--answer-column", "7"], 'no column "7"'),
    ],
)
def test_a_wrong_option_gets_one_line(options, cause):
    done = call("init", write_file(SHAPES["two integer classes"]), "--model", "lab", *options)
    assert done.code == 2 and done.err.count("\n") == 1 and cause in done.err


def test_the_instruction_reaches_the_test_file_and_the_way_to_ask():
    Path("test.jsonl").write_text(json.dumps({"text": "A dry rake.", "label": 1}))
    spec, said = init("two integer classes", instruction="Is it wet?", system="Be {{ brief }}.", test="test.jsonl")
    assert "bare" not in said and spec.evaluate.own["test"].instruction == "Is it wet?"
    messages = [{"role": "system", "content": "Be {{ brief }}."}, {"role": "user", "content": "Is it wet?\n\n<text>"}]
    write_asking(spec.source, Path())
    assert json.loads(Path(ASKING_FILE).read_text().split("```")[1].removeprefix("json")) == messages
    assert describe_asking(spec.source)[0].endswith(json.dumps(messages))
    assert describe_asking(SourceSpec(path="rows.jsonl", prompt="{{ text }}")) == []


def test_changed_rows_are_named_by_both_commands(monkeypatch):
    monkeypatch.setattr("refinery.cli.run.run_pipeline", lambda *_, **__: None)
    commands = (["run", "rows.jsonl", "--model", "lab"], ["run", "rows.yaml"])
    init("two integer classes")
    assert not any("has changed" in call(*command).err for command in commands)
    write_file(SHAPES["twenty integer classes"])
    assert [call(*command).err.count("rows.jsonl has changed") for command in commands] == [1, 1]


def test_rewritten_prose_is_checked_for_faithfulness():
    graph = refinery.init(write_file(SHAPES["instructions"]), str(tiny_model()), rewrite=True).graph
    assert (graph["faithful"].op, graph["faithful"].upstream) == ("faithfulness_filter", ["worded"])
    assert graph["rewritten"].params.preset == "closer" and graph["faithful"].params.cross_encoder
