"""Whole commands on the stand-in CUDA card. Not collected by name: tests/gpu/test_stand_in.py starts their process."""

import json
import math
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch
import yaml
from sitecustomize import card

from evals.measures import movement
from refinery.errors import UserError
from refinery.models.loading import load
from refinery.models.local.devices import release_memory
from refinery.models.local.entailment import EntailmentModel
from refinery.records import Example
from refinery.spec.catalog import METHODS, module
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.cli_tools import Done, call
from tests.gpu.launch import ROOT
from tests.gpu.twins import GIB, SHAPES, write_twin
from tests.models.server import serve
from tests.test_notebook import run_t4_notebook
from tests.trainers.test_train import Killed, killer
from trainers.job import TrainJob
from trainers.memory.use import CUDA_PADDING, MicroBatch
from trainers.steering.rate import NextRate
from trainers.train import train
from trainers.watch import loop

SMALL, LARGE = "Qwen/Qwen2.5-1.5B-Instruct", "Qwen/Qwen2.5-7B-Instruct"
FEW_ITEMS = ["evaluate.limit=2", "evaluate.max_tokens=4", "evaluate.general=[lab_choice]"]
UNSTEERED = {"learning_rate": 1e-4, "drift_prompts": None}
"""Trials of the rate and readings of the drift take the stand-in a minute each time, so few tests have them."""
FIXED_RATE = "train.defaults.learning_rate=1e-4"
TWO_STEPS = [
    "train.defaults.max_steps=2",
    "train.defaults.batch_size=4",
    "train.defaults.drift_prompts=null",
    FIXED_RATE,
]


class Twin:
    """A small model, and the card that is to it what a real card is to a real model."""

    def __init__(self, folder: Path):
        self.path, self.other = str(folder / "twin"), str(folder / "other")
        self.weights = write_twin(folder / "twin")
        write_twin(folder / "other", seed=1)

    def scale_card(self, model: str, gigabytes: int) -> None:
        card.capacity = gigabytes * GIB * self.weights // SHAPES[model][3]


@pytest.fixture(scope="module")
def twin(tmp_path_factory: pytest.TempPathFactory) -> Twin:
    return Twin(tmp_path_factory.mktemp("twin"))


@pytest.fixture(autouse=True)
def _an_empty_card_before_and_after(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    rows = [{"question": f"What is {n} plus 1?", "answer": f"It is {n + 1}"} for n in range(32)]
    Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    card.capacity, card.peak = 1 << 40, card.live
    yield
    release_memory()
    assert card.live < 100_000


def refinery(*arguments: str, overrides: list[str] | tuple[()] = (), code: int = 0) -> Done:
    done = call(*arguments, *(part for each in overrides for part in ("--set", each)))
    assert done.code == code, done.err
    return done


def write_spec(**keys: Any) -> str:
    source = {"path": "rows.jsonl", "split": {"validation": 0, "test": 0.1}}
    Path("spec.yaml").write_text(yaml.safe_dump({"source": source, "limits": {"failed": 1}, **keys}, sort_keys=False))
    return "spec.yaml"


def manifests() -> list[dict[str, Any]]:
    return [json.loads(path.read_text()) for path in Path().glob("runs/*/checkpoints/*/manifest.json")]


def assert_finished_as_planned(done: Done) -> None:
    assert "out of memory" not in done.err and "not measured" not in done.err, done.err
    assert "training on cuda (pretended" in done.err and "evaluating on cuda (pretended" in done.err
    assert next(Path().glob("runs/*/report.html"), None)


# ---- ready specs and commands


def test_qlora_on_24_gigabytes(twin: Twin) -> None:
    twin.scale_card(LARGE, 24)
    same_share = "train.defaults.lora.rank=1"  # as rank 16 is of a model that is 14 times as wide
    overrides = [f"model={twin.path}", "source.path=rows.jsonl", same_share, *TWO_STEPS, *FEW_ITEMS]
    assert_finished_as_planned(refinery("run", str(ROOT / "specs/qlora.yaml"), overrides=overrides))
    assert card.peak > 2 * twin.weights  # the merged model was scored on the card


def test_raft_qwen_is_refused_on_24_gigabytes_and_finishes_on_180(twin: Twin) -> None:
    spec = str(ROOT / "specs/raft_qwen.yaml")
    with serve(answer="play") as server:
        overrides = [f"model={twin.path}", "source.path=rows.jsonl", "train.seeds=[0]", *TWO_STEPS, *FEW_ITEMS]
        overrides += [f"models.{name}.base_url={server.url}" for name in ("self", "fuser")]
        overrides += ["train.defaults.max_completion_length=4", "train.gate.rows=2", "limits.failed=1"]
        twin.scale_card(LARGE, 24)
        refused = refinery("run", spec, overrides=[*overrides, "train.defaults.max_length=64"], code=2)
        assert len(refused.err.splitlines()) == 1 and "does not fit a GPU" in refused.err
        assert not Store(Path("runs/raft_qwen/refinery.duckdb")).query("SELECT * FROM generations")
        twin.scale_card(LARGE, 180)
        assert_finished_as_planned(refinery("run", spec, overrides=overrides))
    assert sorted(each["name"] for each in manifests()) == ["raft", "sft_fused", "sft_raw"]
    assert card.peak > 18 * twin.weights


SHORT_RECIPE = ["sources.general.limit=4", "graph.own_answers.max_tokens=4", "train.defaults.max_steps=2", *FEW_ITEMS]
SHORT_RECIPE += ["sources.exercises.limit=4", "graph.own_solutions.max_tokens=4"]


def test_the_one_command_on_24_gigabytes(twin: Twin) -> None:
    twin.scale_card(SMALL, 24)
    done = refinery("run", "rows.jsonl", "--model", twin.path, "--answers", "labels", overrides=SHORT_RECIPE)
    assert_finished_as_planned(done)
    assert "(models.self) runs on cuda (pretended" in done.err
    assert all(each["params"]["lora"] for each in manifests()) and Path("runs/rows/model/config.json").exists()


@pytest.mark.parametrize(("model", "bits"), [("Qwen/Qwen3-4B", None), ("meta-llama/Llama-3.1-8B-Instruct", 4)])
def test_the_notebook_on_a_t4(model: str, bits: int | None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PRETEND_T4", "1")
    card.capacity = int(14.74 * GIB * write_twin(Path("twin"), kind=SHAPES[model][0]) / SHAPES[model][3])
    overrides = [*SHORT_RECIPE, "sources.rehearsal.limit=4", "train.defaults.max_length=64"]
    overrides += ["train.defaults.save_dtype=float16", "sources.questions.limit=4", "sources.harmful.limit=4"]
    overrides += ["train.defaults.lora={rank: 1, bits: 4, merge: false}", "train.defaults.learning_rate=3e-4"]
    overrides += [f"graph.reworded.{key}=2" for key in ("samples", "n", "max_tokens")]  # its encoder exceeds this card
    assert run_t4_notebook("./twin", overrides) == {"the task", "lab_choice"}
    assert Path("runs/rows/model/config.json").exists()
    scores = [each for each in Store(Path("runs/rows/refinery.duckdb")).scores() if each.benchmark == "lab_choice"]
    assert {(each.settings["dtype"], each.settings.get("bits")) for each in scores} == {("float16", bits)}
    assert {each["compute_dtype"] for each in manifests()} == {"float16"}
    assert json.loads(Path("runs/rows/model/config.json").read_text())["dtype"] == "float16"
    assert len({each.checkpoint for each in scores}) == 3 and not list(Path().glob("runs/*/checkpoints/*/config.json"))


def test_repair_on_24_gigabytes(twin: Twin) -> None:
    twin.scale_card(SMALL, 24)
    overrides = [*SHORT_RECIPE, "graph.tuned_answers.max_tokens=4", "evaluate.limit=8", FIXED_RATE]
    given = ["--base", twin.path, "--rows", "rows.jsonl", "--answers", "labels"]
    assert_finished_as_planned(refinery("repair", twin.other, *given, overrides=overrides))
    assert Path("runs/other-repaired/model/config.json").exists()


def test_selftest_compares_with_the_cpu() -> None:
    result = refinery("selftest", "--model", "lab-small", "--steps", "2", "--json").json
    assert result["ok"] and "bfloat16" in result["device"] and len(result["timings"]) == 3
    assert all(0 < abs(each["loss_on_device"] - each["loss_on_cpu"]) for each in result["agreement"])


# ---- memory


def job_on(twin: Twin, method: str, repeats: int, out: str = "out", **params: Any) -> TrainJob:
    question, answer = "What is 3 plus 4? " * repeats, "It is 7. " * repeats
    prompts = ([{"role": "user", "content": f"{question}{n}"}] for n in range(4))
    rows = [Example(str(n), prompt, answer, answer, meta={"rejected": "No."}) for n, prompt in enumerate(prompts)]
    settings = module(METHODS, method).Params(batch_size=4, max_steps=2, **UNSTEERED | params)
    return TrainJob(method, method, settings, 0, twin.path, rows, "rows", Path(out), "twin")


@pytest.mark.parametrize(
    ("method", "repeats", "params"),
    [
        ("sft", 8, {"micro_batch_size": 2}),
        ("sft", 8, {"lora": True, "gradient_checkpointing": True}),
        ("raft", 2, {"micro_batch_size": 2, "max_completion_length": 4, "teacher_prompt": "{{ question }}"}),
        ("dpo", 1, {"micro_batch_size": 2}),
    ],
)
def test_the_estimate_is_near_the_peak_and_all_is_given_back(
    twin: Twin, method: str, repeats: int, params: Any
) -> None:
    before = card.live
    manifest = json.loads((train(job_on(twin, method, repeats, **params)) / "manifest.json").read_text())
    assert method == "raft" or manifest["fast_paths"]["trl_fused_head"]  # the estimate counts its tile
    assert 0.8 < card.peak / manifest["device_memory"]["estimate"] < 1.03
    assert card.reserved - before < 10_000


# ---- a T4


def read_manifest(folder: Path) -> dict[str, Any]:
    return json.loads((folder / "manifest.json").read_text())


@pytest.mark.parametrize(
    ("method", "params"),
    [
        ("sft", {"lora": True}),
        ("l2sp", {"mu": 3000.0}),
        ("raft", {"lora": True, "max_completion_length": 2, "teacher_prompt": "{{ answer }}", "lambda_max": 1}),
    ],
)
def test_float16_has_the_gradients_of_float32(
    twin: Twin, monkeypatch: pytest.MonkeyPatch, method: str, params: Any
) -> None:
    monkeypatch.setenv("PRETEND_T4", "1")
    params = {**params, "learning_rate": 1e-4, "warmup_ratio": 0}
    wide, narrow = (read_manifest(train(job_on(twin, method, 1, dtype=each, **params))) for each in ("auto", "float16"))
    assert [(each["compute_dtype"], each["saved_dtype"]) for each in (wide, narrow)] == [
        ("float32",) * 2,
        ("float16",) * 2,
    ]
    assert narrow["steps_broken"] == 0
    for name in ("loss", "grad_norm"):
        assert narrow["final"][name] == pytest.approx(wide["final"][name], rel=0.02)


def test_an_adapter_in_float16_resumes(twin: Twin) -> None:
    job = job_on(twin, "sft", 1, dtype="float16", lora={"rank": 1, "layers": ["v_proj"]}, save_every=1)
    with pytest.raises(Killed):
        train(job, killer(2))
    assert read_manifest(train(job))["resumed_at_step"] == 1


def test_overflows_lower_the_loss_scale_and_end_training_only_at_1(twin: Twin, monkeypatch: pytest.MonkeyPatch) -> None:
    job = job_on(twin, "sft", 1, dtype="float16", lora={"rank": 1, "layers": ["v_proj"]})
    job = replace(job, params=job.params.model_copy(update={"max_steps": 7, "epochs": 7}))
    monkeypatch.setattr(loop, "FIRST_SCALE", 2.0**40)
    assert read_manifest(train(job))["steps_broken"] == 7 > loop.HOPELESS
    monkeypatch.setattr(loop, "FIRST_SCALE", 4.0)
    monkeypatch.setattr(torch.nn.functional, "silu", lambda hidden, **_: hidden * torch.inf)
    with pytest.raises(UserError, match=r"no finite gradient .* at step 7 .*`dtype: float32`"):
        train(replace(job, seed=1))


def test_a_trial_whose_steps_overflow_is_repeated_at_a_lower_scale(twin: Twin, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("trainers.steering.probe.choose_rate", lambda trials: NextRate(trials[0].rate, True))
    keys = {"dtype": "float16", "lora": {"rank": 1, "layers": ["v_proj"]}, "learning_rate": "auto"}
    keys |= {"max_length": 32, "drift_prompts": "lab_prompts"}
    (usual,) = read_manifest(train(job_on(twin, "sft", 1, **keys)))["rate_probe"]
    monkeypatch.setattr(loop, "FIRST_SCALE", 2.0**40)
    monkeypatch.setattr("trainers.steering.probe.SCALE_LEAP", 2.0**30)
    (repeated,) = read_manifest(train(job_on(twin, "sft", 1, out="overflows", **keys)))["rate_probe"]
    assert repeated == usual and usual["loss"] < usual["loss_before"]
    monkeypatch.setattr(loop, "FIRST_SCALE", 1.0)
    monkeypatch.setattr(torch.Tensor, "backward", poison_gradients(torch.Tensor.backward))
    with pytest.raises(UserError, match=r"no learning rate is measured; set `dtype: float32`"):
        train(job_on(twin, "sft", 1, out="hopeless", **keys))


def poison_gradients(backward: Any) -> Any:
    return lambda loss, *args, **options: backward(loss * torch.inf, *args, **options)


def test_protected_directions_are_uploaded_once(twin: Twin) -> None:
    def count_uploads(steps: int) -> int:
        job = job_on(twin, "lwf", 1, prompts="general", answers="stored", protected_rank=2, kl_rows=1, lora={"rank": 1})
        params = job.params.model_copy(update={"max_steps": steps})
        card.waits.clear()
        train(replace(job, params=params, extra={"prompts": job.examples}))
        return sum(n for (line, why), n in card.waits.items() if "projection.py" in line and why == "copy to the card")

    assert 0 < count_uploads(1) == count_uploads(3)


def test_a_cross_encoder_halves_its_batch_and_says_when_it_leaves_the_card(caplog: pytest.LogCaptureFixture) -> None:
    pairs = [(f"The shop opens at {n}." + " It is closed on Sundays." * 4, "The shop opens.") for n in range(16)]
    checker = EntailmentModel()
    checker.predict(pairs[:1])
    loaded = card.peak = card.live
    expected = checker.predict(pairs)
    card.capacity = (loaded + card.peak) // 2
    assert checker.predict(pairs) == pytest.approx(expected, abs=1e-4) and checker._batch_limit < len(pairs)
    assert "no room" not in caplog.text
    assert EntailmentModel().predict(pairs[:1]) == pytest.approx(expected[:1], abs=1e-4) and "no room" in caplog.text


@pytest.mark.parametrize(
    ("is_t4", "dtype", "key_heads"), [(True, "float16", 8), (False, "float32", 8), (False, "bfloat16", 1)]
)
def test_keys_are_repeated_unless_flash_attention_takes_them(
    twin: Twin, monkeypatch: pytest.MonkeyPatch, is_t4: bool, dtype: str, key_heads: int
) -> None:
    monkeypatch.setenv("PRETEND_T4", "1" * is_t4)
    ids = torch.arange(5, 15)[None]
    expected = load(twin.path, "float32", "cpu")[0](input_ids=ids).logits
    attend, heads = torch.nn.functional.scaled_dot_product_attention, set()

    def watched(query: Any, key: Any, *others: Any, **options: Any) -> Any:
        heads.add(key.shape[1])
        return attend(query, key, *others, **options)

    monkeypatch.setattr(torch.nn.functional, "scaled_dot_product_attention", watched)
    logits = load(twin.path, dtype)[0](input_ids=ids.cuda()).logits
    assert heads == {key_heads} and torch.allclose(logits.float().cpu(), expected, atol=0.05)


def test_a_tight_card_changes_the_micro_batch_and_not_the_checkpoint(twin: Twin) -> None:
    roomy = train(job_on(twin, "sft", 8, "roomy", lora=True))
    card.capacity, notes = card.peak * 3 // 4, list[str]()
    tight = train(job_on(twin, "sft", 8, "tight", lora=True), say=notes.append)
    first, second = (json.loads((folder / "manifest.json").read_text()) for folder in (roomy, tight))
    assert tight.name == roomy.name and first["params"] == second["params"]
    assert "micro_batch_size" in second["device_memory"] and "micro_batch_size" not in first["device_memory"]
    assert second["final"]["loss"] == pytest.approx(first["final"]["loss"], rel=1e-3)
    assert not any("out of memory" in line for line in notes)


def test_models_of_consecutive_steps_take_turns_on_the_card(twin: Twin) -> None:
    twin.scale_card(LARGE, 24)
    step = {"op": "generate", "max_tokens": 2}
    graph = {"first": {**step, "from": "source"}, "second": {**step, "from": "source", "model": "other"}}
    spec = write_spec(model=twin.path, models={"self": {"batch_size": 4}, "other": {"model": twin.other}}, graph=graph)
    done = refinery("run", spec, "--stage", "refine", overrides=["models.other.batch_size=4"])
    assert "out of memory" not in done.err and "(models.other) runs on cuda" in done.err


def test_refinement_goes_on_with_smaller_batches(twin: Twin) -> None:
    card.capacity = 2 * twin.weights + 600_000
    spec = write_spec(model=twin.path, graph={"own": {"op": "generate", "from": "source", "max_tokens": 2}})
    refinery("run", spec, "--stage", "refine")
    assert len(Store(load_spec(spec).store_path).query("SELECT * FROM generations")) == 29
    card.capacity = twin.weights
    refused = refinery("run", spec, overrides=["seed=1", "graph.own.temperature=0.3"], code=2)
    assert "one request at a time" in refused.err


def test_the_distance_needs_one_model_at_a_time(twin: Twin, monkeypatch: pytest.MonkeyPatch) -> None:
    twin.scale_card(LARGE, 24)
    monkeypatch.setattr(movement, "WAITING_LOGITS", 1)  # a group for each text
    spec = write_spec(model=twin.path, checkpoints={"tuned": [twin.other]}, evaluate={"domain": ["heldout"]})
    assert "not measured" not in refinery("run", spec, overrides=FEW_ITEMS).err
    store = Store(load_spec(spec).store_path)
    stored = store.query("SELECT item, value FROM samples WHERE metric = 'forward_kl' ORDER BY item")
    answers = "SELECT DISTINCT item, prompt, response FROM samples WHERE benchmark = 'heldout' AND response <> ''"
    of_base = store.query(f"{answers} AND checkpoint LIKE 'weights:%' ORDER BY item")
    card.capacity = 1 << 40
    (base, tokenizer), (tuned, _) = load(twin.path), load(twin.other)
    together = [movement.along_answer(base, tuned, tokenizer, row["prompt"], row["response"]) for row in of_base]
    assert stored and [row["value"] for row in stored] == pytest.approx([each["before_now"] for each in together])


def test_the_cpu_can_be_asked_for() -> None:
    train_section = {"defaults": {"max_steps": 1, "batch_size": 2}, "methods": {"sft": {"method": "sft"}}}
    graph = {"own": {"op": "generate", "from": "source", "max_tokens": 2}}
    spec = write_spec(
        model="lab-small", device="cpu", graph=graph, train=train_section, evaluate={"domain": ["heldout"]}
    )
    before = card.operations
    done = refinery("run", spec, overrides=FEW_ITEMS)
    assert card.operations == before and done.err.count("on the CPU in float32") == 3


def test_short_rows_are_padded_as_estimated(twin: Twin) -> None:
    widths = []

    def note_width(module: Any, inputs: Any) -> None:
        if isinstance(module, torch.nn.Embedding) and torch.is_grad_enabled() and module.training:
            widths.append(inputs[0].shape[-1])

    with torch.nn.modules.module.register_module_forward_pre_hook(note_width):
        train(job_on(twin, "sft", 1, learning_rate=1e-4))
    assert widths[-1] in (16, 32, 48)
    assert MicroBatch(4, 4, [], None, {}, math.inf, CUDA_PADDING).count_tokens([widths[-1] - 15]) == 4 * widths[-1]


@pytest.mark.parametrize(("lora", "dtype"), [(False, "float32"), (True, "bfloat16")])
def test_a_small_update_is_saved_and_scored_by_default(twin: Twin, lora: bool, dtype: str) -> None:
    method = {"method": "sft", "data": "source", "lora": lora, "learning_rate": 1e-6, "max_steps": 2, "batch_size": 4}
    evaluate = {"general": ["lab_choice"], "domain": [], "limit": 2, "max_tokens": 4}
    refinery("run", write_spec(model=twin.path, train={"methods": {"sft": method}}, evaluate=evaluate))
    (manifest,) = manifests()
    assert (manifest["compute_dtype"], manifest["saved_dtype"]) == ("bfloat16", "float32")
    scores = Store(Path("runs/spec/refinery.duckdb"), read_only=True).scores()
    assert len({score.checkpoint for score in scores}) == 2
    assert {score.settings["dtype"] for score in scores if score.benchmark == "lab_choice"} == {dtype}
