"""The Modelfile in the chosen model's folder."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from refinery.errors import UserError
from refinery.lab import BASE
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


def deliver(checkpoint: Path) -> list[str]:
    """Return the Modelfile's instructions."""
    folder = checkpoint.parent.with_name("model")
    deliver_checkpoint(checkpoint, folder)
    return [line for line in (folder / "Modelfile").read_text().splitlines() if not line.startswith("#")]


def test_a_greedy_model_gets_its_stop_token_context_and_no_sampling(tmp_path):
    parameters = ['stop "<|end|>"', "num_ctx 512", "temperature 0", "top_k 0", "top_p 1.0", "min_p 0.0"]
    expected = ["FROM ./model.gguf", *(f"PARAMETER {each}" for each in [*parameters, "repeat_penalty 1.0"])]
    assert deliver(make_checkpoint(tmp_path, "a")) == expected


def test_saved_sampling_and_every_end_token_are_written_out(tmp_path):
    generation = {"do_sample": True, "temperature": 0.6, "top_p": 0.95, "repetition_penalty": 1.05, "eos_token_id": [0]}
    lines = deliver(make_checkpoint(tmp_path, "a", 131072, **generation))
    assert [line.removeprefix("PARAMETER ") for line in lines[1:]] == [
        *('stop "<|pad|>"', 'stop "<|end|>"', "num_ctx 8192", "temperature 0.6", "top_k 50", "top_p 0.95"),
        *("min_p 0.0", "repeat_penalty 1.05", "repeat_last_n -1"),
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
