"""What a training run needs and what makes it fit, for models of which only the configuration is here."""

import json
from pathlib import Path
from typing import Any

import pytest
import torch

from refinery.cli.train_plan import machine_of, size_of
from refinery.errors import UserError
from refinery.models.files.reference import ModelRef
from refinery.models.local.devices import Machine
from tests.cli.test_train_verb import planned, refinery, write
from tests.gpu.twins import GIB, SHAPES, write_shapes
from tests.trainers.conftest import JobMaker, gap
from trainers.job import course, fingerprint
from trainers.memory.fitting import Workload, advise, choose_settings, fits, propose
from trainers.train import train
from trainers.watch.loop import Loop

SMALL, LARGE = "Qwen/Qwen2.5-1.5B-Instruct", "Qwen/Qwen2.5-7B-Instruct"


def card(gigabytes: float, count: int = 1) -> Machine:
    return Machine("cuda", int(gigabytes * GIB), count)


@pytest.fixture(scope="module")
def shapes(tmp_path_factory: pytest.TempPathFactory) -> dict[str, tuple[Any, ...]]:
    folders = {name: write_shapes(tmp_path_factory.mktemp("shape"), name) for name in (SMALL, LARGE)}
    return {name: (folder, *ModelRef(folder).load_shapes()) for name, folder in folders.items()}


@pytest.fixture
def workload(job: JobMaker, shapes: Any) -> Any:
    def make(name: str, method: str = "sft", **params: Any) -> Workload:
        folder, tokenizer, model = shapes[name]
        made = job(method, _model=folder, **params)
        return Workload(made, course(made, tokenizer), model)

    return make


@pytest.mark.parametrize(("name", "proposal"), [(SMALL, {"optimizer": "adamw_8bit"}), (LARGE, {"lora": True})])
def test_full_fine_tuning_does_not_fit_24_gigabytes(workload: Any, name: str, proposal: dict[str, Any]) -> None:
    chosen = choose_settings(workload(name), card(24))
    assert chosen.resident == 16 * SHAPES[name][3] and not fits(chosen.memory, 24 * GIB)
    proposed = propose([workload(name)], card(24))
    assert proposed.changes == proposal and fits(proposed.memory, 24 * GIB)


def test_choices_go_from_micro_batches_to_checkpointing_and_stop_when_it_fits(workload: Any) -> None:
    long = workload(LARGE, "sdft", lora=True, batch_size=8, max_completion_length=2048)
    changes = [choose_settings(long, card(size)).changes for size in (200, 80, 24)]
    assert changes[0] == {} and changes[1] == {"micro_batch_size": 2}
    assert changes[2]["gradient_checkpointing"] and not {"lora", "optimizer"} & changes[2].keys()


def test_sdft_of_7b_fits_one_large_gpu_with_its_average_offloaded(workload: Any) -> None:
    chosen = choose_settings(workload(LARGE, "sdft"), card(180))
    assert chosen.changes["teacher_offload"] and fits(chosen.memory, 180 * GIB)


def test_weights_are_sharded_only_if_replicas_with_their_buckets_do_not_fit(workload: Any) -> None:
    alone, replicated = (choose_settings(workload(SMALL, micro_batch_size=1), card(80, count)) for count in (1, 2))
    assert not replicated.sharded and replicated.memory - alone.memory == 4 * SHAPES[SMALL][3]
    assert fits(alone.memory, 36 * GIB) and choose_settings(workload(SMALL), card(36, 2)).sharded
    raft = choose_settings(workload(LARGE, "raft"), card(80, 4))
    assert raft.sharded and raft.resident == pytest.approx((16 / 4 + 2) * SHAPES[LARGE][3])  # the teacher is whole


def test_a_card_without_bfloat16_is_advised_to_hold_the_base_in_float16(workload: Any) -> None:
    older = Machine("cuda", 24 * GIB, native_bfloat16=False)
    assert propose([workload(LARGE, lora=True)], older).changes == {"dtype": "float16"}


def test_advice_never_names_what_is_set(workload: Any) -> None:
    assert "`lora: {rank: 8, bits: 8}`" in advise([workload(LARGE, lora={"rank": 8})], card(16))
    assert "`lora: {bits: 4}`" in advise([workload(LARGE, lora={"bits": 8})], card(9))
    assert advise([workload(LARGE, lora={"bits": 4})], card(4)).startswith("no setting makes it fit")
    assert "8bit" not in advise([workload(SMALL)], Machine("mps", 24 * GIB))


def test_vllm_in_the_training_process_leaves_less(workload: Any) -> None:
    settings = {"lora": True, "batch_size": 8, "rollout_engine": "vllm"}
    tight, asleep = (
        choose_settings(workload(LARGE, "sdft", **settings, vllm={"sleep": on}), card(48)) for on in (False, True)
    )
    assert tight.memory < asleep.memory


def test_a_pass_is_not_split_where_the_loss_depends_on_it(job: JobMaker) -> None:
    chunks = [{}, *({"rollouts_at_once": n} for n in (4, 1))]
    passes = [{}, *({"rollouts_per_pass": n} for n in (4, 2, 1))]
    assert job("grpo", loss_type="bnpo", num_generations=2).params.smaller_passes() == chunks
    assert job("grpo", num_generations=2).params.smaller_passes() == [a | b for b in chunks for a in passes]


@pytest.mark.parametrize(
    ("method", "params"),
    [
        ("sft", {}),
        pytest.param("raft", {}, marks=pytest.mark.slow),
        pytest.param(
            "grpo", {"num_generations": 2, "max_completion_length": 4, "num_iterations": 2}, marks=pytest.mark.slow
        ),
    ],
)
def test_out_of_memory_resumes_with_smaller_passes_and_the_same_weights(
    job: JobMaker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, method: str, params: dict[str, Any]
) -> None:
    params = {**params, "learning_rate": 1e-3, "max_steps": 4, "save_every": 2}
    plain, step, sizes = train(job(method, **params)), Loop.training_step, set()

    def running_out(self: Any, *args: Any, **options: Any) -> Any:
        sizes.add(self.args.per_device_train_batch_size)
        if self.state.global_step == 2 and len(sizes) == 1:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return step(self, *args, **options)

    monkeypatch.setattr(Loop, "training_step", running_out)
    retried = train(job(method, **params, _out=tmp_path / "retried"))
    assert retried.name == plain.name == fingerprint(job(method, **params)) and max(sizes) == 2 * min(sizes)
    assert json.loads((retried / "manifest.json").read_text())["resumed_at_step"] == 2
    assert gap(plain, retried) < 1e-4


def test_an_offloaded_average_teaches_the_same(job: JobMaker, tmp_path: Path) -> None:
    params = {"teacher_ema": 0.5, "skip_tokens": 0, "max_completion_length": 6}
    near, far = (train(job("sdft", **params, teacher_offload=on, _out=tmp_path / str(on))) for on in (False, True))
    assert near.name == far.name and gap(near, far) == 0


def test_the_plan_says_what_fits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shapes: Any) -> None:
    monkeypatch.chdir(tmp_path)
    path = write(tmp_path, {"methods": {"full": {"method": "sft"}, "ewc": {"method": "ewc", "prompts": "second"}}})
    assert (
        "every training run fits a GPU of 24 GiB" in refinery("train", str(path), "--plan", "--memory", "24GB").output
    )
    large = ("--set", f"model={shapes[LARGE][0]}", "--memory")
    jobs = {job["cell"]: job for job in planned(path, *large, "24GB")}
    assert jobs["full seed 0"]["memory"] > 100 * GIB and "`lora: true`" in jobs["full seed 0"]["advice"]
    assert "no setting makes it fit" in jobs["ewc seed 0"]["advice"]
    several = {job["cell"]: job for job in planned(path, *large, "4x80GB")}["full seed 0"]
    assert "FSDP2" in several["chosen"] and not several["advice"]


def test_sizes_are_read_as_gpus_are_sold() -> None:
    assert [size_of(text) for text in ("24GB", "24 GiB", "24", "0.5g")] == [24 * GIB] * 3 + [GIB // 2]
    assert machine_of("4x80GB") == card(80, 4)
    for text in ("much", "0GB", "24TB", "0x24GB"):
        with pytest.raises(UserError, match="write it as"):
            machine_of(text)
