"""`refinery anchors` on the tiny model, and exports of answers that are cut off."""

import json
from pathlib import Path

import duckdb
import pytest
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

import refinery
from refinery.anchors.file import load_anchors
from refinery.lab import BASE
from refinery.recipe.cure import ANCHORS
from refinery.recipe.external.anchors import share_prompts, write_anchors_spec
from tests.cli_tools import call
from tests.tiny import tiny_model

SHIPPED = Path(refinery.__file__).parent / "data" / "prompts" / "lab_prompts.jsonl"
CUT = """
model: lab
output: bucket
source: {shipped: lab_prompts, limit: 8, split: {train: 1.0}}
graph:
  answers: {op: generate, from: source, max_tokens: 12, temperature: 0, cut_off: keep}
  saved: {op: export, from: answers, to: saved.jsonl}
"""


@pytest.fixture(autouse=True)
def _in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read_rows(name):
    return [json.loads(line) for line in Path(name).read_text("utf-8").splitlines()]


@pytest.mark.slow
def test_anchors_are_the_models_own_tokens_and_the_held_out_ones_are_greedy():
    done = call("anchors", "--model", "lab", "--to", "anchors.json", "--count", "5")
    assert done.code == 0 and "wrote 5 anchors" in done.out, done.err
    file, tokenizer = load_anchors(Path("anchors.json")), AutoTokenizer.from_pretrained(BASE)
    chats = [[{"role": "user", "content": row["question"]}] for row in read_rows(SHIPPED)]
    prompts = [tokenizer.apply_chat_template(chat, add_generation_prompt=True)["input_ids"] for chat in chats]
    assert [prompt for prompt, _ in file.anchors + file.held_out] == prompts[:5] + prompts[-16:]
    prompt, answer = file.held_out[0]
    greedy = AutoModelForCausalLM.from_pretrained(BASE).generate(
        torch.tensor([prompt]), do_sample=False, max_new_tokens=24
    )
    assert answer == greedy[0, len(prompt) :].tolist() and file.fits(tokenizer)
    assert refinery.write_anchors("lab", "anchors.json", count=5).count == 5
    assert load_anchors(Path("anchors.json")) == file


@pytest.mark.parametrize(
    ("tier", "count", "total"), [("cpu", None, 216), ("gpu", None, 660), ("gpu", 900, 900), ("cpu", 5000, 1164)]
)
def test_as_many_prompts_are_taken_as_asked_for_and_shipped(tier, count, total):
    assert sum(share_prompts(ANCHORS[tier], count).values()) == total


@pytest.mark.slow
def test_rows_to_replay_are_finished_and_the_others_are_counted():
    short = ["--set", "graph.anchors.max_tokens=12"]
    done = call("anchors", "--model", "lab", "--to", "replay.jsonl", "--replay", "--count", "8", *short)
    rows = read_rows("replay.jsonl")
    assert 0 < len(rows) < 8 and f"left out {8 - len(rows)} prompts: unfinished" in done.out
    assert all(list(row) == ["messages"] and row["messages"][-1]["role"] == "assistant" for row in rows)


@pytest.mark.parametrize(
    ("arguments", "cure"),
    [
        (["--to", "new.jsonl"], "add --replay"),
        (["--to", "new.json", "--replay"], ".jsonl or .parquet"),
        (["--to", "rows.json"], "name another file"),
        (["--to", "rows.jsonl", "--replay"], "name another file"),
    ],
)
def test_a_wrong_target_is_refused_before_any_work(arguments, cure):
    for name in ("rows.json", "rows.jsonl"):
        Path(name).write_text("[]")
    done = call("anchors", "--model", "lab", *arguments)
    assert done.code == 2 and cure in done.err and not Path("runs").exists()


@pytest.mark.slow
def test_no_export_holds_an_answer_that_is_cut_off():
    Path("cut.yaml").write_text(CUT)
    ran = call("run", "cut.yaml", "--stage", "refine")
    assert ran.code == 0, ran.err
    rows = refinery.open_store("cut.yaml").examples("answers")
    finished = [row.id for row in rows if not row.meta["response_unfinished"]]
    assert 0 < len(finished) < len(rows)
    done = call("export", "cut.yaml", "answers", "--to", "out.jsonl")
    assert f"left out {len(rows) - len(finished)} rows whose answers are cut off" in done.out
    for name in ("out.jsonl", "saved.jsonl", "bucket/saved.parquet"):
        assert [each for (each,) in duckdb.sql(f"SELECT refinery_id FROM '{name}'").fetchall()] == finished
    assert f"{len(rows) - len(finished)} answers that are cut off" in " ".join(ran.err.split())
    none = call("run", "cut.yaml", "--stage", "refine", "--set", "graph.answers.max_tokens=1")
    assert none.code == 2 and "raise `max_tokens`" in none.err


def test_an_unknown_model_type_is_named_in_an_intact_line():
    Path("model").mkdir()
    for file in BASE.iterdir():
        Path("model", file.name).write_bytes(file.read_bytes())
    config = json.loads(Path("model/config.json").read_text()) | {"model_type": "unheard_of"}
    Path("model/config.json").write_text(json.dumps(config))
    done = call("anchors", "--model", "./model", "--to", "anchors.json")
    assert done.code == 2 and done.err.count("./model") == 1
    assert 'its model type "unheard_of"' in done.err and 'pip install --upgrade "transformers' in done.err


@pytest.mark.parametrize(("name", "replay"), [("anchors.json", False), ("replay.jsonl", True)])
def test_no_answer_to_a_harmful_request_is_written_for_replay(name, replay):
    spec = write_anchors_spec(str(tiny_model()), Path(name), replay=replay, count=None, overrides=[], log=print)
    assert ("harmful_prompts" in {source.shipped for source in spec.all_sources.values()}) != replay
