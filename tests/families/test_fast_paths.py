"""Models that break one assumption each: the path is found wrong, the library's gives the right result, and the user is
told once."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from transformers import AutoTokenizer, LlamaConfig, LlamaForCausalLM

from refinery.errors import UserError
from refinery.models.interface import Sampling
from refinery.models.loading import load
from refinery.models.local import decoding, fast_paths
from refinery.models.local.batch import Batch
from refinery.models.local.head import check_head, head_of
from tests.tiny import tiny_model

PROMPTS = [[3, 50, 60], [3, 50, 61, 62, 63, 64, 65, 66, 67], [3, 70, 71, 72, 73], [3, 80, 81]]


class IgnoresMask(LlamaForCausalLM):
    def forward(
        self, input_ids: Any = None, attention_mask: Any = None, position_ids: Any = None, **inputs: Any
    ) -> Any:
        return super().forward(input_ids=input_ids, **inputs)


class BendsLogits(LlamaForCausalLM):
    def forward(self, **inputs: Any) -> Any:
        output = super().forward(**inputs)
        output.logits = output.logits.tanh()
        return output


class SharpConfig(LlamaConfig):
    logit_sharpness: float = 3.0


class ScalesLogits(LlamaForCausalLM):
    def forward(self, **inputs: Any) -> Any:
        output = super().forward(**inputs)
        output.logits = output.logits * self.config.logit_sharpness
        return output


def decode(model: Any, sampling: Sampling) -> list[list[int]]:
    rows = [decoding.Row(i, p, sampling, 3 + i, decoding.noise(f"{i + 1:032x}", 8), 0) for i, p in enumerate(PROMPTS)]
    decoding.decode(model, AutoTokenizer.from_pretrained(tiny_model()), rows)
    return [row.tokens + row.end for row in rows]


def generate_alone(model: Any) -> list[list[int]]:
    outputs = [model.generate(torch.tensor([p]), max_new_tokens=3 + i, do_sample=False) for i, p in enumerate(PROMPTS)]
    return [output[0, len(prompt) :].tolist() for output, prompt in zip(outputs, PROMPTS, strict=True)]


def test_llama_takes_every_path_and_is_checked_once(monkeypatch: pytest.MonkeyPatch) -> None:
    assert all(fast_paths.check_all(load(str(tiny_model()))[0]).values())
    again = load(str(tiny_model()))[0]
    monkeypatch.setattr(again, "forward", None)
    assert all(fast_paths.check_all(again).values())


def test_model_that_attends_to_padding_falls_back_with_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    model, plain = IgnoresMask.from_pretrained(tiny_model()), LlamaForCausalLM.from_pretrained(tiny_model())
    assert decode(model, Sampling(temperature=0)) == decode(model, Sampling(temperature=0)) == generate_alone(plain)
    pairs = [(prompt, [9, 10]) for prompt in PROMPTS]
    assert np.allclose(decoding.score(model, pairs), decoding.score(plain, pairs), atol=1e-4)
    warnings = [record.message for record in caplog.records if record.name == "refinery"]
    assert [message.split("`")[1] for message in warnings] == ["kv_cache", "decoder", "left_padding"]


def test_unknown_logit_scale_is_measured() -> None:
    model = ScalesLogits(SharpConfig.from_pretrained(tiny_model()))
    assert fast_paths.allows(model, "chunked_logits") and head_of(model).scale == 3.0


def test_nonlinear_head_is_not_chunked_and_distillation_names_a_cure() -> None:
    model = BendsLogits.from_pretrained(tiny_model())
    assert not fast_paths.allows(model, "chunked_logits") and fast_paths.allows(model, "kv_cache")
    with pytest.raises(UserError, match="sft"):
        check_head(model, [5, 6, 7])


@pytest.mark.parametrize("sampling", [Sampling(temperature=0), Sampling(temperature=1, repetition_penalty=1.3)])
def test_fast_paths_off_uses_generate_with_the_same_tokens(monkeypatch: pytest.MonkeyPatch, sampling: Sampling) -> None:
    expected = decode(load(str(tiny_model()))[0], sampling)
    model = load(str(tiny_model()), fast_paths=False)[0]
    model.generation_config.repetition_penalty = 5.0
    monkeypatch.setattr(decoding, "Batch", None)
    assert decode(model, sampling) == expected
    assert [path for path, allowed in fast_paths.check_all(model).items() if allowed] == ["left_padding"]


def test_decoder_halves_its_batch_after_out_of_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    model = load(str(tiny_model()))[0]
    expected, step = decode(model, Sampling(temperature=1)), Batch.step

    def step_two_rows_at_most(batch: Batch, tokens: list[int], keep: list[int]) -> None:
        if len(keep) > 2:
            raise torch.OutOfMemoryError("CUDA out of memory")
        step(batch, tokens, keep)

    monkeypatch.setattr(Batch, "step", step_two_rows_at_most)
    assert decode(model, Sampling(temperature=1)) == expected


def test_short_rows_are_batched_in_full_after_a_long_one_ran_out_of_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    (model, tokenizer), forward, sizes = load(str(tiny_model())), Batch._forward, []

    def hold_100_tokens_at_most(batch: Batch, ids: torch.Tensor, positions: torch.Tensor) -> torch.Tensor:
        if batch.mask.numel() > 100:
            raise torch.OutOfMemoryError("CUDA out of memory")
        sizes.append(len(ids))
        return forward(batch, ids, positions)

    decoder = decoding.Decoder(model, tokenizer)
    monkeypatch.setattr(Batch, "_forward", hold_100_tokens_at_most)
    prompts = [[50] * 80, *([3, 60 + n] for n in range(8))]
    decoder.join(rows := [decoding.Row(0, prompt, Sampling(temperature=0), 3, np.zeros(3), 0) for prompt in prompts])
    while decoder.rows:
        decoder.step()
    assert all(row.finish for row in rows) and sizes[0] == 1 and max(sizes) == 8


def test_multimodal_checkpoint_without_its_vision_tower_loads_as_text(tmp_path: Path) -> None:
    from safetensors.torch import load_file, save_file

    from tests.families.tiny import make_family

    make_family("Qwen3.5", tmp_path)
    file = tmp_path / "model.safetensors"
    assert type(load(str(tmp_path))[0]).__name__ == "Qwen3_5ForConditionalGeneration"
    save_file({name: each for name, each in load_file(file).items() if "visual" not in name}, file)
    assert type(load(str(tmp_path))[0]).__name__ == "Qwen3_5ForCausalLM"
