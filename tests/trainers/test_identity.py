"""Trainings that stand keep standing: fingerprints of settings that people have run."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from refinery.records import Example
from refinery.spec.catalog import METHODS, module
from trainers.job import TrainJob, directory, fingerprint, rows_digest


def one(method: str, **params: Any) -> TrainJob:
    return TrainJob(
        name=method,
        method=method,
        params=module(METHODS, method).Params(**params),
        seed=0,
        model="lab",
        examples=[Example("0", [{"role": "user", "content": "q"}], "a", "r")],
        data_fingerprint="data",
        out=Path("x"),
        base_identity="tiny",
    )


def test_fingerprints_are_those_that_users_have_stored() -> None:
    """A new key that is not off by default would cost every user a retraining."""
    assert fingerprint(one("sft")) == "fe20cc3aa9b58ac2653c56362df9081a"
    assert fingerprint(one("sft", learning_rate=1e-3, lora={"rank": 4})) == "5fdcc7822cd7f84c933aa89f6c1ef640"
    assert fingerprint(one("raft")) == "687e56054c2f3974c3d9898cada6d1f7"


def test_a_job_hashes_its_rows_once_and_a_copy_with_other_rows_has_another_fingerprint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    job, hashed = one("sft"), []
    monkeypatch.setattr("trainers.job.rows_digest", lambda rows: hashed.extend(rows) or rows_digest(rows))
    assert directory(job).name == fingerprint(job) == fingerprint(job) and hashed == job.examples
    others = [replace(job.examples[0], response="other")]
    copies = [replace(job, examples=others), replace(job, validation=others), replace(job, seed=1)]
    assert len({fingerprint(each) for each in (job, *copies)}) == 4


def test_a_switch_of_the_chat_template_is_part_of_it_where_it_is_set() -> None:
    plain, off = one("sft"), {"enable_thinking": False}
    assert fingerprint(replace(plain, chat_template_kwargs={})) == fingerprint(plain)
    assert fingerprint(replace(plain, chat_template_kwargs=off)) != fingerprint(plain)


def test_what_was_added_since_counts_once_it_is_used() -> None:
    added: list[dict[str, Any]] = [{"packing": True}, {"optimizer": "adamw_8bit"}, {"lora": {}}, {"lora": {"bits": 4}}]
    assert len({fingerprint(one("sft", **params)) for params in ({}, *added)}) == len(added) + 1
    assert fingerprint(one("sft", lora={"bits": None})) == fingerprint(one("sft", lora={}))


def test_what_is_watched_is_no_part_of_it() -> None:
    watched = one("sft", save_every=3, report_to=["tensorboard"], probe_every=2, probe_rows=4)
    assert fingerprint(watched) == fingerprint(one("sft"))


def test_what_vllm_adds_to_the_loss_is_part_of_it_and_where_it_runs_is_not() -> None:
    elsewhere = {"mode": "server", "server_base_url": "http://other", "server_timeout": 1, "group_port": 2}
    there = {"gpu_memory_utilization": 0.5, "tensor_parallel_size": 2, "enable_sleep_mode": True}
    on = fingerprint(one("grpo", vllm={}))
    assert fingerprint(one("grpo", vllm={**elsewhere, **there})) == on
    others: list[dict[str, Any]] = [
        {"importance_sampling_correction": False},
        {"importance_sampling_mode": "token_mask"},
        {"importance_sampling_clip_max": None},
        {"max_model_length": 64},
    ]
    found = {fingerprint(one("grpo", vllm=vllm)) for vllm in others}
    assert len({fingerprint(one("grpo")), on, *found}) == 6


def test_where_vllm_samples_a_students_rollouts_is_no_part_of_it() -> None:
    engine: Any = {"rollout_engine": "vllm"}
    assert fingerprint(one("sdft", **engine, vllm={"sleep": True})) == fingerprint(one("sdft", **engine))
