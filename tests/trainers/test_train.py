"""The flow from rows to a checkpoint: what is computed, what is kept, and what an interruption costs."""

import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

from refinery.errors import UserError
from refinery.lab import MODELS
from refinery.store.store import Store
from tests.tiny import tiny_model
from tests.trainers.conftest import JobMaker, gap, weights
from trainers.data import order, prepare
from trainers.job import TrainJob, directory, fingerprint
from trainers.train import last_whole, train
from trainers.watch.loop import MARKER


class Killed(BaseException):
    """Stops a training as a signal would: nothing of ours catches it."""


def killer(at: int) -> Callable[[int, int, float], None]:
    def progress(step: int, total: int, loss: float) -> None:
        if step == at:
            raise Killed

    return progress


def manifest(folder: Path) -> dict[str, Any]:
    return json.loads((folder / "manifest.json").read_text())


def plain_loop(job: TrainJob) -> tuple[list[float], dict[str, torch.Tensor]]:
    """Supervised fine-tuning written out: the losses of all steps, and the weights after them."""
    tokenizer = AutoTokenizer.from_pretrained(tiny_model())
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32).train()
    rows = prepare(job.examples, tokenizer, max_length=1024).rows
    size, count = job.params.batch_size, job.params.max_steps or 0
    optimizer = torch.optim.AdamW(model.parameters(), lr=job.params.learning_rate, weight_decay=0.0)
    losses = []
    for step in range(count):
        total, tokens = torch.zeros(()), 0
        for place in order(len(rows), count * size, job.seed)[step * size : (step + 1) * size]:
            ids = torch.tensor([rows[place].prompt + rows[place].answer])
            log_p = model(input_ids=ids).logits[0].log_softmax(-1)
            first = len(rows[place].prompt)
            total = total - sum(log_p[i - 1, ids[0, i]] for i in range(first, ids.shape[1]))
            tokens += ids.shape[1] - first
        loss = total / tokens
        optimizer.zero_grad()
        loss.backward()
        torch.nn.utils.clip_grad_norm_(model.parameters(), job.params.max_grad_norm)
        optimizer.step()
        losses.append(loss.item())
    return losses, model.state_dict()


def test_sft_is_the_loop_written_out(job: JobMaker) -> None:
    one = job("sft", schedule="constant", weight_decay=0, learning_rate=1e-3, micro_batch_size=2)
    got: list[float] = []
    folder = train(one, lambda step, total, loss: got.append(loss))
    losses, expected = plain_loop(one)
    assert got == pytest.approx(losses, abs=1e-4)
    found = weights(folder)
    assert max((found[name] - expected[name]).abs().max().item() for name in found) < 1e-4


@pytest.mark.slow
def test_the_same_job_twice_gives_the_same_weights(job: JobMaker, tmp_path: Path) -> None:
    for method in ("sft", "raft"):
        one = train(job(method))
        two = train(job(method, _out=tmp_path / "again"))
        other = train(job(method, _seed=1))
        assert gap(one, two) == 0.0
        assert gap(one, other) > 1e-3


@pytest.fixture
def tied(tmp_path: Path) -> str:
    """The tiny model with one matrix for reading and writing words."""
    from transformers import LlamaForCausalLM

    config = LlamaForCausalLM.config_class.from_pretrained(tiny_model())
    config.tie_word_embeddings = True
    torch.manual_seed(0)
    LlamaForCausalLM(config).save_pretrained(tmp_path / "tied")
    AutoTokenizer.from_pretrained(tiny_model()).save_pretrained(tmp_path / "tied")
    return str(tmp_path / "tied")


@pytest.mark.parametrize("method", ["sft", "raft"])
def test_tied_weights_stay_tied_through_interruption_and_saving(
    job: JobMaker, tied: str, tmp_path: Path, method: str, caplog: pytest.LogCaptureFixture
) -> None:
    params = {"_model": tied, "max_steps": 4, "save_every": 2}
    with pytest.raises(Killed):
        train(job(method, **params), killer(3))
    folder = train(job(method, **params))
    assert "lm_head.weight" not in weights(folder)
    model, loading = AutoModelForCausalLM.from_pretrained(folder, output_loading_info=True)
    assert not loading["missing_keys"] and not loading["unexpected_keys"]
    assert model.lm_head.weight is model.model.embed_tokens.weight
    assert AutoTokenizer.from_pretrained(folder).chat_template
    assert gap(folder, train(job(method, _out=tmp_path / "undisturbed", **params))) == 0.0
    assert not [record for record in caplog.records if record.name.startswith("transformers")]


def test_files_and_manifest(job: JobMaker, examples: list[Any]) -> None:
    long = replace(examples[0], id="long", response="word " * 300)
    prompt = "Known: {{ response }} {{ question }}"
    one = job("raft", _examples=[*examples, long], max_length=200, teacher_prompt=prompt)
    folder = train(one)
    assert folder == directory(one) and folder.name == fingerprint(one)
    names = {path.name for path in folder.iterdir()}
    assert {"manifest.json", "configuration.json", "model.safetensors", "tokenizer.json"} <= names
    assert "state" not in names
    said = manifest(folder)
    assert said["rows_dropped"] == {"too_long": 1} and said["rows_trained"] == len(examples)
    assert said["prompts"]["teacher_prompt"] == prompt
    assert said["prompts"]["first_teacher_prompt"].startswith("<|user|>Known: the answer is one what is right")
    assert said["params"]["top_k"] == 16 and said["base"] == "tiny" and said["data"] == "data"
    assert said["versions"]["trl"] and said["balancer"]["steps"] == 3 and said["seconds"] > 0


@pytest.mark.slow
def test_training_starts_from_a_gguf_file_and_says_so(job: JobMaker, tmp_path: Path, monkeypatch: Any) -> None:
    pytest.importorskip("gguf")
    from tests.gguf_file import write

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    small = MODELS["lab-small"]
    model = AutoModelForCausalLM.from_pretrained(small, dtype=torch.float32)
    file = write(model, small, tmp_path / "small.gguf", "Q8_0")
    made = manifest(train(job("sft", max_steps=1, _model=str(file))))
    assert (made["model"], made["stored"]) == (str(file), "GGUF, Q8_0")
    assert "stored" not in manifest(train(job("sft", max_steps=1, _model=str(small), _base_identity="full")))


def test_complete_means_nothing_is_done_again(job: JobMaker) -> None:
    folder = train(job("sft"))
    before = (folder / "model.safetensors").stat().st_mtime_ns
    assert train(job("sft", _name="renamed"), killer(1)) == folder
    assert (folder / "model.safetensors").stat().st_mtime_ns == before


def test_everything_that_shapes_the_weights_is_in_the_name(job: JobMaker, examples: list[Any]) -> None:
    changed = [
        job("sft"),
        job("raft"),
        job("sft", learning_rate=1e-3),
        job("sft", _seed=1),
        job("sft", _base_identity="other"),
        job("sft", _data_fingerprint="other"),
        job("sft", _examples=examples[:-1]),
        job("sft", _examples=[replace(examples[0], response="x"), *examples[1:]]),
    ]
    assert len({fingerprint(one) for one in changed}) == len(changed)
    assert fingerprint(job("sft", _name="x", _role="tuning", _run_id="r", save_every=7)) == fingerprint(job("sft"))


@pytest.mark.slow
@pytest.mark.parametrize("method", ["sft", "raft"])
@pytest.mark.parametrize("lora", [None, {"rank": 4}])
def test_mixed_precision_and_recomputed_activations(job: JobMaker, method: str, lora: Any) -> None:
    """bfloat16 arithmetic stays near float32, the weights are saved in it, and the losses go down."""
    options = {"lora": lora, "gradient_checkpointing": True, "learning_rate": 3e-3, "max_steps": 8}
    losses: list[float] = []
    folder = train(job(method, dtype="bfloat16", **options), lambda step, total, loss: losses.append(loss))
    first: list[float] = []
    with pytest.raises(Killed):
        train(job(method, **options), lambda *now: first.append(now[2]) or killer(1)(*now))
    assert losses[0] == pytest.approx(first[0], rel=0.02)
    assert losses[-1] < losses[0]
    assert all(value.dtype == torch.bfloat16 and value.isfinite().all() for value in weights(folder).values())


def test_another_configuration_in_the_folder_is_refused(job: JobMaker) -> None:
    one = job("sft")
    folder = directory(one)
    folder.mkdir(parents=True)
    other = {**json.loads(json.dumps({"seed": 5}))}
    (folder / "configuration.json").write_text(json.dumps(other))
    with pytest.raises(UserError, match="holds a training run with another base, data, method"):
        train(one)


@pytest.mark.parametrize(
    ("method", "params"),
    [
        ("sft", {}),
        pytest.param("raft", {}, marks=pytest.mark.slow),
        pytest.param("raft", {"micro_batch_size": 2}, marks=pytest.mark.slow),
        pytest.param("raft", {"lora": {"dropout": 0.1}}, marks=pytest.mark.slow),
    ],
)
def test_a_killed_training_ends_with_the_weights_it_would_have_had(
    job: JobMaker, tmp_path: Path, method: str, params: dict[str, Any]
) -> None:
    params = {**params, "max_steps": 8, "save_every": 2}
    undisturbed = train(job(method, _out=tmp_path / "undisturbed", **params))
    for at in (1, 5):
        with pytest.raises(Killed):
            train(job(method, **params), killer(at))
    steps: list[int] = []
    resumed = train(job(method, **params), lambda step, total, loss: steps.append(step))
    assert steps == [5, 6, 7, 8]
    assert gap(undisturbed, resumed) == 0.0
    assert manifest(resumed)["resumed_at_step"] == 4
    if method == "raft":
        assert manifest(resumed)["balancer"] == manifest(undisturbed)["balancer"]


def test_a_checkpoint_that_was_cut_off_is_not_used(job: JobMaker, tmp_path: Path) -> None:
    params = {"max_steps": 8, "save_every": 2}
    one = job("sft", **params)
    with pytest.raises(Killed):
        train(one, killer(7))
    state = directory(one) / "state"
    assert sorted(path.name for path in state.iterdir()) == ["checkpoint-4", "checkpoint-6"]
    (state / "checkpoint-6" / MARKER).unlink()
    (state / "checkpoint-6" / "optimizer.pt").write_bytes(b"half")
    assert last_whole(state) == state / "checkpoint-4"
    assert gap(train(one), train(job("sft", _out=tmp_path / "undisturbed", **params))) == 0.0


def test_lora_keeps_the_adapter_and_the_merged_weights(job: JobMaker) -> None:
    from peft import PeftModel

    folder = train(job("sft", lora={"rank": 2, "alpha": 4}))
    base = AutoModelForCausalLM.from_pretrained(tiny_model())
    ids = torch.arange(20)[None]
    with torch.no_grad():
        before = base(ids).logits
        adapted = PeftModel.from_pretrained(base, folder / "adapter")(ids).logits
        merged = AutoModelForCausalLM.from_pretrained(folder)(ids).logits
    assert torch.allclose(adapted, merged, atol=1e-3)
    assert (before - merged).abs().max() > 0.01


def test_a_broken_gradient_costs_one_step(job: JobMaker, monkeypatch: pytest.MonkeyPatch) -> None:
    from trainers.sft.trainer import SupervisedTrainer

    real = SupervisedTrainer.compute_loss

    def breaking(self: Any, *args: Any, **kwargs: Any) -> Any:
        loss = real(self, *args, **kwargs)
        return loss * float("nan") if self.state.global_step == 1 else loss

    monkeypatch.setattr(SupervisedTrainer, "compute_loss", breaking)
    folder = train(job("sft"))
    assert all(value.isfinite().all() for value in weights(folder).values())
    assert manifest(folder)["steps_broken"] == 1


def test_hopeless_training_stops(job: JobMaker, monkeypatch: pytest.MonkeyPatch) -> None:
    from trainers.sft.trainer import SupervisedTrainer

    monkeypatch.setattr("trainers.watch.loop.HOPELESS", 2)
    real = SupervisedTrainer.compute_loss
    monkeypatch.setattr(SupervisedTrainer, "compute_loss", lambda self, *a, **k: real(self, *a, **k) * float("inf"))
    with pytest.raises(UserError, match="no finite gradient for 2 steps in a row"):
        train(job("sft"))


@pytest.mark.slow
def test_store_has_the_checkpoint_and_its_metrics(job: JobMaker, tmp_path: Path) -> None:
    store = Store(tmp_path / "store.duckdb")
    one = job("raft", _store=store, _run_id="run", _name="mine", max_steps=4, save_every=2)
    with pytest.raises(Killed):
        train(one, killer(3))
    row = store.checkpoint(fingerprint(one))
    assert row is not None and row["status"] == "running"
    folder = train(one)
    row = store.checkpoint(fingerprint(one))
    assert row is not None and (row["status"], row["name"], row["role"]) == ("complete", "mine", "final")
    assert row["path"] == str(folder)
    metrics: dict[str, list[int]] = {}
    for entry in store.training_metrics(fingerprint(one)):
        metrics.setdefault(entry["name"], []).append(entry["step"])
    names = "loss sft_loss kl_loss lambda coverage teacher_tail student_tail rollout_length grad_norm learning_rate"
    more = "rollouts_cut entropy step_seconds generation_seconds teacher_seconds student_seconds"
    tokens = "tokens rollout_tokens teacher_tokens student_tokens"
    assert {*names.split(), *more.split(), *tokens.split()} == metrics.keys()
    assert all(steps == [1, 2, 3, 4] for steps in metrics.values())
    other = Store(tmp_path / "other.duckdb")
    train(replace(one, store=other))
    found = other.checkpoint(fingerprint(one))
    assert found is not None and found["status"] == "complete"


def test_nothing_is_printed(job: JobMaker, capfd: pytest.CaptureFixture[str]) -> None:
    train(job("sft"))
    train(job("raft"))
    said = capfd.readouterr()
    assert said.out == "" and said.err == ""


def test_a_model_without_chat_template_keeps_the_one_that_it_learnt(
    job: JobMaker, examples: list[Any], tmp_path: Path
) -> None:
    """It is said, as are rows that are longer than the model's context, whatever max_length says."""
    from tests.tiny import CONTEXT, make_tiny_model

    bare = make_tiny_model(tmp_path / "bare", template=False)
    lines: list[str] = []
    rows = [*examples, replace(examples[0], id="long", response="again " * CONTEXT)]
    folder = train(job("sft", _model=str(bare), _examples=rows, max_length=4 * CONTEXT), say=lines.append)
    assert lines == [
        f"sft: {bare} has no chat template: it learns an answer on the line after its question, and <|end|>",
        f"sft: 1 of 21 rows are longer than the model's context of {CONTEXT} and left out",
    ]
    question = [{"role": "user", "content": "which?"}]
    saved = AutoTokenizer.from_pretrained(folder)
    assert saved.apply_chat_template(question, tokenize=False, add_generation_prompt=True) == "which?\n"


def test_the_trained_end_stands_in_the_checkpoint(job: JobMaker, tmp_path: Path) -> None:
    """A base model that ends at one token learns a template that ends at another: later it stops at both."""
    base = Path(shutil.copytree(tiny_model(), tmp_path / "base"))
    template = base / "chat_template.jinja"
    template.write_text(template.read_text().replace("<|end|>", "<|system|>"))
    tokenizer = AutoTokenizer.from_pretrained(base)
    end = tokenizer.convert_tokens_to_ids("<|system|>")
    for params in ({}, {"lora": {}}):
        folder = train(job("sft", _model=str(base), **params))
        found = json.loads((folder / "generation_config.json").read_text())["eos_token_id"]
        assert found == [tokenizer.eos_token_id, end] and manifest(folder)["end_token"] == "<|system|>"


def test_several_gpus_of_one_process_are_one(job: JobMaker, monkeypatch: pytest.MonkeyPatch) -> None:
    """TRL refuses a process that sees several and was not started by accelerate."""
    from transformers import TrainingArguments

    real = TrainingArguments.__post_init__

    def four(self: Any) -> None:
        real(self)
        self._n_gpu = 4

    monkeypatch.setattr(TrainingArguments, "__post_init__", four)
    for method in ("sft", "raft"):
        assert manifest(train(job(method)))["steps"] == 3


def test_rows_that_are_left_out_and_answers_that_are_context_are_said(job: JobMaker, examples: list[Any]) -> None:
    talk = [{"role": "user", "content": "one?"}, {"role": "assistant", "content": "two"}]
    rows = [replace(each, prompt=[*talk, *each.prompt]) if each.id in "012" else each for each in examples[:5]]
    rows += [replace(examples[0], id="long", response="again " * 200), replace(examples[0], id="none", response="")]
    lines: list[str] = []
    folder = train(job("sft", _examples=rows, max_length=100), say=lines.append)
    assert lines == [
        "sft: 1 of 7 rows are longer than max_length 100 and left out",
        "sft: 1 of 7 rows cannot be used and are left out (empty_response 1)",
        "sft: 3 rows have several answers; the last turn is learnt, with `turns: all` every one",
    ]
    every = train(job("sft", _examples=rows, max_length=100, turns="all"), say=lines.append)
    assert manifest(every)["rows_trained"] == 8 and manifest(folder)["rows_trained"] == 5 and len(lines) == 5
    assert fingerprint(job("sft", turns="last")) == fingerprint(job("sft")) != fingerprint(job("sft", turns="all"))


READER = """
import duckdb, sys
held = duckdb.connect(sys.argv[1], read_only=True)
print("here", flush=True)
sys.stdin.read()
"""


@pytest.mark.slow
def test_a_reader_delays_a_training_and_never_ends_it(
    job: JobMaker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another process opens the store in the midst, and leaves when the training says that it waits."""
    monkeypatch.setattr("refinery.store.database.WRITE_PATIENCE", 0.2)
    store = Store(tmp_path / "store.duckdb")
    readers, lines = [], []

    def opens(step: int, total: int, loss: float) -> None:
        if step == 2:
            command = [sys.executable, "-c", READER, str(tmp_path / "store.duckdb")]
            readers.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            assert readers[0].stdout.readline() == b"here\n"

    def leaves(line: str) -> None:
        lines.append(line)
        readers[0].communicate()

    folder = train(job("sft", max_steps=4, save_every=1, _store=store), opens, leaves)
    assert lines[0].startswith("waiting for the store: ") and f"process {readers[0].pid} has held" in lines[0]
    row = store.checkpoint(folder.name)
    assert row is not None and row["status"] == "complete"
    steps = [entry["step"] for entry in store.training_metrics(folder.name) if entry["name"] == "loss"]
    assert steps == [1, 2, 3, 4]
