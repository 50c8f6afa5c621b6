"""What the one command plans for small cards, and whether it takes vLLM."""

import json
import os
import shutil
import sys
from pathlib import Path

import pytest

import refinery
from refinery.lab import BASE
from refinery.models.files.reference import ModelRef
from refinery.models.local.devices import Machine
from refinery.plan.outlines import list_jobs
from refinery.recipe.external.repair import write_repair_spec
from refinery.store.store import Store
from tests.cli_tools import call
from tests.gpu.twins import GIB, SHAPES, write_shapes
from tests.models import server as loopback
from tests.models.test_likelihoods import VLLM, small_vllm  # noqa: F401
from trainers.memory.inference import choose_inference
from trainers.memory.peak import forecast_peaks

T4 = Machine("cuda", int(14.74 * GIB), native_bfloat16=False)
CLINIC = Path(__file__).parents[2] / "specs" / "lab_clinic.jsonl"


@pytest.fixture(autouse=True)
def _rows_in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = [{"question": f"What is {n}?", "answer": "odd" if n % 2 else "even"} for n in range(60)]
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


def write_model(name):
    folder = write_shapes(Path("model"), name)
    shutil.copy(BASE / "model.safetensors", folder)
    return folder


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "machine", "dtype", "bits"),
    [
        ("Qwen/Qwen3-4B", T4, "float16", None),
        ("meta-llama/Llama-3.1-8B-Instruct", T4, "float16", 4),
        ("meta-llama/Llama-3.1-8B-Instruct", Machine("cuda", int(15.6 * GIB)), "auto", 4),
        ("meta-llama/Llama-3.1-8B-Instruct", Machine("cuda", 24 * GIB), "auto", None),
        ("google/gemma-2-9b-it", T4, "auto", 4),
    ],
)
def test_precision_is_the_same_for_generation_and_scoring(monkeypatch, name, machine, dtype, bits):
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: machine)
    spec = refinery.init("rows.jsonl", write_model(name))
    own, scored = spec.models["self"], spec.evaluate
    assert (own.dtype, own.bits) == (scored.dtype, scored.bits) == (dtype, bits) and own.batch_size >= 4
    for params in (method.params for method in spec.train.methods.values()):
        assert not params.lora.merge and params.dtype == dtype


def test_a_batch_is_as_large_as_its_cache_allows():
    name = "meta-llama/Llama-3.1-8B-Instruct"
    shapes = ModelRef(write_model(name)).load_shapes()[1]
    cache = 640 * 32 * 2 * 8 * 128 * 2  # tokens, layers, keys and values, heads, their size, bytes
    room = 24 * GIB / 1.15 - 2 * SHAPES[name][3]
    assert 0.9 * room / cache < choose_inference(shapes, 640, Machine("cuda", 24 * GIB)).batch_size <= room / cache
    assert choose_inference(shapes, 640, Machine("cuda", 5 * GIB)).batch_size == 0


@pytest.mark.parametrize(
    ("machine", "follows_longest"), [(Machine("cuda", 24 * GIB), False), (Machine("cpu", 48 * GIB), True)]
)
def test_a_long_row_shrinks_the_batch_only_where_running_out_of_memory_is_fatal(machine, follows_longest):
    shapes = ModelRef(write_model("meta-llama/Llama-3.1-8B-Instruct")).load_shapes()[1]
    short, long = (choose_inference(shapes, tokens, machine) for tokens in (1024, 7680))
    assert 0 < long.longest_rows < short.longest_rows / 6
    assert long.batch_size == (long.longest_rows if follows_longest else short.batch_size)


def test_one_long_row_does_not_quantise_all():
    shapes = ModelRef(write_model("Qwen/Qwen3-4B")).load_shapes()[1]
    chosen = choose_inference(shapes, 16384, T4)
    assert chosen.bits is None and 0 < chosen.longest_rows < 4 < chosen.batch_size


@pytest.mark.slow
@pytest.mark.parametrize(("overrides", "dtype"), [([], "auto"), (["train.defaults.dtype=bfloat16"], "bfloat16")])
def test_a_cpu_generates_trains_and_scores_in_bfloat16_only_if_asked(monkeypatch, overrides, dtype):
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: Machine("cpu", 64 * GIB, fast_bfloat16=True))
    spec = refinery.init("rows.jsonl", write_model("Qwen/Qwen2.5-1.5B-Instruct"), overrides=overrides)
    trained = [method.params.dtype for method in spec.train.methods.values()]
    assert {spec.models["self"].dtype, spec.evaluate.dtype, *trained} == {dtype}


@pytest.mark.slow
def test_the_forecast_foresees_scoring_in_float32(monkeypatch):
    machine, model = Machine("cpu", 64 * GIB, fast_bfloat16=True), write_model("Qwen/Qwen2.5-1.5B-Instruct")
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: machine)
    refinery.init("rows.jsonl", model, overrides=["train.defaults.dtype=bfloat16"])

    def forecast(*overrides):
        spec = refinery.load_spec("rows.yaml", list(overrides))
        return forecast_peaks(spec, list_jobs(spec, ["train"]), machine)["evaluate"]

    narrow = forecast("train.defaults.save_dtype=bfloat16")
    assert forecast() == forecast("evaluate.dtype=float32") > narrow + 2 * 1.5e9  # two more bytes a weight


@pytest.mark.slow
@pytest.mark.parametrize(("gib", "has_lora"), [(64, False), (30, True), (12, True), (6, None)])
def test_in_a_container_a_run_announces_no_more_than_the_limit_or_is_refused(monkeypatch, gib, has_lora):
    machine, model = Machine("cpu", gib * GIB, is_limited=True), write_model("Qwen/Qwen2.5-1.5B-Instruct")
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: machine)
    if has_lora is None:
        with pytest.raises(refinery.UserError, match=r"too much for this container's 6\.0 GiB"):
            refinery.init("rows.jsonl", model)
        return
    spec = refinery.init("rows.jsonl", model)
    assert (spec.train.methods["sft"].params.lora is not None) == has_lora
    assert max(forecast_peaks(spec, list_jobs(spec, ["train"]), machine).values()) <= machine.memory


@pytest.mark.slow
@pytest.mark.parametrize(
    ("machine", "items"), [(Machine("cuda", 24 * GIB), "all"), (Machine("cpu", 64 * GIB), "staged")]
)
def test_vllm_on_a_gpu_is_asked_all_items_at_one_start(monkeypatch, machine, items):
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: machine)
    monkeypatch.setattr("refinery.recipe.fit.choose_vllm_context", lambda *_: 4096)
    assert refinery.init("rows.jsonl", write_model("Qwen/Qwen2.5-1.5B-Instruct")).evaluate.skill_items == items


def install(monkeypatch, script):
    Path("bin").mkdir()
    Path("bin/vllm").write_text(f"#!/bin/sh\n{script}\n")
    Path("bin/vllm").chmod(0o755)
    monkeypatch.setenv("PATH", f"{Path('bin').absolute()}{os.pathsep}{os.environ['PATH']}")
    return str(shutil.copytree(BASE, "base"))


SERVES = f"""for each in "$@"; do case "$each" in --port=*) port="$each";; esac; done
exec {sys.executable} {loopback.__file__} --answer=echo $port"""


@pytest.mark.parametrize(
    ("script", "overrides", "backend", "note"),
    [
        (SERVES, [], "vllm", "trying whether vLLM starts"),
        ("echo 'ValueError: no kernel for this card'; exit 1", [], "transformers", "no kernel for this card"),
        (SERVES, ["evaluate.backend=transformers"], "transformers", ""),
    ],
)
def test_vllm_is_taken_if_it_starts(monkeypatch, script, overrides, backend, note):
    lines = []
    spec = refinery.init("rows.jsonl", install(monkeypatch, script), overrides=overrides, log=lines.append)
    assert spec.models["self"].backend == backend and (spec.evaluate.backend == "self") == (backend == "vllm")
    assert note in " ".join(lines) if note else "vLLM" not in " ".join(lines)


@pytest.mark.slow
def test_real_vllm_generates_and_scores_for_the_one_command_and_for_an_adapter(monkeypatch, small_vllm):  # noqa: F811
    base = install(monkeypatch, f'exec {shutil.which(VLLM)} "$@"')
    keys = ["sources.general.limit=8", "sources.rehearsal.limit=8", "train.defaults.max_steps=12", "evaluate.limit=12"]
    keys += ["sources.exercises.limit=4"]
    keys += ["evaluate.general=[lab_sums]", "train.defaults.lora={merge: false}"]
    quick = [word for key in keys for word in ("--set", key)]
    rows = [str(CLINIC), "--answer-column", "remedy"]
    done = call("run", *rows, "--model", base, "--no-rewrite", *quick, "--set", "train.tune={}")
    assert done.code == 0 and "without vLLM" not in done.err, done.err
    store = Store(Path("runs/lab_clinic/refinery.duckdb"), read_only=True)
    finals = [score for score in store.scores() if score.benchmark == "lab_sums"]
    assert len(finals) == 3 and {score.settings["backend"] for score in finals} == {"vllm"}
    assert refinery.load_spec("lab_clinic.yaml").models["self"].backend == "vllm" and store.query("FROM generations")
    adapter = "runs/lab_clinic/models/sft-seed0"
    assert Path(adapter, "adapter_config.json").is_file() and Path("runs/lab_clinic/model/config.json").is_file()
    assert call("eval", adapter, "--base", base, "--general", "lab_sums", "--limit", "200", "--out", "here").code == 0
    here = {sample.prompt: sample.response for sample in _sums_of_sft(Store(Path("here/refinery.duckdb")))}
    served = _sums_of_sft(store)
    assert served and all(here[sample.prompt] == sample.response for sample in served if sample.prompt in here)
    assert any(sample.prompt in here for sample in served)


def _sums_of_sft(store):
    (row,) = [row for row in store.checkpoints() if row["name"].startswith("sft") and row["role"] == "final"]
    return store.samples(row["fingerprint"], "lab_sums")


@pytest.mark.parametrize(("asked", "is_fast"), [([], False), (["train.defaults.dtype=bfloat16"], True)])
def test_repair_takes_bfloat16_on_a_cpu_only_if_asked(monkeypatch, asked, is_fast):
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: Machine("cpu", 64 * GIB, fast_bfloat16=True))
    monkeypatch.setattr("refinery.models.local.devices.WIDE", 1)
    spec = write_repair_spec(shutil.copytree(BASE, "tuned"), "lab", overrides=asked)
    assert (spec.evaluate.dtype == "bfloat16") == is_fast
