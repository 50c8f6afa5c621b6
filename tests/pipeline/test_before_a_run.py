"""What a run checks before its first stage: memory, and the benchmarks' data."""

import json
import socket
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import datasets
import pytest
import yaml

from refinery import lab
from refinery.errors import UserError
from refinery.models.local.devices import Machine, format_bytes
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.pipeline.run import STAGES, _check_before
from refinery.plan.outlines import list_jobs
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.cli_tools import call
from tests.gpu.twins import GIB, SHAPES, write_shapes
from trainers.memory import check as memory_check
from trainers.memory import host as host_check

TRAIN = {"defaults": {"max_steps": 1, "batch_size": 2}, "methods": {"sft": {"method": "sft"}}}


def write_spec(**keys: Any) -> Any:
    Path("spec.yaml").write_text(
        yaml.safe_dump({"model": "lab-small", "source": {"lab": "clinic", "limit": 8}, **keys})
    )
    return load_spec("spec.yaml")


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def work(spec, stages=("refine", "train")):
    return [(point, list_jobs(point.spec, stages)) for point in spec.points]


def pretend(monkeypatch: pytest.MonkeyPatch, device: str, memory: float) -> None:
    monkeypatch.setattr(memory_check, "training_machine", lambda processes: Machine(device, int(memory)))
    monkeypatch.setattr(memory_check, "free_memory", lambda device: None)


@pytest.mark.parametrize(
    ("device", "gigabytes", "lora", "levels"),
    [
        ("cuda", 24, False, ["fail", "warn"]),  # 7B weights take 28 GiB if they must be scored in float32
        ("cuda", 24, True, ["ok", "ok"]),
        ("cuda", 12, {"bits": 4}, ["ok", "fail"]),
        ("cuda", 130, False, ["warn", "ok"]),
        ("cpu", 24, False, ["warn", "warn"]),
    ],
)
def test_only_what_cannot_fit_a_gpu_is_refused(
    monkeypatch: Any, device: str, gigabytes: int, lora: Any, levels: list[str]
) -> None:
    pretend(monkeypatch, device, gigabytes * GIB)
    model = write_shapes(Path("model").absolute(), "Qwen/Qwen2.5-7B-Instruct")
    spec = write_spec(model=model, train={**TRAIN, "defaults": {"lora": lora}}, evaluate={"domain": ["heldout"]})
    assert [finding.level for finding in memory_check.check_memory(spec, work(spec), None)] == levels
    assert not list(memory_check.check_memory(spec, work(spec, ["refine"]), None, ["refine", "report"]))


@pytest.mark.slow
def test_what_was_trained_on_a_larger_card_is_not_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    write_spec(train=TRAIN)
    assert call("train", "spec.yaml").code == 0
    pretend(monkeypatch, "cuda", 1000)
    assert call("train", "spec.yaml").code == 0
    assert call("doctor", "spec.yaml").code == 0
    for change in ("train.defaults.batch_size=4", "train.seeds=[0, 1]", "source.limit=6"):
        for command in ("doctor", "train"):
            other = call(command, "spec.yaml", "--set", change)
            assert other.code == 2 and "training sft needs about" in other.out + other.err


@pytest.fixture
def mmlu_calls(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The subjects that were requested from the hub, which here has two questions for each."""
    calls, load = [], datasets.load_dataset
    rows = [
        {"question": f"{n} + 1?", "choices": ["1", "2", "3", "4"], "answer": n, "subject": "sums"} for n in range(2)
    ]

    def from_the_hub(path: str, name: str | None = None, **options: Any) -> Any:
        if "mmlu" not in path:
            return load(path, name, **options)
        calls.append(name)
        return datasets.DatasetDict({split: datasets.Dataset.from_list(rows) for split in ("dev", "test")})

    monkeypatch.setattr(datasets, "load_dataset", from_the_hub)
    return calls


@pytest.mark.slow
def test_benchmark_data_are_loaded_once_and_the_limit_is_explained(mmlu_calls: list[str]) -> None:
    spec = write_spec(train=TRAIN, evaluate={"general": ["mmlu"], "limit": 1, "movement": 0})
    done = call("run", "spec.yaml", "--stage", "train", "--stage", "evaluate")
    assert done.code == 0 and len(mmlu_calls) == len(set(mmlu_calls)) == 57
    assert done.err.count("`limit: 1` applies to each of its 57 tasks: 57 items") == 1
    assert {row["n"] for row in Store(spec.store_path).query("SELECT n FROM scores WHERE benchmark = 'mmlu'")} >= {57}


@pytest.mark.slow
@pytest.mark.parametrize("items", [5, 60])
def test_a_limit_by_benchmark_counts_the_items_of_all_its_tasks(mmlu_calls: list[str], items: int) -> None:
    limits = {"mmlu": items, "lab_format": 3}
    spec = write_spec(evaluate={"general": [*limits, "lab_facts"], "limit": limits, "movement": 0})
    done = call("run", "spec.yaml", "--stage", "evaluate")
    assert done.code == 0 and "applies to each" not in done.err, done.err
    rows = Store(spec.store_path).query("SELECT benchmark, max(n) AS n FROM scores GROUP BY ALL")
    assert {row["benchmark"]: row["n"] for row in rows}.items() >= (
        limits | {"lab_facts": len(lab.items("lab_facts"))}
    ).items()


def test_a_limit_for_a_benchmark_that_is_not_asked_is_refused() -> None:
    with pytest.raises(UserError, match="there is no lab_fact among the benchmarks"):
        write_spec(evaluate={"general": ["lab_facts"], "limit": {"lab_fact": 3}})


def test_unavailable_benchmark_data_stop_the_run_before_training(monkeypatch: pytest.MonkeyPatch) -> None:
    def unreachable(*_: Any, **__: Any) -> Any:
        raise ConnectionError("the hub cannot be reached")

    monkeypatch.setattr(datasets, "load_dataset", unreachable)
    spec = write_spec(train=TRAIN, evaluate={"general": ["gsm8k"]})
    done = call("run", "spec.yaml")
    assert done.code == 2 and "cannot be reached" in done.err and not Store(spec.store_path).checkpoints()


@pytest.mark.slow
def test_a_failed_distance_costs_no_report(monkeypatch: pytest.MonkeyPatch) -> None:
    def failing(*_: Any) -> None:
        raise TypeError("no float64 here")

    monkeypatch.setattr("evals.measures.movement.distance", failing)
    write_spec(checkpoints={"same": ["lab-small"]}, evaluate={"domain": ["heldout"], "max_tokens": 2})
    done = call("run", "spec.yaml")
    assert done.code == 0 and "not measured: TypeError: no float64 here" in done.err
    assert Path("runs/spec/report.html").exists()


def test_a_password_in_a_rollout_server_s_address_is_not_stored() -> None:
    vllm = {"mode": "server", "server_base_url": "http://me:s3cret-pass-word@127.0.0.1:1"}
    spec = write_spec(train={"methods": {"grpo": {"method": "grpo", "vllm": vllm, "lora": {"layers": ["none"]}}}})
    assert call("train", "spec.yaml").code == 2  # for the layers, before the server is called
    (row,) = Store(spec.store_path).checkpoints()
    assert "127.0.0.1" in json.dumps(row["params"])
    assert not [file for file in Path("runs").rglob("*") if file.is_file() and b"s3cret" in file.read_bytes()]


def test_a_teacher_that_is_not_there_is_left_to_its_training_run() -> None:
    Path("empty").mkdir()
    spec = write_spec(train={"methods": {"gkd": {"method": "gkd", "teacher": {"model": "./empty"}}}})
    (finding,) = memory_check.check_memory(spec, work(spec), None)
    assert finding.level == "warn" and "not estimated" in finding.message


WEIGHTS = SHAPES["Qwen/Qwen2.5-7B-Instruct"][3]


@pytest.mark.parametrize(
    ("lora", "disk", "host", "missing", "expected"),
    [
        ({}, 4.5 * 4 * WEIGHTS, 32 * GIB, False, []),
        ({}, 3.5 * 4 * WEIGHTS, 32 * GIB, False, [("fail", "disk")]),
        ({"merge": False}, 1.5 * 4 * WEIGHTS, 32 * GIB, False, []),
        (False, 4.5 * 4 * WEIGHTS, 32 * GIB, False, [("warn", "disk")]),
        ({}, 1e12, 24 * GIB, False, [("warn", "memory")]),
        ({"bits": 4}, 1e12, 32 * GIB, True, [("fail", "libraries")]),
        ({}, 1e12, 32 * GIB, True, []),
    ],
)
def test_disk_host_memory_and_bitsandbytes(monkeypatch, lora, disk, host, missing, expected) -> None:
    """Two methods with two stops each are four checkpoints, and each may need float32."""
    monkeypatch.setattr(host_check, "training_machine", lambda: Machine("cuda", 80 * GIB))
    monkeypatch.setattr(host_check, "find_host_memory", lambda: host)
    monkeypatch.setattr(host_check, "find_physical_memory", lambda: host)
    monkeypatch.setattr(host_check, "find_spec", lambda name: not missing)
    monkeypatch.setattr(host_check.shutil, "disk_usage", lambda _: SimpleNamespace(free=disk))
    train = {"methods": {"a": {"method": "sft"}, "b": {"method": "dft"}}, "tune": {"stop_after": [1, 0.5]}}
    train |= {"defaults": {"lora": lora}, "select": {"among": ["a", "b"]}}
    spec = write_spec(model=write_shapes(Path("model"), "Qwen/Qwen2.5-7B-Instruct"), train=train)
    assert [(each.level, each.what) for each in host_check.check_host(spec, work(spec))] == expected


STAGED = {"stages": [{"data": "source", "name": "first"}, {"data": "source", "name": "second"}]}


@pytest.mark.parametrize(("keys", "checkpoints"), [(STAGED, 6), ({"tune": {"learning_rate": [1e-4, 1e-5]}}, 4)])
def test_every_seed_and_stage_needs_disk_but_only_the_chosen_point_gets_more_seeds(keys, checkpoints) -> None:
    train = {"methods": {"sft": {"method": "sft"}}, "seeds": [0, 1, 2], **keys}
    spec = write_spec(model=write_shapes(Path("model"), "Qwen/Qwen2.5-7B-Instruct"), train=train)
    assert host_check.estimate_host(spec, list_jobs(spec)).checkpoints == checkpoints * 4 * WEIGHTS


def test_a_container_refuses_what_a_host_only_warns_of(monkeypatch) -> None:
    monkeypatch.setattr(memory_check, "training_machine", lambda processes: Machine("cpu", 24 * GIB, is_limited=True))
    spec = write_spec(model=write_shapes(Path("model"), "Qwen/Qwen2.5-7B-Instruct"), train=TRAIN)
    (finding,) = memory_check.check_memory(spec, work(spec), None)
    assert finding.level == "fail" and "this container's 24 GiB" in finding.message


def test_a_container_refuses_activations_that_do_not_fit_beside_weights_that_do(monkeypatch) -> None:
    methods = {"sdft": {"method": "sdft", "batch_size": 512, "max_completion_length": 8000}}
    spec = write_spec(model=write_shapes(Path("model"), "smollm2"), train={"methods": methods})
    for is_limited, level in ((True, "fail"), (False, "warn")):
        machine = Machine("cpu", 8 * GIB, is_limited=is_limited)
        monkeypatch.setattr(memory_check, "training_machine", lambda processes, machine=machine: machine)
        assert [each.level for each in memory_check.check_memory(spec, work(spec), None)] == [level]


def test_a_gpu_run_is_refused_if_its_container_cannot_hold_the_weights(monkeypatch) -> None:
    monkeypatch.setattr(host_check, "training_machine", lambda: Machine("cuda", 80 * GIB))
    monkeypatch.setattr(host_check, "find_host_memory", lambda: 4 * GIB)
    monkeypatch.setattr(host_check, "find_physical_memory", lambda: 64 * GIB)
    spec = write_spec(model=write_shapes(Path("model"), "Qwen/Qwen2.5-1.5B-Instruct"), train=TRAIN)
    assert [(each.level, "its container" in each.message) for each in host_check.check_host(spec, work(spec))] == [
        ("fail", True)
    ]


STEERED = {**TRAIN, "defaults": {"max_steps": 9, "batch_size": 2, "schedule": "until_learnt", "min_epochs": 9}}
SCORED = {"general": ["lab_choice"], "limit": 2}


@pytest.mark.parametrize(("gib", "is_limited", "warnings"), [(2, True, 0), (1, False, 1)])
def test_a_run_goes_on_in_a_container_that_holds_it_and_on_any_host(monkeypatch, gib, is_limited, warnings) -> None:
    monkeypatch.setattr("refinery.pipeline.run.find_machine", lambda: Machine("cpu", gib * GIB, is_limited=is_limited))
    spec, lines = write_spec(train=STEERED, evaluate=SCORED), []
    _check_before(spec, RunContext(Store(spec.store_path), "", Progress(lines.append)), list(STAGES))
    assert sum("more than" in line for line in lines) == warnings and lines[-1].endswith("of memory")


def test_a_run_that_a_container_would_end_is_refused_before_its_first_stage(monkeypatch) -> None:
    monkeypatch.setattr("refinery.pipeline.run.find_machine", lambda: Machine("cpu", GIB, is_limited=True))
    spec = write_spec(train=STEERED, evaluate=SCORED)
    done = call("run", "spec.yaml")
    assert done.code == 2 and "more than this container's 1.0 GiB" in done.err
    assert not Store(spec.store_path).run_stages()


@pytest.mark.slow
def test_each_stages_time_and_peak_stand_beside_the_forecast_and_outlast_a_repeated_command() -> None:
    spec = write_spec(train=STEERED, evaluate=SCORED)
    assert "this takes up to" in call("run", "spec.yaml").err
    stages = {row["stage"]: row for row in Store(spec.store_path).run_stages()}
    assert all(
        row["seconds"] > 0 and row["forecast_bytes"] > GIB and row["peak_bytes"] > GIB / 4 for row in stages.values()
    )
    assert call("run", "spec.yaml").code == 0 and stages["train"] in Store(spec.store_path).run_stages()
    assert call("report", "spec.yaml", "--long", "--format", "md").code == 0
    report = spec.store_path.with_name("report.md").read_text("utf-8")
    (line,) = (line for line in report.splitlines() if line.startswith("| `train`"))
    assert all(format_bytes(stages["train"][key]) in line for key in ("peak_bytes", "forecast_bytes"))


@pytest.mark.parametrize(
    ("backend", "copies", "warns"), [("vllm", 0.9, True), ("vllm", 1.1, False), ("transformers", 0.9, False)]
)
def test_room_for_the_merged_weights_that_vllm_scores(monkeypatch, backend, copies, warns) -> None:
    monkeypatch.setattr(host_check, "training_machine", lambda: Machine("cuda", 80 * GIB))
    monkeypatch.setattr(host_check, "find_host_memory", lambda: 32 * GIB)
    monkeypatch.setattr(host_check.shutil, "disk_usage", lambda _: SimpleNamespace(free=copies * 4 * WEIGHTS))
    train = {"methods": {"a": {"method": "sft", "lora": {"merge": False}}}}
    model = write_shapes(Path("model"), "Qwen/Qwen2.5-7B-Instruct")
    spec = write_spec(model=model, train=train, evaluate={"backend": backend, "domain": ["heldout"]})
    assert ["TMPDIR" in each.cure for each in host_check.check_host(spec, work(spec))] == [True] * warns


@pytest.mark.parametrize(
    ("has_it", "dtype", "warns"), [(False, "bfloat16", True), (True, "bfloat16", False), (False, "auto", False)]
)
def test_bfloat16_on_a_cpu_without_it_is_warned_of(monkeypatch, has_it, dtype, warns) -> None:
    monkeypatch.setattr("refinery.pipeline.run.has_bfloat16", lambda: has_it)
    spec, lines = write_spec(evaluate={**SCORED, "dtype": dtype}), []
    _check_before(spec, RunContext(Store(spec.store_path), "", Progress(lines.append)), ["evaluate"])
    assert any("has no bfloat16" in line for line in lines) == warns


@pytest.mark.parametrize(
    ("changes", "cure"),
    [
        (["train.defaults.report_to=[trackio]"], "pip install trackio, or take it out of `report_to`"),
        (["report.report_to=[wandb]"], "pip install wandb, or take it out of `report_to`"),
        (["evaluate.general=[arc_easy]"], "`evaluate.data`"),
    ],
)
def test_doctor_and_the_start_of_a_run_find_what_a_later_stage_would_miss(changes, cure, monkeypatch) -> None:
    def unreachable(*_, **__):
        raise ConnectionError("Couldn't reach the Hub")

    spec = write_spec(train=STEERED, evaluate=SCORED)
    overrides = [word for change in changes for word in ("--set", change)]
    if "evaluate" in cure:
        monkeypatch.setattr("datasets.load_dataset", unreachable)
    for command in ("doctor", "run"):
        done = call(command, "spec.yaml", *overrides)
        assert done.code == 2 and cure in " ".join((done.out + done.err).split())
    assert not Store(spec.store_path).run_stages()


def test_a_library_of_a_later_stage_is_missed_at_the_start_unless_that_stage_is_not_run(monkeypatch) -> None:
    monkeypatch.setattr("refinery.plan.libraries.find_spec", lambda name: None if name == "lm_eval" else name)
    spec = write_spec(train=STEERED, evaluate=SCORED)
    done = call("run", "spec.yaml")
    assert done.code == 2 and "not installed: lm_eval" in done.err and not Store(spec.store_path).run_stages()
    assert call("run", "spec.yaml", "--stage", "refine").code == 0


def test_a_judge_that_is_not_served_yet_is_warned_of() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        judge = {"backend": "openai", "model": "m", "base_url": f"http://127.0.0.1:{unused.getsockname()[1]}/v1"}
        write_spec(train=STEERED, evaluate=SCORED | {"judge": "grader"}, models={"grader": judge})
        done = call("doctor", "spec.yaml")
    assert done.code == 0 and "evaluation needs models.grader" in " ".join(done.out.split())
