"""Weights that FSDP2 or ZeRO splits over two processes end as those of one process that has them whole."""

import json
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest
from transformers import AutoModelForCausalLM

from tests.trainers import split_processes, together, two_processes, zero_processes
from tests.trainers.conftest import JobMaker, gap
from tests.trainers.test_train import tied
from tests.trainers.two_processes import STEADY
from trainers.job import directory

__all__ = ["tied"]


@pytest.mark.slow
@pytest.mark.parametrize(("method", "params"), [
    ("sft", {}),
    ("raft", {}),
    ("raft", {"lora": {"rank": 4}}),
    ("gkd", {"teacher_prompt": "{{ question }} {{ answer }}"}),
    ("sdft", {"teacher_ema": 0.5, "skip_tokens": 0}),
    ("sdft", {"teacher_ema": 0.5, "skip_tokens": 0, "lora": {"rank": 4}, "teacher_offload": True}),
])  # fmt: skip
def test_split_weights_end_as_whole_ones(job: JobMaker, tmp_path: Path, method: str, params: dict[str, Any]) -> None:
    drawn = {} if method == "sft" else {"max_completion_length": 8}
    folders = []
    for work, processes in ((two_processes.work, 1), (split_processes.work, 2)):
        one = job(method, learning_rate=1e-3, **drawn, **params, _out=tmp_path / str(processes))
        ended = together.run(work, one, processes)
        assert ended.codes == [0] * processes, ended.said
        folders.append(directory(one))
    assert gap(*folders) < STEADY
    model, loading = AutoModelForCausalLM.from_pretrained(folders[1], output_loading_info=True)
    assert not loading["missing_keys"] and not loading["unexpected_keys"] and model is not None
    assert (folders[1] / "adapter").exists() == ("lora" in params)


AVERAGED = {"teacher_ema": 0.5, "skip_tokens": 0, "max_completion_length": 8}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("zero", "method", "params"),
    [
        (0, "sdft", AVERAGED),
        (2, "sdft", AVERAGED),
        (3, "sdft", AVERAGED),
        (3, "raft", {}),
        (3, "gem", {}),
        (3, "raft", {"lora": {"rank": 4}}),
    ],
)
def test_a_split_training_that_died_ends_as_a_whole_one(job, tmp_path, zero, method, params):
    if zero and not find_spec("deepspeed"):
        pytest.skip("make test-zero runs it with DeepSpeed")
    work, how = (zero_processes.work, {"stage": zero}) if zero else (split_processes.work, {})
    whole, split = (job(method, learning_rate=1e-3, save_every=1, **params, _out=tmp_path / name) for name in "ab")
    assert together.run(two_processes.work, whole, 1).codes == [0]
    died = together.run(work, split, 2, dies_at=2, **how)
    assert 9 in died.codes, died.said
    ended = together.run(work, split, 2, **how)
    assert ended.codes == [0, 0], ended.said
    assert json.loads((directory(split) / "manifest.json").read_text())["resumed_at_step"] == 1
    assert gap(directory(whole), directory(split)) < STEADY


@pytest.mark.slow
def test_what_one_gpu_has_no_room_for_is_split_unasked(job: JobMaker, tmp_path: Path) -> None:
    folders = []
    for work, processes, options in ((two_processes.work, 1, {}), (split_processes.work, 2, {"unasked": True})):
        one = job("sft", learning_rate=1e-3, _out=tmp_path / str(processes))
        ended = together.run(work, one, processes, **options)
        assert ended.codes == [0] * processes, ended.said
        folders.append(directory(one))
    assert gap(*folders) < STEADY
    assert "the weights sharded over all GPUs (FSDP2)" in ended.said


@pytest.mark.slow
@pytest.mark.parametrize("lora", [None, {"rank": 4}])
def test_tied_weights_are_gathered_too(job: JobMaker, tmp_path: Path, tied: str, lora: Any) -> None:
    one = job("sft", learning_rate=1e-3, lora=lora, _model=tied, _out=tmp_path / "split")
    alone = job("sft", learning_rate=1e-3, lora=lora, _model=tied, _out=tmp_path / "alone")
    for each, work, processes in ((one, split_processes.work, 2), (alone, two_processes.work, 1)):
        ended = together.run(work, each, processes)
        assert ended.codes == [0] * processes, ended.said
    assert gap(directory(alone), directory(one)) < 1e-4  # a tenth of a step; an adapter's rounding comes to 1e-5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "params", "said"),
    [
        ("l2sp", {}, "FSDP splits the weights, which penalties on weights do not support"),
        ("raft", {"gradients_every": 1}, "FSDP splits the weights, which gradients that are compared do not support"),
        ("sft", {"probe_every": 1}, "FSDP splits the weights, which probes do not support"),
    ],
)
def test_what_needs_whole_weights_says_so(job: JobMaker, method: str, params: dict[str, Any], said: str) -> None:
    ended = together.run(split_processes.work, job(method, **params), 2)
    assert all(ended.codes) and said in ended.said
