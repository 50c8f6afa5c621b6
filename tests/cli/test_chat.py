"""`refinery chat`, against the answers of plain transformers."""

import io
import json
import shutil
from pathlib import Path

import pytest
from transformers import AutoModelForCausalLM, AutoTokenizer

from evals.harness.models import Weights
from evals.serving import conversation
from evals.serving.conversation import Answer, Conversation
from refinery.cli import chat
from refinery.lab import BASE
from refinery.spec.sections import EvaluateSpec
from tests.adapters import LORAS, make_adapter
from tests.cli_tools import call
from tests.tiny import make_tiny_model, tiny_model

SPEC = """
name: tried
model: lab
source: {path: rows.jsonl, system: Be a clerk., split: {train: 1.0}}
train:
  data: source
  defaults: {max_steps: 8, batch_size: 4, learning_rate: 0.003}
  methods: {sft: {method: sft}, other: {method: wise_ft, coefficient: 0.2}, half: {method: wise_ft}}
  select: {among: [half]}
"""


def converse(folder: Path | str, messages: list[str], system: str = "") -> list[str]:
    model, tokenizer = AutoModelForCausalLM.from_pretrained(folder), AutoTokenizer.from_pretrained(folder)
    turns = [{"role": "system", "content": system}] * bool(system)
    for message in messages:
        turns.append({"role": "user", "content": message})
        prompt = tokenizer.apply_chat_template(turns, add_generation_prompt=True, return_tensors="pt")
        ids = model.generate(**prompt, max_new_tokens=8, do_sample=False)[0, prompt["input_ids"].shape[1] :]
        turns.append({"role": "assistant", "content": tokenizer.decode(ids, skip_special_tokens=True).strip()})
    return [turn["content"] for turn in turns if turn["role"] == "assistant"]


@pytest.fixture
def printed(monkeypatch) -> list[dict[str, Answer]]:
    answers, show = [], chat._print_answers
    monkeypatch.setattr(chat, "_print_answers", lambda out, each: (answers.append(each), show(out, each)))
    return answers


@pytest.mark.slow
def test_a_run_shows_base_sft_and_the_delivered_model_with_their_own_histories(tmp_path, monkeypatch, printed):
    monkeypatch.chdir(tmp_path)
    Path("rows.jsonl").write_text(
        "".join(json.dumps({"question": f"Box {n}?", "answer": "blue"}) + "\n" for n in range(8))
    )
    Path("spec.yaml").write_text(SPEC)
    assert "has not run yet" in call("chat", "spec.yaml").err
    assert call("run", "spec.yaml", "--stage", "refine", "--stage", "train").code == 0
    messages = ["Box 3?", "What is 2 plus 5?"]
    done = call("chat", "tried", "--max-tokens", "8", "-m", messages[0], "-m", messages[1])
    assert done.code == 0 and "system prompt: Be a clerk." in done.err
    folders = {"base": BASE, "sft": "runs/tried/models/sft-seed0", "half (delivered)": "runs/tried/model"}
    assert list(printed[0]) == list(folders) and done.out.splitlines()[1].split() == " ".join(folders).split()
    for name, folder in folders.items():
        assert [answers[name].text for answers in printed] == converse(folder, messages, "Be a clerk.")
    assert 'SYSTEM """Be a clerk."""' in Path("runs/tried/model/Modelfile").read_text()
    assert "leave out --base" in call("chat", "tried", "--base", "lab").err

    shutil.rmtree(Path(folders["sft"]).resolve())
    done = call("chat", "runs/tried", "--max-tokens", "2", "-m", "Box 3?")
    assert "sft is left out" in done.err and list(printed[-1]) == ["base", "half (delivered)"]


def test_piped_lines_are_messages_and_new_forgets_the_history(monkeypatch, printed):
    monkeypatch.setattr("sys.stdin", io.StringIO("one\n\ntwo\n/new\ntwo\n/quit\nthree\n"))
    assert call("chat", f"tiny={tiny_model()}", "--max-tokens", "8").code == 0
    expected = [*converse(tiny_model(), ["one", "two"]), *converse(tiny_model(), ["two"])]
    assert [answers["tiny"].text for answers in printed] == expected and expected[1] != expected[2]


def test_an_adapter_answers_beside_the_base_that_it_names(tmp_path, printed):
    adapter = make_adapter(tiny_model(), tmp_path / "mine", LORAS["plain"]())
    assert call("chat", str(adapter), "--max-tokens", "8", "-m", "one").code == 0
    AutoTokenizer.from_pretrained(tiny_model()).save_pretrained(adapter)
    assert [answer.text for answer in printed[0].values()] == converse(tiny_model(), ["one"]) + converse(
        adapter, ["one"]
    )
    config = adapter / "adapter_config.json"
    config.write_text(config.read_text().replace(str(tiny_model()), "/gone"))
    done = call("chat", str(adapter))
    assert done.code == 2 and "--base" in done.err


def test_a_name_that_is_neither_run_nor_weights_is_one_line(tmp_path):
    done = call("chat", str(tmp_path / "nothing"))
    assert done.code == 2 and len(done.err.splitlines()) == 1 and "no folder" in done.err


def test_answers_stay_text_and_follow_each_other_in_a_narrow_terminal(capsys):
    answers = {"a": Answer("[red]x\x1b[2J", "cut"), "b": Answer("y")}
    chat._print_answers(chat.console(30), answers)
    assert capsys.readouterr().out.split() == ["a", "[red]x␛[2J", "[cut]", "b", "y"]


def test_the_oldest_exchanges_go_when_the_context_is_full():
    talk = Conversation({"tiny": Weights(str(tiny_model()), EvaluateSpec())}, max_tokens=8)
    long = "9 " * 150
    talk.ask(long)
    second = talk.ask(long)["tiny"]
    assert "first 1 exchanges" in second.note and second.text == converse(tiny_model(), [long])[0]
    assert "its context holds 512" in talk.ask(long * 2)["tiny"].note


def test_models_that_do_not_fit_together_are_loaded_in_turn(tmp_path, monkeypatch):
    monkeypatch.setattr(conversation, "RESIDENT_SHARE", 0)
    folders = {"chat": tiny_model(), "pretrained": make_tiny_model(tmp_path, seed=1, template=False)}
    talk = Conversation({name: Weights(str(path), EvaluateSpec()) for name, path in folders.items()}, max_tokens=8)
    answers = talk.ask("one")
    assert not talk.all_fit and list(talk._loaded) == ["pretrained"]
    assert answers["chat"].text == converse(tiny_model(), ["one"])[0] and answers["pretrained"].text
