"""Choosing a device, explaining a GPU that torch cannot use, and giving memory back. Needs no stand-in GPU."""

import gc
import os
import types
import weakref
from pathlib import Path
from typing import Any

import pytest
import torch
from transformers import AutoConfig, Gemma3Config

from refinery.errors import UserError
from refinery.models.local.devices import Machine, arithmetic, is_out_of_memory, using_device
from refinery.plan.doctor_devices import device_findings, explain_missing_cuda
from refinery.spec.spec import Spec
from tests.trainers.conftest import JobMaker, examples, job
from trainers import train as training
from trainers.watch.loop import Loop

__all__ = ["examples", "job"]

HEADER = "| NVIDIA-SMI 550.54.15              Driver Version: 550.54.15      CUDA Version: 12.4     |"


def test_the_cpu_is_taken_only_within_the_block(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    with using_device("cpu"), using_device("auto"):
        assert arithmetic() == (torch.device("cpu"), torch.float32)
    assert arithmetic(dtype="float32")[0].type == "cuda"


def test_a_gpu_that_was_asked_for_is_not_replaced_by_the_cpu(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    with using_device("cuda"), pytest.raises(UserError, match="torch sees no such GPU"):
        arithmetic()


@pytest.mark.parametrize(
    ("shown", "built_for", "visible", "cause"),
    [
        (HEADER, "13.0", None, "built for CUDA 13.0, and driver 550.54.15 supports CUDA 12.4"),
        (HEADER, None, None, "built without CUDA"),
        (HEADER, "12.8", "", "hides every GPU"),
        (HEADER, "12.8", None, "cannot open driver"),
        ("NVIDIA-SMI has failed because it couldn't communicate with the NVIDIA driver.", "13.0", None, "no driver"),
    ],
)
def test_a_missing_gpu_is_explained(shown: str, built_for: str | None, visible: str | None, cause: str) -> None:
    assert cause in explain_missing_cuda(shown, built_for, visible)[0]


@pytest.mark.parametrize(("device", "level"), [("auto", "warn"), ("cuda", "fail"), ("cpu", "ok")])
def test_doctor_notices_an_unusable_gpu(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, device: str, level: str
) -> None:
    (program := tmp_path / "nvidia-smi").write_text(f"#!/bin/sh\necho '{HEADER}'\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    (finding,) = device_findings(Spec.model_validate({"name": "a", "device": device, "evaluate": {}}))
    assert finding.level == level and ("torch sees no GPU" in finding.message) == (device != "cpu")


def test_out_of_memory_is_known_on_every_device() -> None:
    wrapped = UserError("model x: it cannot be loaded")
    wrapped.__cause__ = torch.OutOfMemoryError("CUDA out of memory.")
    on_apple = RuntimeError("MPS backend out of memory (MPS allocated: 17.44 GB, max allowed: 18.13 GB).")
    assert is_out_of_memory(wrapped) and is_out_of_memory(on_apple)
    assert not is_out_of_memory(RuntimeError("shapes cannot be multiplied"))


@pytest.mark.parametrize("fails", [False, True])
def test_a_training_run_leaves_no_model_behind(job: JobMaker, monkeypatch: pytest.MonkeyPatch, fails: bool) -> None:
    models, step = [], Loop.training_step

    def watched(self: Any, *args: Any, **options: Any) -> Any:
        models.append(weakref.ref(self.model))
        if fails:
            raise ValueError("a bug")
        return step(self, *args, **options)

    monkeypatch.setattr(Loop, "training_step", watched)
    gc.disable()
    try:
        if fails:
            with pytest.raises(ValueError, match="a bug") as caught:
                training.train(job("sft", max_steps=1))
            assert caught.value.__traceback__ is not None  # held, as a notebook holds it
        else:
            training.train(job("sft", max_steps=1))
        assert models and models[0]() is None
    finally:
        gc.enable()


def test_vllm_in_the_training_process_is_shut_down(job: JobMaker, monkeypatch: pytest.MonkeyPatch) -> None:
    """The attributes and variables are those of TRL's VLLMGeneration and vLLM's LLM."""
    calls, build = [], training._trainer

    def with_engine(*arguments: Any) -> Any:
        made, core = build(*arguments), types.SimpleNamespace(shutdown=lambda: calls.append("shutdown"))
        engine = types.SimpleNamespace(llm_engine=types.SimpleNamespace(engine_core=core))
        made[0].vllm_generation = types.SimpleNamespace(llm=engine)
        os.environ.update(RANK="0", LOCAL_RANK="0", WORLD_SIZE="1")
        return made

    monkeypatch.setattr(training, "_trainer", with_engine)
    training.train(job("sft", max_steps=1))
    assert calls == ["shutdown"] and "LOCAL_RANK" not in os.environ


def test_float16_is_refused_without_a_scaler_and_for_families_that_overflow(job: JobMaker) -> None:
    one = job("sft", dtype="float16")
    with pytest.raises(UserError, match=r"needs an NVIDIA GPU; set `dtype: auto`"):
        training.train(one)
    with pytest.raises(UserError, match="overflows in float16"):
        training._check_float16(one, Gemma3Config(), torch.device("cuda"))


@pytest.mark.parametrize(
    ("family", "dtype"),
    [*((each, "auto") for each in ("gemma4", "qwen3_5", "qwen3_5_moe", "qwen3_moe", "gpt_oss")), ("qwen3", "float16")],
)
def test_a_t4_takes_float16_only_for_families_that_do_not_overflow(family: str, dtype: str) -> None:
    assert Machine("cuda", 2**34, native_bfloat16=False).choose_fast_dtype(AutoConfig.for_model(family)) == dtype
