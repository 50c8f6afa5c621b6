"""The memory estimate against what is there: parameters and adapters of real models, bytes by hand."""

from dataclasses import replace
from typing import Any

import pytest
from peft import LoraConfig, get_peft_model
from transformers import AutoModelForCausalLM, AutoTokenizer

from refinery.models.loading import load
from refinery.models.local.devices import Machine
from refinery.models.weights import resolve
from refinery.records import Example
from tests.tiny import CONTEXT, tiny_model
from tests.trainers.conftest import JobMaker
from trainers.job import course
from trainers.memory.estimate import Footprint, estimate_training, skeleton
from trainers.memory.use import MemoryUse
from trainers.params import TrainParams

GENERAL = [Example("g", [{"role": "user", "content": "say it"}], "it", "it")]


def estimate(job: Any, on_gpu: bool = False) -> Footprint:
    found = course(job, AutoTokenizer.from_pretrained(tiny_model()))
    machine = Machine("cuda" if on_gpu else "cpu", 0)
    return estimate_training(job, found, skeleton(str(tiny_model()), None, False), machine)


def sizes(lora: LoraConfig | None = None) -> tuple[int, int]:
    """All parameters, and the trained ones."""
    model: Any = AutoModelForCausalLM.from_pretrained(tiny_model())
    everything = sum(weight.numel() for weight in model.parameters())
    if lora is None:
        return everything, everything
    return everything, get_peft_model(model, lora).get_nb_trainable_parameters()[0]


def test_full_fine_tuning(job: JobMaker) -> None:
    weights, _ = sizes()
    plain = estimate(job("sft"))
    assert (plain.weights, plain.training, plain.method) == (4 * weights, 12 * weights, 0)
    assert estimate(job("l2sp")).method == 4 * weights
    assert estimate(job("ewc", prompts="g", _extra={"prompts": GENERAL})).method == 8 * weights
    assert estimate(job("lwf", prompts="g", _extra={"prompts": GENERAL})).weights == 8 * weights
    assert estimate(job("lwf", prompts="g", _extra={"prompts": GENERAL}), on_gpu=True).weights == 6 * weights


def test_another_model_that_teaches_counts_as_a_copy_of_its_size(job: JobMaker) -> None:
    other = {"teacher": {"model": str(tiny_model())}}
    assert estimate(job("raft", **other)) == estimate(job("raft"))
    under_lora = [estimate(job("raft", lora={"rank": 4}, **more)).weights for more in (other, {})]
    assert under_lora[0] - under_lora[1] == 4 * sizes()[0]


@pytest.mark.parametrize("layers", [None, ["q_proj", "down_proj"]])
def test_adapters(job: JobMaker, layers: list[str] | None) -> None:
    lora = LoraConfig(r=4, target_modules=layers or "all-linear", task_type="CAUSAL_LM")
    weights, adapters = sizes(lora)
    found = estimate(job("sft", lora={"rank": 4, "layers": layers}), on_gpu=True)
    assert (found.weights, found.training) == (2 * weights + 4 * adapters, 12 * adapters)


@pytest.mark.parametrize("bits", [4, 8])
def test_a_model_in_a_few_bits(job: JobMaker, bits: Any) -> None:
    pytest.importorskip("bitsandbytes")
    model, _ = load("lab", "float32", device="cpu", bits=bits)
    there = sum(weight.nbytes for weight in model.parameters())
    for state in filter(None, (getattr(weight, "quant_state", None) for weight in model.parameters())):
        there += state.absmax.nbytes + state.state2.absmax.nbytes
    one = job("sft", lora={"rank": 4, "bits": bits}, dtype="float32")
    rows = course(one, AutoTokenizer.from_pretrained(resolve("lab")))
    found = estimate_training(one, rows, skeleton("lab", None, False), Machine("cpu", 0))
    adapters = found.training // 12
    assert found.weights - 4 * adapters == pytest.approx(there, rel=0.01)


def test_moments_in_8_bits(job: JobMaker) -> None:
    """But for embeddings, which bitsandbytes keeps in 32."""
    model = skeleton(str(tiny_model()), None, False)
    weights, words = sizes()[0], model.get_input_embeddings().weight.numel()
    assert estimate(job("sft", optimizer="adamw_8bit")).training == 6 * (weights - words) + 12 * words
    assert estimate(job("sft", optimizer="paged_adamw_8bit")).training == 4 * weights


def test_activations_grow_with_rows_and_shrink_with_checkpointing(job: JobMaker) -> None:
    one, two = (estimate(job("sft", micro_batch_size=size)).activations for size in (1, 2))
    assert two == 2 * one
    assert estimate(job("sft", micro_batch_size=2, gradient_checkpointing=True)).activations < two
    assert estimate(job("sft")).total > estimate(job("sft", gradient_checkpointing=True)).total


def test_eager_attention_saves_its_scores(job: JobMaker) -> None:
    one, model = job("sft", micro_batch_size=1), skeleton(str(tiny_model()))
    planned, fused = course(one, AutoTokenizer.from_pretrained(tiny_model())), estimate(one).activations
    model.set_attn_implementation("eager")
    longest = max(row.tokens for row in planned.prepared.rows)
    scores = model.config.num_hidden_layers * model.config.num_attention_heads * longest**2
    assert estimate_training(one, planned, model, Machine("cpu", 0)).activations - fused == 2 * 4 * scores


def test_rollouts_are_counted(job: JobMaker) -> None:
    """In tokens of `sft` with its batch of 4: what a row's prompt, its answer and a rollout have."""
    rows = course(job("raft"), AutoTokenizer.from_pretrained(tiny_model())).prepared.rows
    answered = max(len(row.prompt) + len(row.answer) for row in rows)
    shown, blind = max(len(row.teacher_prompt) for row in rows), max(len(row.prompt) for row in rows)
    assert shown > blind and shown + 100 < CONTEXT
    each, rest = divmod(estimate(job("sft")).activations, 4 * answered)
    assert rest == 0

    def tokens(method: str, **params: Any) -> float:
        return estimate(job(method, **params)).activations / each

    prompt = job("raft").params.teacher_prompt  # type: ignore[attr-defined]
    assert tokens("sdft", teacher_prompt=prompt, max_completion_length=100) == 4 * (blind + 100)
    assert tokens("sdft", teacher_prompt=prompt, max_completion_length=90, rollouts=3) == 12 * (blind + 90)
    assert tokens("sdft", teacher_prompt=prompt, max_completion_length=4000) == 4 * CONTEXT
    assert tokens("raft", max_completion_length=100) == 4 * (blind + 100) + 4 * answered
    assert tokens("sdpo", rollouts=8, max_completion_length=100) == 32 * (blind + 100)
    assert tokens("gkd", rollout_source="stored", max_completion_length=100) == 4 * answered
    assert tokens("reinvoke", max_completion_length=100) == 4 * (blind + 100)
    assert tokens("reinvoke", max_completion_length=1) == 4 * answered


def test_a_long_prompt_of_the_teacher_counts_for_one_layer(job: JobMaker) -> None:
    one = job("sdft", teacher_prompt="Look. " * 20 + "{{ question }} {{ answer }}", max_completion_length=1)
    rows = course(one, AutoTokenizer.from_pretrained(tiny_model())).prepared.rows
    config = skeleton(str(tiny_model()), None, False).config
    layer = 40 * config.hidden_size + 16 * config.intermediate_size  # bytes a token
    assert estimate(one).activations == 4 * (max(len(row.teacher_prompt) for row in rows) + 1) * layer


def test_the_teacher_s_weights(job: JobMaker) -> None:
    """A moving average is float32 wherever it is; the student itself costs nothing more; a frozen copy is narrow."""
    weights, _ = sizes()
    for on_gpu in (False, True):
        found = [estimate(job("sdft", teacher=kind), on_gpu).weights for kind in ("ema", "live", "frozen")]
        assert found == [8 * weights, 4 * weights, (6 if on_gpu else 8) * weights]
    adapters = LoraConfig(r=4, target_modules="all-linear", task_type="CAUSAL_LM")
    weights, trained = sizes(adapters)
    assert estimate(job("sdft", lora={"rank": 4}), on_gpu=True).weights == 2 * weights + (4 + 4) * trained


def test_course_counts(job: JobMaker) -> None:
    made = job("sft", max_steps=5, epochs=9)
    found = course(made, AutoTokenizer.from_pretrained(tiny_model()))
    rows = {row.id: len(row.prompt) + len(row.answer) for row in found.prepared.rows}
    assert found.steps == len(found.tokens()) == 5
    assert [sum(rows[name] for name in found.batch(step)) for step in range(1, 6)] == found.tokens()
    assert {name for step in range(1, 6) for name in found.batch(step)} == set(rows)


def test_stored_answers_count_at_their_length(job: JobMaker) -> None:
    def activations(words: int) -> int:
        rows = [Example("g", [{"role": "user", "content": "say it"}], "it", "it " * words)]
        return estimate(job("lwf", prompts="g", answers="stored", _extra={"prompts": rows}), on_gpu=True).activations

    plain = estimate(job("sft"), on_gpu=True).activations
    assert plain < activations(2) and activations(66) - activations(34) == activations(34) - activations(2) > 0


def test_a_method_declares_its_own_memory(job: JobMaker) -> None:
    class Params(TrainParams):
        def declare_memory(self, batch: Any) -> MemoryUse:
            return MemoryUse(2 * super().declare_memory(batch).tokens, frozen="start", copies=3)

    plain, weights = job("sft"), sizes()[0]
    declared = estimate(replace(plain, params=Params(**plain.params.model_dump(exclude_unset=True))))
    assert (declared.weights, declared.method) == (8 * weights, 12 * weights)
    assert declared.activations == 2 * estimate(plain).activations
