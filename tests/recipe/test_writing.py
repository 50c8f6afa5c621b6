"""`refinery init ROWS --model MODEL`: what the spec decides, and which files are refused before any download."""

import json
import shutil
from pathlib import Path

import pytest
import yaml
from transformers import AutoTokenizer, Qwen2Config

import refinery
from evals.benchmarks import heldout
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.errors import UserError
from refinery.lab import SKILLS, items
from refinery.models.local.devices import Machine
from refinery.recipe.external.repair import write_repair_spec
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry, render_yaml
from refinery.recipe.rows import survey_rows
from refinery.spec.yaml import parse
from refinery.text.words import ngrams, words
from tests.cli_tools import call
from tests.own_rows import write_own_rows
from tests.tiny import tiny_model

ROOT = Path(__file__).parents[2]
SPECS = ROOT / "specs"


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_rows(name, rows):
    Path(name).write_text("".join(json.dumps(row) + "\n" for row in rows))
    return name


def labelled(count=60):
    return [{"question": f"What is {n}?", "answer": "odd" if n % 2 else "even"} for n in range(count)]


def worked(count=60):
    return [{"question": f"Twice {n}?", "answer": f"We add {n} to {n} and get\n#### {2 * n}"} for n in range(count)]


@pytest.mark.parametrize(
    ("rows", "steps", "domain", "select"),
    [
        ("labels/train.jsonl", [], ["test"], ("exact", "check")),
        ("facts/train.jsonl", ["rewrite", "check_answer", "grounding_filter"], ["test"], ("contains", "check")),
        ("calls.jsonl", [], ["heldout"], ("tool_call", "check")),
        (
            "prose.jsonl",
            [],
            ["recall", "recall_loss"],
            ("contains", "loss"),
        ),
    ],
)
def test_spec_for_each_kind_of_rows(rows, steps, domain, select):
    spec = refinery.init(write_own_rows(Path("rows")) / rows, "lab")
    assert [step.op for step in spec.graph.values()] == [*steps, "generate"]
    assert spec.evaluate.domain == domain and (spec.train.select.check, spec.train.select.by) == select
    control, cure = (spec.train.methods[name] for name in reversed(spec.train.select.among))
    assert spec.train.select.tie_rows == 1
    assert (control.method, control.data, cure.data) == ("sft", "source", "faithful" if steps else "source")


def test_facts_that_are_asked_once_are_all_trained_and_asked_again():
    facts = [{"question": f"Where is firm{n}?", "answer": f"Town{n}"} for n in range(40)]
    rows = write_rows("once.jsonl", [*facts, {"question": "And this one?", "answer": ""}])
    spec = refinery.init(rows, "lab")
    assert (spec.source.split.train, spec.evaluate.domain, spec.train.tune) == (1.0, ["recall"], {})


def test_rows_that_a_column_marks_as_test_are_counted_as_the_source_splits_them():
    rows = [row | {"split": "test" if number < 100 else "train"} for number, row in enumerate(labelled(200))]
    surveyed = survey_rows(write_rows("rows.jsonl", rows), RowOptions())
    splits = [outcome.example.split for outcome in read_source(refinery.init("rows.jsonl", "lab").source)]
    assert all(surveyed.count_in(name) == splits.count(name) for name in ("train", "validation", "test"))


def test_labels_after_reasoning_are_labels_and_are_compared_without_it():
    rows = [row | {"answer": f"<think>\nIt is {row['question']}\n</think>\n{row['answer']}"} for row in labelled()]
    spec = refinery.init(write_rows("rows.jsonl", rows), "lab")
    examples = [outcome.example for outcome in read_source(spec.source)]
    task = heldout.task("heldout", examples=examples, select=spec.train.select)
    assert spec.train.select.check == "exact" and set(task["custom_dataset"]()["test"]["reference"]) == {"odd", "even"}


def test_text_and_category_need_no_option_and_an_unusable_test_file_is_named():
    Path("train.csv").write_text("\n".join(["text,category", *(f"note {n},{'ab'[n % 2]}x" for n in range(40))]))
    Path("test.csv").write_text("text,category\nnote,\nanother,ax")
    done = call("init", "train.csv", "--model", "lab")
    assert done.code == 0 and "note 0 → ax" in done.err and "test.csv:2" in done.err


def test_a_judge_grades_prose_and_its_key_stays_out_of_the_file(monkeypatch):
    monkeypatch.setenv("OPENAI_API_KEY", "sk-secret")
    spec = refinery.init(SPECS / "quickstart.jsonl", "lab", aim="task", judge="big", judge_url="http://127.0.0.1:9/v1")
    assert (spec.evaluate.domain, spec.train.select.by) == (["heldout_judged"], "judge")
    assert spec.models["judge"].api_key.get_secret_value() == "sk-secret" and "sk-" not in spec._file.read_text()


def test_of_the_columns_that_are_left_out_only_the_users_own_are_named():
    rows = [row | {"page": 1, "refinery_step": "fused"} for row in labelled()]
    assert "Left out: the columns page;" in call("init", write_rows("rows.jsonl", rows), "--model", "lab").err


def test_columns_of_other_names_and_a_few_bad_rows():
    lines = ["Message text,Topic", *(f"note {n},{'ab'[n % 2]}x" for n in range(40)), "note without a topic,"]
    Path("my rows.csv").write_text("\n".join(lines))
    spec = refinery.init("my rows.csv", "lab", prompt_column="Message text", answer_column="topic")
    outcomes = read_source(spec.source)
    assert (outcomes[0].example.question, outcomes[0].example.answer) == ("note 0", "ax")
    assert outcomes[-1].reason == "empty_answer" and "1 rows are left out" in Path("my_rows.yaml").read_text()


@pytest.mark.parametrize(
    ("rows", "cause"),
    [
        ([], "no rows"),
        (labelled(5), "5 rows are too few"),
        ([{"question": f"{n}?"} for n in range(60)], "no answers"),
        ([{"note": n, "question": f"{n}?"} for n in range(60)], "--answer-column note"),
        ([{"question": f"{n}?", "answer": ""} for n in range(60)], "empty_answer"),
        ([{"messages": [{"role": "user", "content": f"{n}?"}]} for n in range(60)], "no_answer"),
        ([*labelled(), *({"question": f"{n}?", "answer": ""} for n in range(60))], "60 of 120 rows"),
        ([{"question": f"{n}?", "answer": "TODO"} for n in range(60)], "every row has the answer"),
    ],
)
@pytest.mark.parametrize("verb", ["run", "init"])
def test_unusable_rows_get_one_line_before_the_model_is_looked_for(rows, cause, verb, monkeypatch):
    monkeypatch.setattr("refinery.models.weights.folder", lambda *_, **__: pytest.fail("a download"))
    done = call(verb, write_rows("rows.jsonl", rows), "--model", "some/model")
    assert done.code == 2 and done.err.count("\n") == 1 and "rows.jsonl" in done.err and cause in done.err
    assert "on_bad_row" not in done.err and [path.name for path in Path().iterdir()] == ["rows.jsonl"]


def test_rows_need_a_model_and_a_spec_takes_none():
    assert "--model" in call("run", write_rows("rows.jsonl", labelled())).err
    assert "--set model=lab" in call("run", str(SPECS / "lab.yaml"), "--model", "lab").err


def test_an_existing_spec_is_never_overwritten():
    assert call("init", write_rows("rows.jsonl", labelled()), "--model", "lab").out == "next: refinery run rows.yaml\n"
    edited = Path("rows.yaml").read_text().replace("train:\n", "train:\n  seeds: [7]\n")
    Path("rows.yaml").write_text(edited)
    assert refinery.init("rows.jsonl", "lab").train.seeds == [7]
    for other in (["--model", "lab-small"], ["--model", "lab", "--answers", "prose", "--force"]):
        done = call("init", "rows.jsonl", *other)
        assert done.code == 2 and "never overwritten" in done.err
    assert Path("rows.yaml").read_text() == edited


def test_rows_in_yaml_keep_their_file():
    Path("rows.yaml").write_text(text := yaml.safe_dump(labelled()))
    assert call("init", "rows.yaml", "--model", "lab").out.endswith("rows_spec.yaml\n")
    assert Path("rows.yaml").read_text() == text


@pytest.mark.parametrize("text", ["no", "1e3", "a: b # c", "${HOME}", "two\nlines", "é\u2028", "{x}", "null", "a,b"])
def test_any_text_stays_that_text_in_the_spec(text):
    assert parse(render_yaml(Block(name=Entry({"inner": text}, text))), "spec").data == {"name": {"inner": text}}


def qwen_shaped(folder, hidden, inner, layers, heads):
    """The configuration of a Qwen2.5 model, without weights."""
    sizes = {"hidden_size": hidden, "intermediate_size": inner, "num_hidden_layers": layers}
    Qwen2Config(**sizes, num_attention_heads=heads, num_key_value_heads=2, vocab_size=151_936).save_pretrained(folder)
    AutoTokenizer.from_pretrained(tiny_model()).save_pretrained(folder)
    return str(folder)


@pytest.mark.slow
def test_settings_follow_the_model_and_the_card(tmp_path, monkeypatch):
    rows = write_rows("rows.jsonl", labelled(3000))
    small, large = qwen_shaped(tmp_path / "a", 896, 4864, 24, 14), qwen_shaped(tmp_path / "b", 3584, 18944, 28, 28)
    monkeypatch.setattr("refinery.recipe.finetune.no_weights", lambda _: None)
    monkeypatch.setattr("refinery.recipe.external.repair._find_tuned", lambda tuned, *_: {"model": tuned})

    def choose(model, gigabytes, repairs=False):
        monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: Machine("cuda", gigabytes * 2**30))
        Path("rows.yaml").unlink(missing_ok=True)
        spec = write_repair_spec(model, model, rows=rows) if repairs else refinery.init(rows, model)
        return spec.train.defaults.get("lora"), next(iter(spec.train.methods.values())).params.learning_rate

    assert (choose(small, 24), choose(large, 24)) == ((None, "auto"), ({"merge": False}, "auto"))
    assert choose(large, 17)[0] == choose(large, 24, repairs=True)[0] == {"bits": 4, "merge": False}
    with pytest.raises(UserError, match=r"training needs .* take a smaller model"):
        choose(large, 4)
    assert choose(large, 12)[0]["bits"] == refinery.load_spec("rows.yaml").evaluate.bits == 4


def test_settings_are_chosen_with_overrides_and_only_their_premises_are_kept():
    overrides = ["train.defaults.lora.rank=4", "train.defaults.batch_size=32", "train.defaults.max_steps=5"]
    spec = refinery.init(write_rows("rows.jsonl", labelled()), "lab", overrides=overrides)
    assert spec.train.methods["anchored"].params.max_steps == 5
    kept = refinery.load_spec("rows.yaml").train.methods["anchored"].params
    assert (kept.lora.rank, kept.batch_size, kept.max_steps) == (4, 32, None)


def test_a_model_with_its_own_code_is_taken_once_it_is_trusted(tmp_path):
    folder = Path(shutil.copytree(tiny_model(), tmp_path / "own_code"))
    config = json.loads((folder / "config.json").read_text())
    classes = {"AutoConfig": "own.OwnConfig", "AutoModelForCausalLM": "own.OwnModel"}
    (folder / "config.json").write_text(json.dumps(config | {"model_type": "own", "auto_map": classes}))
    (folder / "own.py").write_text(
        "from transformers import LlamaConfig, LlamaForCausalLM\n"
        "class OwnConfig(LlamaConfig): model_type = 'own'\n"
        "class OwnModel(LlamaForCausalLM): config_class = OwnConfig\n"
    )
    command = ["init", write_rows("rows.jsonl", labelled()), "--model", str(folder)]
    assert "trust_remote_code" in call(*command).err
    assert call(*command, "--set", "trust_remote_code=true").code == 0
    assert refinery.load_spec("rows.yaml").trust_remote_code


def test_shipped_prompts_are_no_items_of_a_benchmark():
    general, lab = (
        [outcome.example.question for outcome in read_source(SourceSpec(shipped=name))]
        for name in ("general_prompts", "lab_prompts")
    )
    tested = [each["ask"] for each in yaml.safe_load((ROOT / "evals/benchmarks/free_writing.yaml").read_text("utf-8"))]
    phrases = {phrase for text in tested for phrase in ngrams(words(text), 8)}
    assert len(set(general)) == 400 and not set(general) & set(tested)
    assert not [prompt for prompt in general if not phrases.isdisjoint(ngrams(words(prompt), 8))]
    assert len(lab) == 400 and not set(lab) & {item["question"] for skill in SKILLS for item in items(f"lab_{skill}")}
