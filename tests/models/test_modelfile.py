"""The Modelfile in the chosen model's folder."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from transformers import AutoModelForCausalLM, AutoTokenizer

from refinery.errors import UserError
from refinery.lab import BASE
from refinery.models.files.asking import find_shared_system
from refinery.models.files.go_template import find_frame
from refinery.models.files.modelfile import read_system
from refinery.records import Example
from tests import gguf_file
from tests.cli_tools import call
from trainers.folder import MANIFEST
from trainers.named_paths import deliver_checkpoint

pytestmark = pytest.mark.slow


def make_checkpoint(folder: Path, name: str, context: int = 512, **generation: Any) -> Path:
    path = Path(shutil.copytree(BASE, folder / "checkpoints" / name))
    (path / MANIFEST).write_text(json.dumps({"fingerprint": name}))
    changes = {"config.json": {"max_position_embeddings": context}, "generation_config.json": generation}
    for file, settings in changes.items():
        (path / file).write_text(json.dumps(json.loads((path / file).read_text()) | settings))
    return path


def deliver(checkpoint: Path, system: str = "") -> list[str]:
    """Return the Modelfile's instructions, without the template."""
    folder = checkpoint.parent.with_name("model")
    deliver_checkpoint(checkpoint, folder, system)
    lines = (folder / "Modelfile").read_text().splitlines()
    return [line for line in lines if not line.startswith(("#", "TEMPLATE", "{{"))]


def test_weights_whose_checkpoint_was_deleted_give_way_unless_a_file_was_added(tmp_path):
    deliver(earlier := make_checkpoint(tmp_path, "earlier"))
    shutil.rmtree(earlier)
    later, converted = make_checkpoint(tmp_path, "later", context=256), tmp_path / "model" / "model.gguf"
    converted.write_text("converted")
    with pytest.raises(UserError, match=r"model\.gguf was added"):
        deliver(later)
    converted.unlink()
    assert "PARAMETER num_ctx 256" in deliver(later)


def test_a_greedy_model_gets_its_stop_token_context_and_no_sampling(tmp_path):
    parameters = ['stop "<|end|>"', "num_ctx 512", "temperature 0", "top_k 0", "top_p 1.0", "min_p 0.0"]
    expected = ["FROM ./model.gguf", *(f"PARAMETER {each}" for each in [*parameters, "repeat_penalty 1.0"])]
    assert deliver(make_checkpoint(tmp_path, "a")) == expected


def test_saved_sampling_and_every_end_token_are_written_out(tmp_path):
    generation = {"do_sample": True, "temperature": 0.6, "top_p": 0.95, "repetition_penalty": 1.05, "eos_token_id": [0]}
    lines = deliver(make_checkpoint(tmp_path, "a", 131072, **generation))
    assert [line.removeprefix("PARAMETER ") for line in lines[1:]] == [
        *('stop "<|pad|>"', 'stop "<|end|>"', "num_ctx 8192", "temperature 0.6", "top_k 50", "top_p 0.95"),
        *("min_p 0.0", "repeat_penalty 1.05", "repeat_last_n 8192"),
    ]


def test_an_end_token_cannot_add_an_instruction(tmp_path):
    checkpoint = make_checkpoint(tmp_path, "a")
    for name in ("tokenizer.json", "tokenizer_config.json"):
        (checkpoint / name).write_text((checkpoint / name).read_text().replace("<|end|>", '\\"\\nSYSTEM hi'))
    assert not any(line.startswith(("SYSTEM", "PARAMETER stop")) for line in deliver(checkpoint))


def test_other_weights_replace_the_modelfile_unless_it_was_edited(tmp_path):
    first, second = make_checkpoint(tmp_path, "a"), make_checkpoint(tmp_path, "b", 256)
    deliver(first)
    assert "PARAMETER num_ctx 256" in deliver(second)
    with (tmp_path / "model" / "Modelfile").open("a") as file:
        file.write("SYSTEM Be kind.\n")
    assert deliver(second)[-1] == "SYSTEM Be kind."
    with pytest.raises(UserError, match="Modelfile was added"):
        deliver(first)


@pytest.mark.parametrize(
    ("system", "is_held"), [('Say "yes".\nFROM here', True), ('a"""\nFROM there', False), ('Say "yes"', False)]
)
def test_a_system_prompt_is_written_only_if_it_stays_text(tmp_path, system, is_held):
    deliver(make_checkpoint(tmp_path, "a"), system)
    assert read_system(tmp_path / "model") == system * is_held
    assert ("cannot hold" in (tmp_path / "model" / "Modelfile").read_text()) != is_held


@pytest.mark.parametrize(("systems", "shared"), [("aa", "a"), ("ab", ""), ("a ", ""), (" a", ""), ("", "")])
def test_only_a_system_prompt_of_all_rows_is_shared(systems, shared):
    chats = [
        [{"role": "system", "content": each}] * (each != " ") + [{"role": "user", "content": "?"}] for each in systems
    ]
    assert find_shared_system(Example("", chat, "", "") for chat in chats) == shared


# ---- the template

TURNS = "{% for m in messages %}<|user|>{{ m.role }}\n{{ m.content }}<|end|>\n{% endfor %}<|assistant|>"
TEMPLATES = {
    "default system": "{% if messages[0].role != 'system' %}<|user|>system\nYou are Ada.<|end|>\n{% endif %}" + TURNS,
    "no thinking": TURNS + "{% if not enable_thinking %}<think>\n\n</think>\n\n{% endif %}",
    "no system turn": "{% if messages[0].role == 'system' %}{{ raise_exception('no') }}{% endif %}" + TURNS,
    "marks of Go": TURNS + '{{ \' {{ .Prompt }} """ \\\\ é\\t\' }}',
}
ROUND = [{"role": "user", "content": "One?"}, {"role": "assistant", "content": "Two."}]
CHATS = [[*system, *ROUND * n, ROUND[0]] for system in ([], [{"role": "system", "content": "Count."}]) for n in (0, 3)]


@pytest.mark.parametrize(
    "template", ["{% for m in messages %}{{ loop.index }} {{ m.content }}{% endfor %}", "{{ messages[-1].content }}"]
)
def test_a_template_that_is_more_than_fixed_text_is_not_translated(tmp_path, template):
    checkpoint = make_checkpoint(tmp_path, "a")
    (checkpoint / "chat_template.jinja").write_text(template)
    deliver(checkpoint)
    text = (tmp_path / "model" / "Modelfile").read_text()
    assert "\nTEMPLATE" not in text and "no equivalent in Go" in text


@pytest.mark.parametrize("adds_bos", [False, True])
def test_the_template_gives_bos_only_if_the_server_does_not(adds_bos):
    tokenizer = AutoTokenizer.from_pretrained(BASE, chat_template="{{ bos_token }}" + TURNS)
    tokenizer.add_bos_token = adds_bos
    frame = find_frame(tokenizer)
    assert frame and frame.opening == "<|bos|>" * (not adds_bos) + "<|user|>user\n"


@contextlib.contextmanager
def running_ollama(home: Path) -> Iterator[str]:
    log = home / "ollama.log"
    environment = os.environ | {"HOME": str(home), "OLLAMA_HOST": "127.0.0.1:0", "OLLAMA_NO_CLOUD": "1"}
    with (
        log.open("w") as output,
        subprocess.Popen(["ollama", "serve"], env=environment, stderr=output, stdout=output) as process,
    ):
        try:
            while not (ready := re.search(r"Listening on (127.0.0.1:\d+)", log.read_text())):
                assert process.poll() is None, log.read_text()
                time.sleep(0.05)
            yield f"http://{ready[1]}"
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def ollama(tmp_path_factory) -> Iterator[str]:
    if not shutil.which("ollama"):
        pytest.skip("Ollama is not installed")
    with running_ollama(tmp_path_factory.mktemp("ollama")) as url:
        yield url


def create(url: str, folder: Path) -> None:
    gguf_file.write(AutoModelForCausalLM.from_pretrained(folder), folder, folder / "model.gguf")
    environment = os.environ | {"OLLAMA_HOST": url, "HOME": str(folder.parent)}
    subprocess.run(["ollama", "create", "tuned"], cwd=folder, env=environment, check=True, capture_output=True)


def render_in_ollama(url: str, chat: list[dict[str, str]]) -> str:
    body = json.dumps({"model": "tuned", "messages": chat, "stream": False, "_debug_render_only": True}).encode()
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/api/chat", body) as response:
        return json.load(response)["_debug_info"]["rendered_template"]


@pytest.mark.parametrize("name", TEMPLATES)
def test_ollama_renders_the_prompts_of_training(ollama, tmp_path, name):
    checkpoint = make_checkpoint(tmp_path, "a")
    (checkpoint / "chat_template.jinja").write_text(TEMPLATES[name])
    deliver(checkpoint)
    assert ("--reasoning off" in (tmp_path / "model" / "Modelfile").read_text()) == (name == "no thinking")
    create(ollama, tmp_path / "model")
    tokenizer = AutoTokenizer.from_pretrained(checkpoint)
    for chat in CHATS:
        expected = chat
        if name == "no system turn" and chat[0]["role"] == "system":
            expected = [{"role": "user", "content": "Count.\n\nOne?"}, *chat[2:]]
        assert render_in_ollama(ollama, chat) == tokenizer.apply_chat_template(expected, tokenize=False)


def test_ollama_passes_the_check_with_the_system_prompt_of_training(ollama, tmp_path):
    system, folder = 'Say "yes".\nFROM here', tmp_path / "model"
    deliver(make_checkpoint(tmp_path, "a"), system)
    create(ollama, folder)
    assert system in render_in_ollama(ollama, CHATS[0])
    done = call(
        "eval", str(folder), "--served", f"{ollama}/v1", "--served-model", "tuned", "--out", str(tmp_path / "o")
    )
    assert done.code == 0 and "does not add the system prompt" not in done.out, done.out + done.err
