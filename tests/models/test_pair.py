"""What is said of tuned weights and their base before anything is paid for."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import torch
from peft import LoraConfig
from safetensors.torch import load_file, save_file
from transformers import AutoModelForCausalLM, AutoTokenizer

from refinery.errors import UserError
from refinery.models import identity
from refinery.models.files.pair import EFFECTS, check_pair, find_mismatches
from refinery.models.files.reference import ModelRef
from refinery.models.settings import ModelSpec
from refinery.store.store import Store
from tests.adapters import LORAS, make_adapter, make_base
from tests.cli_tools import call
from tests.tiny import TEMPLATE

Change = Callable[[Path, Path], Any]
"""Alters the tuned folder or the base's."""


def edit(file: Path, **changes: Any) -> None:
    file.write_text(json.dumps(json.loads(file.read_text()) | changes))


def spoil(value: float, *, pickled: bool = False) -> Change:
    def change(tuned: Path, base: Path) -> None:
        (file,) = tuned.glob("*.safetensors")
        tensors = {name: tensor.half() for name, tensor in load_file(file).items()}
        tensors[max(tensors)].view(-1)[-1] = value
        file.unlink()
        torch.save(tensors, tuned / "pytorch_model.bin") if pickled else save_file(tensors, file)

    return change


def reword(template: str) -> Change:
    return lambda tuned, base: (tuned / "chat_template.jinja").write_text(template)


def add_token(tuned: Path, base: Path) -> None:
    tokenizer = AutoTokenizer.from_pretrained(base)
    tokenizer.add_tokens(["<new>"])
    tokenizer.save_pretrained(tuned)


def grow(tuned: Path, base: Path) -> None:
    add_token(tuned, base)
    model = AutoModelForCausalLM.from_pretrained(tuned)
    model.resize_token_embeddings(model.config.vocab_size + 8, mean_resizing=False)
    model.save_pretrained(tuned)


def adapt(*more: Change, config: Any = None, **settings: Any) -> Change:
    def change(tuned: Path, base: Path) -> None:
        shutil.rmtree(tuned)
        edit(make_adapter(base, tuned, config or LORAS["plain"]()) / "adapter_config.json", **settings)
        for each in more:
            each(tuned, base)

    return change


def move(share: float) -> Change:
    def change(tuned: Path, base: Path) -> None:
        torch.manual_seed(0)
        tensors = load_file(base / "model.safetensors")
        moved = {name: each + share * each.std() * torch.randn_like(each) for name, each in tensors.items()}
        save_file(moved, tuned / "model.safetensors")

    return change


def move_and_record(recorded: Callable[[Path], Path]) -> Change:
    """`recorded`: from the base's folder to the model that the manifest names."""

    def change(tuned: Path, base: Path) -> None:
        move(0.1)(tuned, base)
        manifest = {"base": identity(ModelSpec(model=str(recorded(base))))}
        (tuned / "manifest.json").write_text(json.dumps(manifest))

    return change


QUANTISED = {"quantization_config": {"quant_method": "bitsandbytes"}}
CASES: dict[str, tuple[Change, list[str], str]] = {
    "tuned": (spoil(3.0), [], ""),
    "adapter": (adapt(), [], ""),
    "reworded": (reword("{# a comment #}" + TEMPLATE), [], ""),
    "from the 4-bit release": (adapt(base_model_name_or_path="unsloth/Base-unsloth-bnb-4bit"), [], ""),
    "no config": (lambda tuned, base: (tuned / "config.json").unlink(), ["unloadable"], "config.json"),
    "of MLX": (lambda tuned, _: edit(tuned / "config.json", quantization={"group_size": 64}), ["unloadable"], "MLX"),
    "no embeddings": (adapt(add_token), ["unloadable", "other_vocabulary"], "modules_to_save"),
    "nan": (spoil(float("nan")), ["not_finite"], "earlier checkpoint"),
    "pickled infinity": (spoil(-1e9, pickled=True), ["not_finite"], "earlier checkpoint"),
    "adapter of nan": (adapt(spoil(float("nan"))), ["not_finite"], "lora_B"),
    "quantised base": (lambda _, base: edit(base / "config.json", **QUANTISED), ["quantised_base"], "unquantised"),
    "quantised": (lambda tuned, _: edit(tuned / "config.json", **QUANTISED), ["quantised"], "16 bits"),
    "narrower": (lambda tuned, _: make_base(tuned, intermediate_size=32), ["other_shapes"], "32, not 128"),
    "replicated": (
        adapt(config=LoraConfig(target_modules=["q_proj"], layer_replication=[(0, 2), (1, 2)])),
        ["other_shapes"],
        "layer_replication",
    ),
    "unrelated": (lambda tuned, _: make_base(tuned, seed=5), ["other_weights"], "its own base"),
    "moved by a fiftieth": (move(0.02), [], ""),
    "of a sibling": (move(0.1), ["distant_weights"], "cosine 0.99"),
    "far from the recorded base": (move_and_record(lambda base: base), [], ""),
    "of a recorded sibling": (
        move_and_record(lambda base: make_base(base.parent / "sibling", seed=5)),
        ["distant_weights"],
        "cosine 0.99",
    ),
    "another name": (adapt(base_model_name_or_path="org/other-4bit"), ["other_name"], "org/other"),
    "added token": (grow, ["other_vocabulary"], "resize_token_embeddings("),
    "pretrained": (lambda _, base: (base / "chat_template.jinja").unlink(), ["pretrained_base"], "wise_ft"),
    "no template": (lambda tuned, _: (tuned / "chat_template.jinja").unlink(), ["other_template"], "lacks"),
    "other template": (reword("Hello. " + TEMPLATE), ["other_template"], "chat_template.jinja"),
    "other system turn": (
        reword(TEMPLATE.replace("messages", "messages if message.role != 'system'")),
        ["other_dialogues"],
        "not compared",
    ),
}


@pytest.fixture
def pair(tmp_path) -> tuple[Path, Path]:
    base = make_base(tmp_path / "base")
    return Path(shutil.copytree(base, tmp_path / "tuned")), base


@pytest.mark.parametrize("case", CASES)
def test_each_fault_is_found_with_its_cure(pair, case):
    change, faults, words = CASES[case]
    change(*pair)
    found = list(find_mismatches(pair[0], ModelRef(str(pair[1]))))
    assert [each.fault for each in found] == faults
    assert all("\n" not in each.message for each in found) and (not found or words in found[0].message)


def test_every_fault_has_a_case():
    assert {fault for _, faults, _ in CASES.values() for fault in faults} == set(EFFECTS)


def test_unrelated_weights_are_evaluated_with_a_warning_and_not_repaired(pair):
    CASES["unrelated"][0](*pair)
    (warning,) = check_pair(pair[0], ModelRef(str(pair[1])), "eval")
    with pytest.raises(UserError) as refusal:
        check_pair(pair[0], ModelRef(str(pair[1])), "repair")
    assert str(refusal.value) == warning


def test_a_base_that_is_resized_as_the_cure_says_is_accepted(pair):
    tuned, base = pair
    grow(tuned, base)
    grow(base, base)
    assert check_pair(tuned, ModelRef(str(base)), "repair") == []


@pytest.mark.parametrize("command", ["eval", "repair"])
def test_a_refusal_is_one_line_before_anything_is_scored(pair, tmp_path, command):
    CASES["nan"][0](*pair)
    options = ["--general", "lab_sums"] if command == "eval" else []
    done = call(command, str(pair[0]), "--base", str(pair[1]), "--out", str(tmp_path / "out"), *options)
    assert done.code == 2 and "NaN" in done.err.splitlines()[-1] and "Traceback" not in done.err
    assert all(Store(file, read_only=True).scores() == [] for file in tmp_path.glob("out/*.duckdb"))


@pytest.mark.slow
def test_templates_are_equal_on_the_benchmarks_whose_prompts_they_render_alike(pair, tmp_path):
    tuned, base = pair
    reword(TEMPLATE.replace("{{ message['content'] }}", "{{ message['content'] | replace('Monday', 'day') }}"))(*pair)
    for day in ("Monday", "Friday"):
        rows = [{"question": f"What follows {each}?", "answer": "rest"} for each in ("noon", day)]
        (tmp_path / f"{day}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    files = ",".join(str(tmp_path / f"{day}.jsonl") for day in ("Monday", "Friday"))
    short = ["--set", "evaluate.max_tokens=2", "--set", "evaluate.movement=0"]
    done = call("eval", str(tuned), "--base", str(base), "--general", files, "--out", str(tmp_path / "out"), *short)
    assert done.code == 0, done.err
    scores = Store(tmp_path / "out" / "refinery.duckdb", read_only=True).scores()
    fingerprints = {
        day: {score.fingerprint for score in scores if score.benchmark == day} for day in ("Monday", "Friday")
    }
    assert {day: len(each) for day, each in fingerprints.items()} == {"Monday": 2, "Friday": 1}
