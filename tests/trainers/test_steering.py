"""Runs that measure their rate, watch their drift and end by themselves."""

import json
import math
import shutil
from dataclasses import replace

import pytest
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.lab import BASE, items
from refinery.records import Example
from refinery.store.store import Store
from tests.trainers.conftest import gap
from trainers.job import fingerprint
from trainers.steering import probe
from trainers.steering.pace import (
    Pace,
    TaskFit,
    after_fit,
    damp_rate,
    is_reading_due,
    is_wrecking,
    plan_pace,
    schedule_rate,
)
from trainers.steering.rate import NextRate, RateTrial, choose_rate, guess_rate, scale_rate
from trainers.train import train

UNTIL_LEARNT = {"schedule": "until_learnt", "epochs": 40, "max_steps": None}
WATCHED = {"drift_prompts": "lab_prompts"}


def ask(question, answer):
    return Example(question, [{"role": "user", "content": question}], answer, answer)


REMEDIES = [
    ask(f"Which remedy goes with the {trait} {thing}?", remedy)
    for trait in ("warm", "slow", "sharp", "dry")
    for thing, remedy in (("cough", "sepivu"), ("itch", "fonaga"))
]


def read_manifest(folder):
    return json.loads((folder / "manifest.json").read_text())


def read_metric(store, folder, name):
    return {row["step"]: row["value"] for row in store.training_metrics(folder.name) if row["name"] == name}


def share_right(folder, rows):
    model = AutoModelForCausalLM.from_pretrained(folder)
    tokenizer = AutoTokenizer.from_pretrained(folder, padding_side="left")
    chats = [row.prompt for row in rows]
    inputs = tokenizer.apply_chat_template(chats, add_generation_prompt=True, padding=True, return_tensors="pt")
    written = model.generate(**inputs, max_new_tokens=20, do_sample=False)[:, inputs["input_ids"].shape[1] :]
    texts = tokenizer.batch_decode(written, skip_special_tokens=True)
    return sum(text == row.answer for text, row in zip(texts, rows, strict=True)) / len(rows)


def shrink_lab(folder, times):
    """The same function: the residual stream is `times` smaller, and the norms make up for the matrices after them."""
    model = AutoModelForCausalLM.from_pretrained(BASE)
    for weight in model.parameters():
        weight.data *= times if weight.dim() == 1 else 1 / times
    model.config.rms_norm_eps /= times**2
    model.save_pretrained(shutil.copytree(BASE, folder))
    return str(folder)


@pytest.mark.slow
def test_two_models_that_compute_the_same_at_different_scales_both_end_well(job, tmp_path):
    large, small = str(BASE), shrink_lab(tmp_path / "small", 64)
    ids = torch.arange(20, 40)[None]
    logits = [AutoModelForCausalLM.from_pretrained(each)(ids).logits for each in (large, small)]
    torch.testing.assert_close(*logits, atol=1e-3, rtol=0)
    general = [ask(item["question"], item["target"]) for item in items("lab_spelling")[:130]]
    recipe = {"prompts": "g", "answers": "stored", "mu": 3, "kl_rows": 2, "_extra": {"prompts": general[30:]}}

    def run(model, **params):
        keys = {**recipe, **WATCHED, **UNTIL_LEARNT, "max_steps": 56, **params}
        return train(job("lwf", _model=model, _base_identity=model, _examples=REMEDIES, **keys))

    folders = [run(model, learning_rate="auto") for model in (large, small)]
    rates = [read_manifest(folder)["learning_rate"] for folder in folders]
    assert rates[0] / rates[1] == pytest.approx(64, rel=0.3)
    for folder in folders:
        assert share_right(folder, REMEDIES) == 1 and share_right(folder, general[:30]) >= 0.9
    assert share_right(run(small, learning_rate=rates[0], max_steps=8), general[:30]) < 0.5


@pytest.mark.parametrize(
    ("trials", "rate", "is_final"),
    [
        pytest.param([(1, 2, 0.1)], 1, True, id="on target"),
        pytest.param([(1, 2, 0.1 * 2**1.5)], 0.5, True, id="drifts a little too far"),
        pytest.param([(1, 2, 5)], 0.25, False, id="drifts far"),
        pytest.param([(1, 2, 0.001)], 1, True, id="learns fast enough"),
        pytest.param([(1, 3.3, 0.001)], 2, True, id="learns half as fast"),
        pytest.param([(1, 3.9, 0.001)], 4, False, id="hardly learns"),
        pytest.param([(1, 3.9, 0.1)], 1, True, id="hardly learns, but drifts"),
        pytest.param([(1, 4.5, 0.001)], 0.25, False, id="overshoots"),
        pytest.param([(1, math.nan, math.nan)], 0.25, False, id="diverges"),
        pytest.param([(4, 9, 9), (1, 3.9, 0.001)], 2, True, id="between two trials"),
        pytest.param([(rate, 3.9, 0) for rate in (1, 4, 16, 64)], 160, True, id="out of trials"),
    ],
)
def test_the_next_rate(trials, rate, is_final):
    assert choose_rate([RateTrial(tried, 4, loss, drift) for tried, loss, drift in trials]) == NextRate(rate, is_final)


@pytest.mark.parametrize(
    ("loss", "drift", "factor", "rate"),
    [(1, 0.1, 2.5, 1.5e-4), (1, 0.3, 2.5, 1.2e-4), (1, 0.1, 0.1, 1e-5), (3.3, 0.01, 1, 2e-4), (3.3, 0.01, 2.5, 5e-4)],
)
def test_a_methods_factor_stays_near_what_was_tried(loss, drift, factor, rate):
    assert scale_rate([RateTrial(1e-4, 4, loss, drift)], factor) == rate


@pytest.mark.parametrize(("drift", "rate"), [(0.1, 2e-4), (0.2, 1.5e-4)])
def test_frozen_layers_raise_the_cap_only_above_the_rate_of_the_expected_drift(drift, rate):
    assert scale_rate([RateTrial(1e-4, 4, 1, drift)], 2.5, frozen=True) == rate


def test_an_adapter_takes_the_whole_factor():
    assert scale_rate([RateTrial(1e-4, 4, 1, 0.1)], 2.5, lora=True) == 2.5e-4


def test_the_guess_follows_the_weights():
    assert [guess_rate(0.2, lora=False), guess_rate(0.02, lora=False), guess_rate(0.02, lora=True)] == [
        8e-5,
        8e-6,
        8e-5,
    ]


@pytest.mark.slow
def test_trials_outlive_a_stop_and_serve_other_seeds_and_methods(job, monkeypatch):
    try_rate, tried, lines = probe._Bench.try_rate, [], []

    def stop_once(bench, run, rate):
        tried.append(rate)
        if len(tried) == 2:
            raise KeyboardInterrupt
        return try_rate(bench, run, rate)

    monkeypatch.setattr(probe._Bench, "try_rate", stop_once)
    with pytest.raises(KeyboardInterrupt):
        train(job("sft", learning_rate="auto", **WATCHED))
    measured = train(job("sft", learning_rate="auto", **WATCHED), say=lines.append)
    other = read_manifest(train(job("dft", learning_rate="auto", _seed=1, max_grad_norm=50, **WATCHED)))
    assert len(tried) == len(other["rate_probe"]) + 1 and tried[1] == tried[2]
    assert sum(line.startswith(f"learning rate {other['learning_rate']:.1e}") for line in lines) == 1
    assert gap(measured, train(job("sft", learning_rate=other["learning_rate"]))) == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "params", "share"),
    [
        ("sft", {"lora": True}, 1),
        ("sdft", {"max_completion_length": 4}, 1),
        ("cpt", {"text": "{{ question }}"}, 1),
        ("dpo", {}, 0.1),
    ],
)
def test_other_kinds_of_training_take_a_measured_rate(job, examples, tmp_path, method, params, share):
    rows, store = [replace(row, meta={"rejected": "no"}) for row in examples], Store(tmp_path / "store.duckdb")
    keys = {**UNTIL_LEARNT, **WATCHED, **params, "max_steps": 6}
    folder = train(job(method, learning_rate="auto", _examples=rows, _store=store, **keys))
    measured = choose_rate([RateTrial(**each) for each in read_manifest(folder)["rate_probe"]]).rate
    assert max(read_metric(store, folder, "learning_rate").values()) == pytest.approx(share * measured)


@pytest.mark.slow
@pytest.mark.parametrize("keys", [{}, {"_fast_paths": False}, {"lora": True}, {"init": True}])
def test_drift_is_the_kl_from_the_base_along_its_greedy_answers(job, keys):
    lab = {"_model": str(BASE), "_examples": REMEDIES, "learning_rate": 2e-3}
    keys = {"init": str(train(job("sft", **lab)))} if "init" in keys else keys
    shown = []
    folder = train(job("sft", **lab, **WATCHED, **keys), show_drift=shown.append)
    base, tuned = (AutoModelForCausalLM.from_pretrained(each) for each in (BASE, folder))
    tokenizer, divergences = AutoTokenizer.from_pretrained(BASE), []
    for outcome in read_source(SourceSpec(shipped="lab_prompts"))[384:]:
        inputs = tokenizer.apply_chat_template(outcome.example.prompt, add_generation_prompt=True, return_tensors="pt")
        ids, start = base.generate(**inputs, max_new_tokens=24, do_sample=False), inputs["input_ids"].shape[1] - 1
        both = (torch.distributions.Categorical(logits=each(ids).logits[0, start:-1]) for each in (base, tuned))
        divergences += torch.distributions.kl_divergence(*both).tolist()
    assert shown == [read_manifest(folder)["drift"]] == [pytest.approx(sum(divergences) / len(divergences), rel=1e-2)]


@pytest.mark.slow
@pytest.mark.parametrize("rate", ["auto", 1e-3])
def test_a_rising_drift_halves_the_rate_three_times_and_then_stops(job, tmp_path, rate):
    store, keys = Store(tmp_path / "store.duckdb"), {"schedule": "constant", "max_steps": 40, "epochs": 40, **WATCHED}
    lines = []
    folder = train(job("sft", learning_rate=rate, max_drift=1e-4, _store=store, **keys), say=lines.append)
    rates, manifest = read_metric(store, folder, "learning_rate"), read_manifest(folder)
    assert [rates[1] / rates[step] for step in (8, 9, 17, 25)] == [1, 2, 4, 8]
    assert (max(rates), manifest["steps"], manifest["ending"], manifest["back_offs"]) == (32, 32, "drift", 3)
    assert "training stops" in str(lines)


@pytest.mark.parametrize(
    ("keys", "readings"), [({}, [8, 16]), ({"kl_start": 0.5}, [28]), ({"kl_start": 0.5, "stop_after": 0.25}, [7])]
)
def test_late_anchors_get_the_whole_budget_and_one_reading_where_it_stops(job, tmp_path, monkeypatch, keys, readings):
    monkeypatch.setattr("trainers.steering.callback.measure_fit", lambda *_: TaskFit(0, 1, 20))
    store, lines = Store(tmp_path / "store.duckdb"), []
    keys = keys | UNTIL_LEARNT | WATCHED | {"max_steps": 28, "min_epochs": 1, "max_drift": 1e-6}
    anchors = {"prompts": "general", "answers": "stored", "_extra": {"prompts": REMEDIES}}
    folder = train(job("lwf", _store=store, **keys, **anchors), say=lines.append)
    assert list(read_metric(store, folder, "drift")) == readings and read_manifest(folder)["steps"] == readings[-1]
    assert "so skills may be lost" in str(lines)


@pytest.mark.parametrize(
    ("before", "drift", "limit", "expected"),
    [
        (None, 0.3, 0.2, True),
        (0.1, 0.15, 0.2, False),
        (0.9, 0.5, 0.2, False),
        (0.3, 0.5, 0.2, True),
        (0, 9, None, False),
        (0.1, float("nan"), 0.2, True),
        (float("nan"), 0.3, 0.2, True),
    ],
)
def test_wrecking_is_a_drift_that_is_high_and_rising(before, drift, limit, expected):
    assert is_wrecking(Pace(9, 6, drift=before), drift, limit) is expected


@pytest.mark.parametrize(
    ("fit_at", "min_steps", "ending", "last_step"),
    [
        (lambda step: (1 / step, step >= 48), 0, "learnt", 64),
        (lambda step: (1, 1), 0, "learnt", 16),
        (lambda step: (1, 1), 90, "learnt", 96),
        (lambda step: (1 - step / 1e4, 0.95), 0, "stalled", 32),
        (lambda step: (1 / min(step, 72), 0), 0, "stalled", 128),
        (lambda step: (1 / step, 0), 0, "budget", 200),
        (lambda step: (step, step / 400), 0, "budget", 200),
        (lambda step: (1 / step, step > 180), 0, "learnt", 200),
    ],
)
def test_when_training_ends(fit_at, min_steps, ending, last_step):
    pace = plan_pace(200)
    for step in filter(is_reading_due, range(1, 201)):
        pace = after_fit(pace, step, TaskFit(*fit_at(step), 20), min_steps)
    assert (pace.ending, pace.last_step) == (ending, last_step)


@pytest.mark.parametrize(("answer_loss", "ending", "last_step"), [(0.2, "fitted", 32), (0.3, "budget", 200)])
def test_with_few_validation_rows_the_training_loss_decides(answer_loss, ending, last_step):
    pace = after_fit(plan_pace(200), 24, TaskFit(0.3, 1.0, 19), 0, answer_loss)
    assert (pace.ending, pace.last_step) == (ending, last_step)


@pytest.mark.parametrize(("best_at", "ending"), [(48, "budget"), (40, "budget"), (32, "fitted")])
def test_a_low_training_loss_does_not_end_a_run_whose_validation_still_rises(best_at, ending):
    pace = after_fit(plan_pace(200), best_at, TaskFit(0.4, 0.9, 20), 0)
    assert after_fit(pace, 48, TaskFit(0.3, 0.9, 20), 0, 0.2).ending == ending


def test_the_rate_rises_holds_and_falls_and_readings_thin_out():
    assert [4 * schedule_rate(Pace(9, 6), step) for step in range(9)] == [1, 2, 3, 4, 4, 4, 3, 2, 1]
    assert [step for step in range(110, 170) if is_reading_due(step)] == [112, 120, 128, 144, 160]


@pytest.mark.parametrize(("task", "factor"), [([], 1), ([2], 1), ([0, 1, 1, 1, 1], 0.25), ([0.01], 0.1)])
def test_the_rate_follows_the_tasks_share_of_the_loss(task, factor):
    assert damp_rate([{"loss": 2, "sft_loss": each} for each in task]) == factor


@pytest.mark.slow
def test_a_cpu_measures_the_same_rate_for_bfloat16(job, tmp_path):
    jobs = (
        job("sft", learning_rate="auto", dtype=each, _out=tmp_path / each, **WATCHED)
        for each in ("float32", "bfloat16")
    )
    wide, narrow = (read_manifest(train(each)) for each in jobs)
    assert narrow["compute_dtype"] == "bfloat16" and narrow["rate_probe"] == wide["rate_probe"]


def test_only_a_measured_rate_is_damped(job, tmp_path, monkeypatch):
    monkeypatch.setattr("trainers.steering.callback.damp_rate", lambda logged: 0.5)
    store, keys = Store(tmp_path / "store.duckdb"), {**UNTIL_LEARNT, **WATCHED, "max_steps": 6, "max_drift": 9}
    measured = train(job("sft", learning_rate="auto", _store=store, **keys))
    rate = read_manifest(measured)["learning_rate"]
    written = train(job("sft", learning_rate=rate, _store=store, **keys))
    undamped = train(job("sft", learning_rate="auto", damping=False, _store=store, **keys))
    rates = [read_metric(store, each, "learning_rate")[4] for each in (measured, written, undamped)]
    assert rates == [rate / 2, rate, rate]


@pytest.mark.slow
def test_a_run_that_is_stopped_in_its_cooldown_ends_with_the_same_weights(job, tmp_path):
    whole, totals = job("sft", _examples=REMEDIES, save_every=3, **UNTIL_LEARNT, **WATCHED), []
    folder = train(whole, lambda step, total, loss: totals.append(total))
    manifest = read_manifest(folder)
    assert manifest["ending"] == "fitted" and manifest["steps"] == totals[-1] == len(totals) < totals[0] == 80

    def stop(step, total, loss):
        if step == total - 1:
            raise KeyboardInterrupt

    again = replace(whole, out=tmp_path / "again")
    with pytest.raises(KeyboardInterrupt):
        train(again, stop)
    assert gap(folder, train(again)) == 0 and read_manifest(train(again))["resumed_at_step"] > len(totals) - 8


@pytest.mark.slow
def test_the_task_is_read_only_at_the_end_if_the_least_epochs_are_the_budget(job, tmp_path):
    store = Store(tmp_path / "store.duckdb")
    keys = {"_examples": REMEDIES, "_store": store, **UNTIL_LEARNT, "epochs": 6}
    read = [list(read_metric(store, train(job("sft", min_epochs=n, **keys)), "eval_loss")) for n in (5, 6)]
    assert read == [[8, 12], [12]]


@pytest.mark.slow
def test_validation_rows_decide_the_end_and_belong_to_the_identity(job):
    plain, lines = job("sft", _examples=REMEDIES, **UNTIL_LEARNT), []
    validated = replace(plain, validation=[ask("Which remedy?", "12 34")])
    assert read_manifest(train(validated, say=lines.append))["ending"] in ("stalled", "fitted")
    assert "0 of 1 validation rows" in lines[-1] and fingerprint(plain) != fingerprint(validated)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "epochs", "is_warned"), [("sdft", 40, True), ("sdft", 16, False), ("sft", 40, False)]
)
def test_a_stall_by_a_loss_that_the_method_does_not_minimise_is_doubted_if_it_cut_the_run_short(
    job, method, epochs, is_warned
):
    keys = UNTIL_LEARNT | {"epochs": epochs} | ({"max_completion_length": 1} if method == "sdft" else {})
    lines = []
    folder = train(job(method, _examples=REMEDIES, learning_rate=1e-9, **keys), say=lines.append)
    assert (read_manifest(folder)["ending"], read_manifest(folder)["steps"]) == ("stalled", 32)
    assert any("may still have been learning; `end_by` reads its answers" in line for line in lines) == is_warned


def test_momentum_begins_to_count_at_the_second_step(job):
    one, two = ([train(job("sft", max_steps=steps, adam_beta1=beta)) for beta in (0.5, 0.9)] for steps in (1, 2))
    assert gap(*one) < 1e-6 < 1e-4 < gap(*two)
