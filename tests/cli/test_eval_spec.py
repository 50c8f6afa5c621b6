"""The spec that `refinery eval` writes: nothing is put over another's, and mistakes leave nothing behind."""

import json
import shutil
from pathlib import Path

import pytest
import yaml

from refinery.cli.eval import overridden
from refinery.lab import BASE, items
from refinery.recipe.external.evaluation import format_spec, outline_evaluation, spec_of
from refinery.store.store import Store
from tests.cli_tools import call

LIKE_BASE = ("--general", "lab_facts", "--limit", "4", "--set", "evaluate.movement=0")


@pytest.fixture(scope="module")
def done_once(tmp_path_factory) -> tuple[Path, Path]:
    """(folder of a copy of the base, folder in which it was evaluated against the base)."""
    folder = tmp_path_factory.mktemp("once")
    shutil.copytree(BASE, folder / "same")
    done = call("eval", f"same={folder}/same", "--base", "lab", *LIKE_BASE, "--out", f"{folder}/out")
    assert done.code == 0, done.err
    assert "no other skill was tested" in done.out and "It lost" not in done.out
    spec = f"{folder}/out/eval.yaml"
    assert done.out.rstrip().splitlines()[-3:] == [
        f"next: refinery report {spec} --format latex  (or csv, json, html, markdown)",
        f"      refinery compare {spec} --fail-if 'general_mean < -2pp'",
        f"      refinery attribute {spec} same --rows FILE  (which training rows did most harm)",
    ]
    return folder / "same", folder / "out"


def test_the_file_says_what_was_set_and_no_secret(monkeypatch):
    monkeypatch.setenv("KEY", "sk-secret")
    spec = {"name": "a", "model": "~/${HOME}", "evaluate": {"domain": ["x"]}}
    said = ["evaluate.run_code=true", "evaluate.shots={mmlu: 5}", "models.judge.api_key=${KEY}"]
    assert yaml.safe_load(overridden(yaml.safe_dump(spec), said)) == {
        "name": "a",
        "model": "~/${HOME}",
        "evaluate": {"domain": ["x"], "run_code": True, "shots": {"mmlu": 5}},
        "models": {"judge": {"api_key": "${KEY}"}},
    }


def test_another_evaluation_is_not_put_over_one_that_stands(done_once):
    weights, out = done_once
    spec, page = (out / "eval.yaml").read_text(), (out / "report.md").read_text()
    other = ("eval", f"same={weights}", "--base", "lab-small", *LIKE_BASE, "--out", str(out))
    refused = call(*other)
    assert refused.code == 2 and refused.err.count("\n") == 1
    assert f"{out}/eval.yaml exists and differs (model lab, now lab-small)" in refused.err
    assert "--out" in refused.err and "--force" in refused.err
    assert ((out / "eval.yaml").read_text(), (out / "report.md").read_text()) == (spec, page)


@pytest.mark.slow
def test_the_same_command_goes_on_and_its_gates_are_judged(done_once):
    """A copy of the base loses nothing, so its difference is exactly 0."""
    weights, out = done_once
    same = ("eval", f"same={weights}", "--base", "lab", *LIKE_BASE, "--out", str(out))
    failed = call(*same, "--fail-unless", "general_mean > 2pp")
    assert failed.code == 1, failed.err
    assert "FAILED: --fail-unless general_mean > 2pp (base -> same)" in failed.out
    passed = call(*same, "--fail-if", "lab_facts < -2pp")
    assert passed.code == 0 and "passed: --fail-if lab_facts < -2pp" in passed.out


@pytest.mark.slow
def test_force_puts_the_new_spec_in_place(done_once, tmp_path):
    weights, out = done_once
    shutil.copytree(out, tmp_path / "out")
    asked = ("--general", "lab_facts", "--limit", "3", "--set", "evaluate.movement=0", "--out", f"{tmp_path}/out")
    done = call("eval", f"same={weights}", "--base", "lab", *asked, "--force")
    assert done.code == 0, done.err
    assert yaml.safe_load((tmp_path / "out" / "eval.yaml").read_text())["evaluate"]["limit"] == 3


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (
            ("--domain", "lab_clinic,lab_fact"),
            'error: --domain: there is no benchmark "lab_fact" (did you mean "lab_facts"?)\n',
        ),
        (("--general", "humaneval"), "in a sandbox (--set evaluate.run_code=true)\n"),
        (("base=lab", "--general", "lab_facts"), 'error: base: "base" is what the model before training is called'),
        (("b=", "--general", "lab_facts"), "error: b= names no weights: write NAME=WEIGHTS without a space\n"),
        (("--general", "gsm8k", "--data", "here"), "name those that are here: data: {DATA SET: FOLDER})\n"),
        (("--domain", "mine.jsonl"), "there is no file mine.jsonl"),
        (("--general", "lab_facts", "--backend", "here"), 'error: --backend: there is no served model "here"'),
        (("--general", "lab_facts", "--fail-if", "lab_sums < 0pp"), 'error: condition "lab_sums < 0pp": no lab_sums'),
        (("--general", "lab_facts", "--set", "evaluate.wrong=1"), 'error: --set:1:1: unknown key "wrong"'),
    ],
)
def test_a_mistake_names_its_option_and_writes_nothing(tmp_path, args, message):
    done = call("eval", f"a={BASE}", "--base", "lab", *args, "--out", f"{tmp_path}/out")
    assert done.code == 2 and message in done.err and "eval.yaml" not in done.err
    assert not (tmp_path / "out").exists()


def test_a_weights_file_is_answered_with_its_folder(tmp_path):
    file = f"{BASE}/model.safetensors"
    done = call("eval", f"a={file}", "--base", "lab", "--general", "lab_facts", "--out", f"{tmp_path}/out")
    assert done.code == 2 and done.err == f"error: {file}: this is a file: give its folder, {BASE}\n"


def test_a_trainers_folder_is_answered_with_its_last_checkpoint(tmp_path):
    for step in (90, 100):
        shutil.copytree(BASE, tmp_path / "run" / f"checkpoint-{step}")
    done = call("eval", f"a={tmp_path}/run", "--base", "lab", "--general", "lab_facts", "--out", f"{tmp_path}/out")
    assert done.code == 2 and done.err.endswith(f"give one of them, {tmp_path}/run/checkpoint-100\n")
    assert not (tmp_path / "out").exists()


@pytest.mark.slow
def test_a_file_of_numbers_is_marked_by_the_last_number(tmp_path):
    rows = [{"question": f"What is {n} + 30?", "answer": str(n + 30)} for n in range(12)]
    (file := tmp_path / "sums.jsonl").write_text("\n".join(map(json.dumps, rows)))
    outline, path, overrides = outline_evaluation({"same": [str(BASE)]}, "lab", [str(file)], [], {}, tmp_path, [])
    assert spec_of(format_spec(outline), path, overrides).evaluate.own["sums"].check == "number"


def test_a_file_of_questions_and_answers_is_a_benchmark(tmp_path):
    """The base knows what is asked of it here, and says it in a sentence."""
    rows = [{"question": i["question"], "answer": i["target"].rstrip(".").split()[-1]} for i in items("lab_facts")[:4]]
    unexpected, rows[0]["answer"] = rows[0]["answer"], "never said"
    (tmp_path / "my own.jsonl").write_text("\n".join(map(json.dumps, rows)))
    asked = ("--domain", f"{tmp_path}/my own.jsonl", "--set", "evaluate.movement=0", "--out", f"{tmp_path}/out")
    done = call("eval", f"same={BASE}", "--base", "lab", *asked)
    assert done.code == 0, done.err
    (compared,) = call("compare", f"{tmp_path}/out/eval.yaml", "--json").json["comparisons"]
    assert [(line["name"], line["first"], line["n"]) for line in compared["benchmarks"]] == [("my_own", 0.75, 4)]
    shown = call("show", f"{tmp_path}/out/eval.yaml", "my_own", "--search", "NEVER said", "--json").json
    (item,) = shown["items"]
    assert (shown["total"], item["target"]) == (1, "never said") and rows[0]["question"] in item["prompt"]
    assert [(each["name"], each["value"]) for each in item["answers"]] == [("base", 0.0), ("same", 0.0)]
    assert all(unexpected in each["response"] for each in item["answers"])
    printed = call("show", f"{tmp_path}/out/eval.yaml", "my_own", "-n", "2").out
    assert printed.count("expected") == 2 and "2 of 4 items; -n shows more" in printed


@pytest.mark.slow
def test_without_a_benchmark_the_labs_model_is_tested_on_its_own_skills(tmp_path):
    done = call("eval", f"a={BASE}", "--base", "lab", "--limit", "2", "--out", f"{tmp_path}/out")
    assert done.code == 0 and "lab_sums" in (tmp_path / "out" / "eval.yaml").read_text()


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ((), "which rows did same learn from? --rows FILE names them"),
        (("--rows", "none.jsonl"), "no step or source is called none.jsonl, and there is no file none.jsonl"),
        (("--rows", "specs/quickstart.jsonl"), "no item of a general benchmark was lost"),
        (("--prove",), "how was same trained? --set train.defaults.learning_rate="),
        (("--prove", "--set", "train.defaults.learnin_rate=1"), 'did you mean "learning_rate"?'),
    ],
)
def test_rows_are_not_blamed_for_nothing(done_once, words, said):
    done = call("attribute", str(done_once[1] / "eval.yaml"), *words)
    assert done.code == 2 and said in done.err


@pytest.mark.slow
def test_a_base_that_the_spec_no_longer_names_is_not_scored(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rows.jsonl").write_text('{"question": "2 + 2?", "answer": "4"}\n')
    for model, limit in (("lab", 2), ("lab-small", 3)):
        evaluate = {"domain": [], "general": ["lab_facts"], "limit": limit, "movement": 0}
        spec = {"model": model, "source": {"path": "rows.jsonl"}, "store": f"{tmp_path}/s.duckdb", "evaluate": evaluate}
        (tmp_path / "spec.yaml").write_text(yaml.safe_dump(spec))
        done = call("run", f"{tmp_path}/spec.yaml", "--stage", "refine", "--stage", "evaluate")
        assert done.code == 0, done.err
    store = Store(tmp_path / "s.duckdb", read_only=True)
    scored = store.query("SELECT DISTINCT checkpoint, n FROM scores WHERE benchmark = 'lab_facts' ORDER BY n")
    assert [row["n"] for row in scored] == [2, 3]
