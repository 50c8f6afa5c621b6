"""`refinery eval --served` against real llama-server, and its judgement of answers that are written out here."""

import contextlib
import json
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from evals.serving.diagnosis import diagnose
from evals.serving.probes import Probe, measure_gap
from refinery.lab import BASE
from refinery.models.files.chat_template import switched
from refinery.models.interface import Reply
from tests import gguf_file
from tests.cli_tools import Done, call

# ---- where answers part

VOCABULARY = ["<end>", "the", "there", "y", " cat", " dog"]


@pytest.mark.parametrize(
    ("text", "finish_reason", "gap"),
    [
        ("the cat", "stop", None),
        ("the cat and more", "length", None),
        ("the dog", "stop", 0.25),
        ("there", "stop", 2.0),
        ("the", "stop", 3.0),
        ("the bird", "stop", 8.0),
    ],
)
def test_gap_is_that_of_the_token_the_server_chose(text: str, finish_reason: Any, gap: float | None):
    logits = [{1: 9.0, 2: 7.0, 0: 1.0}, {4: 5.0, 5: 4.75, 0: 2.0, 3: -3.0}]

    def decode(ids):
        return "".join(VOCABULARY[token] for token in ids)

    assert measure_gap([1, 4], logits, Reply(text, finish_reason, 0, 0), decode, [0]) == gap


# ---- the cause

SAME = Reply("It is 4.", "stop", 10, 5)


def probe(served: Reply = SAME, gap: float | None = None, turns: int = 1) -> Probe:
    return Probe([{"role": "user", "content": "?"}] * turns, SAME, served, gap)


@pytest.mark.parametrize(
    ("probes", "cause", "words"),
    [
        ([probe(), probe(Reply("It is four.", "stop", 10, 5), 0.1)] * 2, "none", "matches the local weights."),
        ([probe(Reply("It is 4.", "stop", 0, 0))], "none", "prompt tokens could not be checked"),
        ([probe(Reply("No", "stop", 11, 2), 5.0)] * 2, "template", "second BOS"),
        ([probe(), probe(Reply("It is 4.", "stop", 14, 5), turns=3)], "template", "earlier turns"),
        ([probe(), probe(Reply("It is 4.", "stop", 12, 5))], "tokenizer", "splits some prompts"),
        ([probe(Reply("It is 4.", "stop", 10, 30))] * 2, "stop_token", "past <end>"),
        ([probe(), *[probe(Reply("It is 4. Or 5.", "stop", 10, 9))] * 2], "none", "matches"),
        ([probe(Reply("It is 4.<end>", "stop", 10, 6))] * 2, "stop_token", "past <end>"),
        ([probe(), *[probe(Reply("It is", "stop", 10, 3), 5.0)] * 2], "early_stop", "stop string"),
        ([probe(), *[probe(Reply("It is 5.", "stop", 10, 5), 2.0)] * 2], "quantisation", "other tokens"),
    ],
)
def test_diagnosis_names_the_cause(probes: list[Probe], cause: str, words: str):
    diagnosis = diagnose(probes, ["<end>"])
    assert diagnosis.cause == cause and words in diagnosis.sentence


def counted(served: int, first_role: str = "user", **others: int) -> Probe:
    """Locally the prompt has 10 tokens."""
    turns = [{"role": first_role, "content": "?"}] * (1 + (first_role == "system"))
    return Probe(turns, SAME, Reply("It is 4.", "stop", served, 5), None, others)


@pytest.mark.parametrize(
    ("probes", "cause", "words"),
    [
        ([counted(6, thinking=6), counted(6, "system", thinking=6)], "thinking", "--reasoning off"),
        ([counted(14, no_thinking=14), counted(14, "system", no_thinking=14)], "thinking", "--reasoning on"),
        ([counted(6, thinking=6), counted(7, "system", thinking=6)], "template", "other prompts"),
        ([counted(4), counted(4), counted(10, "system")], "system_prompt", "leaves out"),
        ([counted(19), counted(19), counted(10, "system")], "system_prompt", "one of its own"),
        ([counted(3, no_template=3), counted(5, no_template=4), counted(6, "system")], "template", "applies none"),
    ],
)
def test_diagnosis_tells_apart_why_prompts_differ(probes: list[Probe], cause: str, words: str):
    diagnosis = diagnose(probes, ["<end>"])
    assert diagnosis.cause == cause and words in diagnosis.sentence


def test_a_loss_on_a_benchmark_is_a_fault_though_the_checks_pass():
    diagnosis = diagnose([probe()], ["<end>"], ["gsm8k"])
    assert diagnosis.cause == "quantisation" and "scores lower on gsm8k" in diagnosis.sentence


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["lab", "--general", "lab_sums"], "--base"),
        (["lab", "--base", "lab", "--served-model", "x"], "needs --served"),
        (["lab", "lab-small", "--served", "http://127.0.0.1/v1"], "name one WEIGHTS"),
        (["lab", "--served", "http://127.0.0.1/v1", "--fail-if", "general_mean < 0pp"], "leave out --fail-if"),
        (["lab", "--served", "127.0.0.1/v1"], "error: --served: "),
    ],
)
def test_options_that_do_not_fit_are_one_line(arguments: list[str], message: str, tmp_path: Path):
    done = call("eval", *arguments, "--out", str(tmp_path))
    assert done.code == 2 and message in done.err and len(done.err.splitlines()) == 1


# ---- llama-server

END = "<|done|>"
"""In place of the lab's <|end|>, at which llama.cpp stops whatever the file says."""


@pytest.fixture(scope="module")
def checkpoint(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The lab's base, with faithful.gguf beside it."""
    if not (shutil.which("llama-server") and shutil.which("llama-quantize")):
        pytest.skip("llama.cpp is not installed")
    from transformers import AutoModelForCausalLM

    folder = Path(shutil.copytree(BASE, tmp_path_factory.mktemp("serving") / "tuned"))
    for name in ("tokenizer.json", "tokenizer_config.json", "chat_template.jinja"):
        (folder / name).write_text((folder / name).read_text("utf-8").replace("<|end|>", END), "utf-8")
    model = AutoModelForCausalLM.from_pretrained(folder)
    gguf_file.write(model, folder, folder.with_name("faithful.gguf"))
    model.config.eos_token_id = model.config.pad_token_id
    gguf_file.write(model, folder, folder.with_name("endless.gguf"))
    return folder


@contextlib.contextmanager
def llama_server(file: Path, *options: str) -> Iterator[str]:
    log = file.with_suffix(".log")
    command = ["llama-server", "--offline", "--host", "127.0.0.1", "--port", "0", "-m", str(file), "-t", "1", *options]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            while not (ready := re.search(r"listening on (http://127.0.0.1:\d+)", log.read_text("utf-8", "replace"))):
                assert process.poll() is None, log.read_text("utf-8", "replace")
                time.sleep(0.05)
            yield f"{ready[1]}/v1"
        finally:
            process.kill()


def evaluate(checkpoint: Path, url: str, *options: str) -> tuple[Done, dict[str, Any]]:
    """All tests share one folder, as a user does who corrects the server and tries again."""
    out = checkpoint.with_name("out")
    done = call("eval", str(checkpoint), "--served", url, "--out", str(out), "--limit", "24", *options)
    assert done.code in (0, 1), done.err
    print(done.out)
    return done, json.loads((out / "served.json").read_text("utf-8"))


def read_scores(done: Done, benchmark: str) -> tuple[float, float]:
    """(local, served) from the table."""
    _, _, local, served, *_ = next(line for line in done.out.splitlines() if line.startswith(benchmark)).split()
    return float(local), float(served)


def results(report: dict[str, Any]) -> list[bool | None]:
    return [check["passed"] for check in report["checks"]]


@pytest.mark.slow
def test_a_faithful_copy_passes_and_a_likelihood_benchmark_is_left_out(checkpoint: Path):
    with llama_server(checkpoint.with_name("faithful.gguf")) as url:
        done, report = evaluate(checkpoint, url, "--general", "lab_facts,lab_choice")
    assert (done.code, report["cause"], results(report)) == (0, "none", [True, True, True])
    assert read_scores(done, "lab_facts") == (100.0, 100.0)
    assert report["left_out"] == ["lab_choice"] and "lab_choice is left out" in done.out


@pytest.mark.slow
def test_a_wrong_template_is_named(checkpoint: Path):
    with llama_server(checkpoint.with_name("faithful.gguf"), "--chat-template", "chatml") as url:
        done, report = evaluate(checkpoint, url, "--general", "lab_facts")
    assert (done.code, report["cause"]) == (1, "template") and "the chat template" in done.out.splitlines()[-1]
    local, served = read_scores(done, "lab_facts")
    assert served < local


@pytest.mark.slow
def test_a_server_that_thinks_is_named_and_the_cure_works(checkpoint: Path, tmp_path: Path):
    from transformers import AutoModelForCausalLM

    folder = Path(shutil.copytree(checkpoint, tmp_path / "tuned"))
    template = (folder / "chat_template.jinja").read_text("utf-8")
    template += "{% if add_generation_prompt and not enable_thinking %}<think></think>{% endif %}"
    (folder / "chat_template.jinja").write_text(switched(template, {"enable_thinking": False}), "utf-8")
    (folder / "Modelfile").write_text('SYSTEM """Answer as the clerk of a small clinic would."""\n', "utf-8")
    file = gguf_file.write(AutoModelForCausalLM.from_pretrained(folder), folder, tmp_path / "thinks.gguf")
    with llama_server(file, "--reasoning", "on") as url:
        assert evaluate(folder, url)[1]["cause"] == "thinking"
    with llama_server(file, "--reasoning", "off") as url:
        done, report = evaluate(folder, url)
    assert results(report)[0] and "does not add the system prompt" in done.out


@pytest.mark.slow
def test_a_delivered_model_does_not_think_though_the_server_turns_it_on(checkpoint: Path, tmp_path: Path):
    from transformers import AutoModelForCausalLM, AutoTokenizer

    from trainers.named_paths import deliver_checkpoint

    trained, folder = Path(shutil.copytree(checkpoint, tmp_path / "trained")), tmp_path / "model"
    template = (trained / "chat_template.jinja").read_text("utf-8")
    template += "{% if add_generation_prompt and not enable_thinking %}<think></think>{% endif %}"
    (trained / "chat_template.jinja").write_text(switched(template, {"enable_thinking": False}), "utf-8")
    deliver_checkpoint(trained, folder)
    file = gguf_file.write(AutoModelForCausalLM.from_pretrained(folder), folder, tmp_path / "delivered.gguf")
    with llama_server(file, "--reasoning", "on") as url:
        assert results(evaluate(folder, url)[1])[0]
    asked = {"tokenize": False, "add_generation_prompt": True, "enable_thinking": True}
    prompt = AutoTokenizer.from_pretrained(folder).apply_chat_template([{"role": "user", "content": "?"}], **asked)
    assert "<think>" not in prompt and "never thinks" in (folder / "Modelfile").read_text("utf-8")


@pytest.mark.slow
def test_a_missing_stop_token_is_named(checkpoint: Path):
    with llama_server(checkpoint.with_name("endless.gguf")) as url:
        done, report = evaluate(checkpoint, url)
    assert (done.code, report["cause"], results(report)) == (1, "stop_token", [True, False, True])
    assert END in done.out.splitlines()[-1]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "cause"), [("Q8_0", "none"), ("Q4_0", "quantisation")])
def test_a_coarse_quantisation_is_named_and_a_fine_one_passes(checkpoint: Path, kind: str, cause: str):
    file = checkpoint.with_name(f"{kind}.gguf")
    command = ["llama-quantize", "--pure", str(checkpoint.with_name("faithful.gguf")), str(file), kind, "1"]
    subprocess.run(command, check=True, capture_output=True)
    with llama_server(file) as url:
        _, report = evaluate(checkpoint, url)
    assert (report["cause"], results(report)) == (cause, [True, True, cause == "none"])


@pytest.mark.slow
def test_an_adapter_is_compared_on_its_base(checkpoint: Path):
    import torch
    from peft import LoraConfig, get_peft_model
    from transformers import AutoModelForCausalLM

    adapter, model = checkpoint.with_name("lora"), AutoModelForCausalLM.from_pretrained(checkpoint)
    torch.manual_seed(0)
    adapted = get_peft_model(model, LoraConfig(r=4, lora_alpha=4, target_modules="all-linear", init_lora_weights=False))
    adapted.save_pretrained(adapter)
    merged = gguf_file.write(adapted.merge_and_unload(), checkpoint, checkpoint.with_name("merged.gguf"))
    command = ["eval", str(adapter), "--out", str(adapter.with_name("lora-out"))]
    with llama_server(merged) as url:
        assert "--base" in call(*command, "--served", url).err
        assert call(*command, "--served", url, "--base", str(checkpoint)).code == 0
    with llama_server(checkpoint.with_name("faithful.gguf")) as url:
        unmerged = call(*command, "--served", url, "--base", str(checkpoint))
    assert unmerged.code == 1 and "other weights" in unmerged.out


@pytest.mark.slow
@pytest.mark.parametrize("likelihood", ["echo", "prompt_logprobs"])
def test_likelihoods_that_llama_server_ignores_are_never_scored(checkpoint: Path, likelihood: str):
    from refinery.errors import UserError
    from refinery.models import event_loop, open_model
    from refinery.models.settings import ModelSpec

    async def score(url: str) -> None:
        entry = {"backend": "openai", "base_url": url, "likelihood": likelihood, "tokenizer": str(checkpoint)}
        async with contextlib.AsyncExitStack() as stack:
            model = open_model(ModelSpec.model_validate(entry))
            stack.push_async_callback(model.close)
            await model.loglikelihood([{"role": "user", "content": "Say hello."}], "Hello")

    with llama_server(checkpoint.with_name("faithful.gguf")) as url, pytest.raises(UserError, match="no log-prob"):
        event_loop.run(score(url))
