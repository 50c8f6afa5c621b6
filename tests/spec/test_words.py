"""Other tools' words lead to ours, and every word that they lead to is one of a spec."""

from pathlib import Path

import pytest

from refinery.errors import did_you_mean
from refinery.models.settings import ModelSpec
from refinery.spec import catalog
from refinery.spec.load import load_spec
from refinery.spec.problems import SpecErrors
from refinery.spec.sections import EvaluateSpec, MethodSpec, StepSpec, TrainSpec
from refinery.spec.spec import Spec
from refinery.spec.words import OTHERS, hint, key_hint, meant
from trainers.params import LoraParams

SFT = [*catalog.module(catalog.METHODS, "sft").Params.model_fields, "method", "data"]


@pytest.mark.parametrize(
    ("word", "ours"),
    [
        ("lr", "learning_rate"),
        ("num_train_epochs", "epochs"),
        ("per_device_train_batch_size", "micro_batch_size"),
        ("gradient_accumulation_steps", "batch_size"),
        ("max_seq_length", "max_length"),
        ("cutoff_len", "max_length"),
        ("lr_scheduler_type", "schedule"),
        ("Learning-Rate", "learning_rate"),
        ("learning_rte", "learning_rate"),
        ("lora_r", "lora.rank"),
        ("bf16", "dtype"),
        ("neftune_noise_alpha_of_none", ""),
    ],
)
def test_words_of_other_trainers(word: str, ours: str) -> None:
    assert meant(word, SFT) == ours


def test_a_word_means_what_there_is() -> None:
    assert meant("dataset", Spec.model_fields) == "source" and meant("dataset", ["method", "data"]) == "data"
    assert hint("lora_r", SFT) == ' (did you mean "lora: {rank: ...}"?)'
    assert hint("zzz", ["a", "b"]) == " (there are: a, b)" and hint("zzz", []) == " (there are none)"
    assert hint("3", ["a"]) == " (there are: a)" and "0.3" in key_hint("3", ["a"])
    assert did_you_mean("ＯＰＥＮＡＩ", ["vllm", "openai"]) == ' (did you mean "openai"?)'


def test_every_word_that_others_lead_to_exists() -> None:
    known = {"op", "from", *LoraParams.model_fields}
    for model in (Spec, ModelSpec, StepSpec, MethodSpec, TrainSpec, EvaluateSpec):
        known |= set(model.model_fields)
    for package in (catalog.OPS, catalog.METHODS):
        for name in catalog.names(package):
            known |= {name, *catalog.module(package, name).Params.model_fields}
    known |= {"path", "hub", "limit", "answer"}  # of a source
    assert {part for ours in OTHERS for part in ours.split(".")} <= known


def test_defaults_and_grids_know_them_too(tmp_path: Path) -> None:
    text = "source: {{lab: clinic}}\ntrain: {{{}, methods: {{a: {{method: sft}}}}}}\n"
    for part in ("defaults: {lr: 1e-4}", "tune: {lr: [1e-4]}"):
        (tmp_path / "a.yaml").write_text(text.format(part))
        with pytest.raises(SpecErrors, match='did you mean "learning_rate"'):
            load_spec(tmp_path / "a.yaml")


@pytest.mark.parametrize(
    ("word", "ours"),
    [
        ("Fusion", "fuse"),
        ("cosine", "semantic_filter"),
        ("semantic", "semantic_filter"),
        ("filter_language", "language_filter"),
        ("check", "check_answer"),
        ("rewriting", "rewrite"),
        ("concat", "mix"),
        ("deduplication", "deduplicate"),
    ],
)
def test_guessed_names_of_operations(word: str, ours: str) -> None:
    assert meant(word, catalog.names(catalog.OPS)) == ours


@pytest.mark.parametrize("package", [catalog.OPS, catalog.METHODS])
def test_a_name_like_no_other_gets_the_whole_list(package: str) -> None:
    names = list(catalog.names(package))
    assert hint("qqq", names) == f" (there are: {', '.join(names)})"
