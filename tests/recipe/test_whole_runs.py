"""The one command and `repair` on the lab's model, both killed first."""

import json
import math
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

import refinery
from refinery.lab import BASE, items, score
from refinery.models.encoder import Encoder
from refinery.pipeline.stored_spec import spec_of
from reports.gather.rows import gather
from tests.bench import forgetting
from tests.cli_tools import call, working_in

pytestmark = pytest.mark.slow

CLINIC = Path(__file__).parents[2] / "specs" / "lab_clinic.jsonl"
ROWS = [json.loads(line) for line in CLINIC.read_text().splitlines()]
QUICK = ["--set", "evaluate.limit=80", "--set", "train.defaults.save_every=20"]
QUICK += ["--set", "evaluate.general=[lab_format, lab_sums, lab_reference]"]
TUNED = "runs/lab_clinic/models/sft-seed0"
RUN = ["run", "lab_clinic.jsonl", "--model", "lab", "--answer-column", "remedy", *QUICK]
REPAIR = ["repair", TUNED, "--base", "lab", "--rows", "lab_clinic.jsonl", "--answer-column", "remedy"]
REPAIR += ["--out", "repaired", *QUICK]


def kill_while_training(command, run_folder):
    """Start the command, and kill it once a training run has saved its state."""
    with subprocess.Popen([sys.executable, "-m", "refinery", *command], stderr=subprocess.DEVNULL) as process:
        while not list(Path(run_folder).glob("checkpoints/*/state/checkpoint-*/refinery.json")):
            assert process.poll() is None
            time.sleep(0.05)
        process.kill()


def manifests(run_folder):
    return [json.loads(path.read_text()) for path in Path(run_folder).glob("checkpoints/*/manifest.json")]


def measure(folder):
    """(share of remedies, share of copied references) that plain transformers gets right with these weights."""
    model = AutoModelForCausalLM.from_pretrained(folder)
    tokenizer = AutoTokenizer.from_pretrained(folder, padding_side="left")

    def answer(questions):
        chats = [[{"role": "user", "content": question}] for question in questions]
        inputs = tokenizer.apply_chat_template(chats, add_generation_prompt=True, padding=True, return_tensors="pt")
        written = model.generate(**inputs, max_new_tokens=40, do_sample=False)[:, inputs["input_ids"].shape[1] :]
        return tokenizer.batch_decode(written, skip_special_tokens=True)

    rows, general = ROWS[:60], items("lab_reference")[-60:]
    remedies = zip(answer(row["question"] for row in rows), rows, strict=True)
    copied = zip(general, answer(item["question"] for item in general), strict=True)
    return sum(text == row["remedy"] for text, row in remedies) / 60, sum(score(*each) for each in copied) / 60


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    with working_in(tmp_path_factory.mktemp("one_command")):
        assert call("init", "quickstart").code == 0
        kill_while_training(RUN, "runs/lab_clinic")
        done = call(*RUN)
        assert done.code == 0, done.err
        yield done


def test_one_command_resumes_and_gives_a_model_that_learnt_and_did_not_forget(trained):
    assert "lab_clinic.yaml is there already" in trained.err
    assert any(each["resumed_at_step"] and each["ending"] != "budget" for each in manifests("runs/lab_clinic"))
    (domain, general), (plain_domain, plain_general) = measure("runs/lab_clinic/model"), measure(TUNED)
    assert min(domain, plain_domain) > 0.8 and general > 0.9 and plain_general < general - 0.15


def test_the_verdict_ends_the_run_and_opens_the_report(trained):
    *_, domain, general, control, weights = trained.out.splitlines()
    assert control.startswith("sft lost") and "Saved in" in trained.out and "Damage recovered" not in trained.out
    assert domain.startswith("anchored learnt the task") and re.search(
        r"(?m)^Skill +n +base +sft +anchored", trained.out
    )
    assert "learning_rate" not in general and re.search(r"loss [\d.]+, drift [\d.]+", trained.err)
    assert "this takes up to" in trained.err and trained.err.count(", measured: ") == 1
    assert all(words in Path("runs/lab_clinic/report.html").read_text() for words in ("drift from the", "(measured)"))
    assert weights.endswith("runs/lab_clinic/model") and trained.out.count("\n> ") >= 2 and "<|" not in trained.out
    store = refinery.open_store("lab_clinic")
    chosen = json.loads(Path("runs/lab_clinic/model/manifest.json").read_text())["fingerprint"]
    (stored,) = [each for each in store.scores(chosen) if each.benchmark == "heldout"]
    assert f"on {stored.n} test rows it scores {stored.value:.0%}" in domain
    assert Path("runs/lab_clinic/report.md").read_text().split("## ")[1].startswith("Verdict")


def test_the_bench_saves_the_items_behind_the_stored_scores(trained, tmp_path, monkeypatch):
    monkeypatch.setattr(forgetting, "RESULTS", tmp_path)
    data = gather(refinery.open_store("lab_clinic"), spec_of(Path("runs/lab_clinic"), []))
    for method in ("sft", "anchored"):
        forgetting.save_method(forgetting.Piece("lab", method, 0), data, method)
    assert {path.name for path in tmp_path.iterdir()} == {f"lab.{arm}.0.json" for arm in ("base", "sft", "anchored")}
    saved = json.loads((tmp_path / "lab.sft.0.json").read_text())["scores"]
    tuned = json.loads(Path(TUNED, "manifest.json").read_text())["fingerprint"]
    stored = {each.benchmark: each for each in refinery.open_store("lab_clinic").scores(tuned)}
    for name, each in {"domain": stored["heldout"], "lab_sums": stored["lab_sums"]}.items():
        right = saved[name]["right"]
        assert (len(right), right.count("1")) == (each.n, round(each.value * each.n))


def test_an_edit_of_one_method_leaves_the_other_trained(trained):
    edit = ["--set", "train.methods.anchored.kl_rows=4"]
    changed = call("train", "lab_clinic.yaml", "--plan", *QUICK, *edit, "--json")
    assert {(job["name"], job["state"]) for job in json.loads(changed.out)["jobs"]} == {
        ("sft", "stands"),
        ("anchored", "new"),
    }


def test_eval_names_repair_and_takes_the_bases_answers_from_the_other_spec(trained, monkeypatch):
    from evals.harness.inprocess import InProcess

    command = ["eval", TUNED, "--base", "lab", "--general", "lab_reference", "--limit", "80"]
    assert call(*command, "--out", "first").code == 0
    generate, asked = InProcess.generate_until, []
    monkeypatch.setattr(InProcess, "generate_until", lambda *given: asked.append(1) or generate(*given))
    done = call(*command)
    assert f"refinery repair {TUNED} --base lab --rows FILE" in done.out and len(asked) == 1


def test_repair_resumes_and_brings_general_skill_back(trained):
    kill_while_training(REPAIR, "repaired")
    done = call(*REPAIR)
    assert done.code == 0, done.err
    assert any(each.get("resumed_at_step") for each in manifests("repaired"))
    (domain, general), (tuned_domain, tuned_general) = measure("repaired/model"), measure(TUNED)
    assert domain > tuned_domain - 0.1 and general > tuned_general + 0.15
    store = refinery.open_store("repaired")
    base = next(row["fingerprint"] for row in store.checkpoints() if row["role"] == "base")
    chosen_on, tested_on = ({s.item for s in store.samples(base, name)} for name in ("lab_sums@choosing", "lab_sums"))
    assert chosen_on and tested_on and chosen_on.isdisjoint(tested_on)
    verdict = refinery.verdict(store)
    assert (
        verdict.tuned == "tuned"
        and refinery.compare(store, verdict.model).outcomes.task.outcome == verdict.task.outcome
    )
    assert verdict.task.benchmarks == ("recall",)
    gated = call("compare", "repaired", verdict.model, "--fail-unless", "learnt")
    assert gated.code == (verdict.task.outcome != "kept")
    assert all(name in Path("repaired/report.md").read_text() for name in ("base", "tuned", "repaired", "interpolated"))


def test_repair_of_an_adapter_without_rows_says_that_the_domain_is_unchecked(trained):
    from peft import LoraConfig, get_peft_model

    torch.manual_seed(0)
    config = LoraConfig(r=4, lora_alpha=2, target_modules="all-linear", init_lora_weights=False)
    get_peft_model(AutoModelForCausalLM.from_pretrained(BASE), config).save_pretrained("adapter")
    done = call("repair", "adapter", "--base", "lab", "--out", "blind", *QUICK, "--set", "train.defaults.max_steps=6")
    assert done.code == 0, done.err
    assert "could not be checked on the domain" in done.out and Path("blind/model/model.safetensors").exists()


def test_prose_is_measured_by_loss_and_similarity(tmp_path):
    with working_in(tmp_path):
        Path("prose.jsonl").write_text("".join(json.dumps(row) + "\n" for row in ROWS[:60]))
        done = call(
            "run", "prose.jsonl", "--model", "lab", "--aim", "task", *QUICK, "--set", "train.defaults.max_steps=20"
        )
        assert done.code == 0, done.err
        assert "its similarity is" in done.out and "bits per byte" in done.out and "Domain accuracy" not in done.out
        store = refinery.open_store("prose")
        base = next(row["fingerprint"] for row in store.checkpoints() if row["role"] == "base")
        similar, loss = (store.samples(base, name)[0] for name in ("heldout_similarity", "heldout_loss"))
        encoder = Encoder("all-MiniLM-L6-v2")
    first, second = encoder.encode([similar.response, similar.target])
    assert similar.value == pytest.approx(float(first @ second), abs=1e-4)
    model, tokenizer = AutoModelForCausalLM.from_pretrained(BASE), AutoTokenizer.from_pretrained(BASE)
    prompt = tokenizer(loss.prompt.rstrip(), add_special_tokens=False)["input_ids"]
    ids = torch.tensor([tokenizer(loss.prompt + loss.target, add_special_tokens=False)["input_ids"]])
    logprobs = model(ids).logits[0, len(prompt) - 1 : -1].log_softmax(-1).gather(1, ids[0, len(prompt) :, None])
    assert loss.value == pytest.approx(-logprobs.sum().item() / math.log(2) / len(loss.target.encode()), rel=1e-3)


def test_quickstart_shows_a_gain_and_a_loss(tmp_path):
    with working_in(tmp_path):
        call("init", "quickstart")
        only = "train.methods={sft_raw: {method: sft, data: source}}"
        store = refinery.run(refinery.load_spec("quickstart.yaml", [only, "evaluate.limit=80"]))
        assert sum(not row.fell_back for row in store.examples("fused")) > 200
        changes = {line.name: line.second - line.first for line in refinery.compare(store, "sft_raw").lines}
    assert changes["heldout"] > 0.7 and min(changes.values()) < -0.15
