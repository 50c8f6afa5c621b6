"""Likelihoods and greedy answers on a processor are those of lm-eval's own class."""

import random
from types import SimpleNamespace
from typing import Any

import pytest
import torch
from lm_eval.models.huggingface import HFLM
from transformers import AutoModelForCausalLM, AutoTokenizer

from evals.harness.inprocess import InProcess
from refinery.models.local import dimensions, kv_cache, passes
from tests.tiny import tiny_model


def both(batch: int = 6) -> tuple[InProcess, HFLM]:
    model = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float32)
    options = {"pretrained": model, "tokenizer": AutoTokenizer.from_pretrained(tiny_model()), "batch_size": batch}
    return InProcess(**options), HFLM(**options)


@pytest.mark.parametrize("shared", [0, 1, 30])
@pytest.mark.parametrize("work", [1.0, 1e8, 1e30])
def test_likelihoods(monkeypatch: pytest.MonkeyPatch, shared: int, work: float) -> None:
    """Of questions with choices, behind what all of them begin with; from a pass for each row to one for all."""
    monkeypatch.setattr(passes, "WORK", work)
    chance = random.Random(shared)

    def some(count: int) -> list[int]:
        return [chance.randrange(5, 300) for _ in range(count)]

    beginning, asked = some(shared), []
    for number in range(9):
        context = beginning + some(chance.randint(1, 6))
        asked += [((f"{number}", ""), context, some(chance.randint(1, 5))) for _ in range(chance.randint(1, 4))]
    chance.shuffle(asked)
    ours, theirs = both()
    told: list[Any] = []
    ours.cache_hook = SimpleNamespace(add_partial=lambda *given: told.append(given))
    expected = theirs._loglikelihood_tokens(asked, disable_tqdm=True)
    found = ours._loglikelihood_tokens(asked, disable_tqdm=True)
    assert [greedy for _, greedy in found] == [greedy for _, greedy in expected]
    assert [value for value, _ in found] == pytest.approx([value for value, _ in expected], abs=1e-4)
    assert len(told) == len(asked)


def test_long_likelihoods_in_bfloat16_are_summed_in_float32() -> None:
    ours, _ = both()
    model, chance = ours.model.bfloat16(), random.Random(0)
    asked = [(None, [5], [chance.randrange(5, 300) for _ in range(110)]) for _ in range(4)]
    for (_, context, text), (value, _) in zip(asked, ours._loglikelihood_tokens(asked), strict=True):
        log_p = model(torch.tensor([context + text[:-1]])).logits[0].detach().double().log_softmax(-1)
        assert value < -512 and value == pytest.approx(float(log_p[range(110), text].sum()), abs=0.4)  # not 4


def test_short_prompts_are_not_padded_to_a_long_one_beyond_the_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = {"until": [], "max_gen_toks": 4, "do_sample": False}
    asked = [SimpleNamespace(args=("why " * count, settings)) for count in (40, 3, 2, 2, 1, 1)]
    (ours, theirs), sizes = both(), []
    expected, generate = theirs.generate_until(asked, disable_tqdm=True), ours.model.generate
    vars(ours).update(_by_passes=False, _budgets={"generate": len(ours.tok_encode("why " * 40)) + 40})

    def watched(input_ids: torch.Tensor, **options: Any) -> Any:
        sizes.append(len(input_ids))
        return generate(input_ids, **options)

    monkeypatch.setattr(ours.model, "generate", watched)
    assert ours.generate_until(asked, disable_tqdm=True) == expected and sizes == [1, 5]


def test_answers() -> None:
    """With stop texts, a limit, and more prompts than places."""
    chance, asked = random.Random(0), []
    for number in range(23):
        words = " ".join(chance.choice(["river", "town", "red", "why", "seven"]) for _ in range(chance.randint(1, 30)))
        settings = {"until": [["e"], ["the", "\n\n"], []][number % 3], "max_gen_toks": 24, "do_sample": False}
        asked.append(SimpleNamespace(args=(words, settings)))
    ours, theirs = both(batch=5)
    assert ours._by_passes
    found = ours.generate_until(asked, disable_tqdm=True)
    assert found == theirs.generate_until(asked, disable_tqdm=True) and len(set(found)) > 5


@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16])
def test_the_cache_keeps_to_its_share_of_a_small_host(monkeypatch: pytest.MonkeyPatch, dtype: torch.dtype) -> None:
    settings = {"until": [], "max_gen_toks": 4, "do_sample": False}
    asked = [SimpleNamespace(args=(f"{number} " + "river town " * 20, settings)) for number in range(8)]
    view, sizes = kv_cache.Layer._view, []

    def record(layer: Any, rows: int, end: int) -> None:
        view(layer, rows, end)
        sizes.append(layer.keys.nbytes + layer.values.nbytes)

    def measure_cache() -> int:
        ours, _ = both(batch=8)
        ours.model.to(dtype)
        sizes.clear()
        assert len(ours.generate_until(asked)) == len(asked)
        return max(sizes) * ours.model.config.num_hidden_layers

    monkeypatch.setattr(kv_cache.Layer, "_view", record)
    whole = measure_cache()
    monkeypatch.setattr(dimensions, "find_host_memory", lambda: whole / 2 / dimensions.CACHE_SHARE)
    assert whole / 4 < measure_cache() <= whole / 2


@pytest.mark.parametrize(("limit", "most_rows"), [(5, range(5, 9)), (3, [2])], ids=["first", "last"])
def test_the_batch_grows_once_the_long_row_has_ended(monkeypatch, limit, most_rows):
    prompts = [("why " * 40, limit), *((f"{number} river", 4) for number in range(16))]
    asked = [SimpleNamespace(args=(text, {"until": [], "max_gen_toks": n, "do_sample": False})) for text, n in prompts]
    (ours, theirs), view, shapes = both(batch=8), kv_cache.Layer._view, []
    expected, budget = theirs.generate_until(asked, disable_tqdm=True), 2 * (len(ours.tok_encode("why " * 40)) + 8)
    assert ours.generate_until(asked) == expected  # the fast paths are probed here, with batches of their own
    vars(ours).update(_budgets={"generate": budget})
    monkeypatch.setattr(kv_cache.Layer, "_view", lambda layer, *shape: (shapes.append(shape), view(layer, *shape)))
    assert ours.generate_until(asked) == expected
    assert max(shapes)[0] in most_rows and max(rows * width for rows, width in shapes) <= budget


def test_a_few_long_items_do_not_widen_a_whole_batch(monkeypatch):
    prompts = [*(f"{number} " + "why " * 40 for number in range(3)), *(f"{number} river" for number in range(16))]
    asked = [SimpleNamespace(args=(text, {"until": [], "max_gen_toks": 4, "do_sample": False})) for text in prompts]
    (ours, _), view, tokens = both(batch=8), kv_cache.Layer._view, []
    expected, longest = ours.generate_until(asked), len(ours.tok_encode(prompts[0]))
    monkeypatch.setattr("evals.harness.inprocess.USUAL_TOKENS", longest // 2)
    monkeypatch.setattr(
        kv_cache.Layer, "_view", lambda layer, rows, end: (tokens.append(rows * end), view(layer, rows, end))
    )
    assert ours.generate_until(asked) == expected
    assert max(tokens) <= 8 * (longest // 2)


def test_a_batch_and_the_rows_that_join_it_keep_to_the_announced_cache(monkeypatch):
    """The first rows but one end together, and leave their slots behind."""
    prompts = [(f"{number} " + "why " * 40, 3 if number else 8) for number in range(32)]
    asked = [SimpleNamespace(args=(text, {"until": [], "max_gen_toks": n, "do_sample": False})) for text, n in prompts]
    (ours, _), join, columns = both(batch=16), kv_cache.Layer.join, []
    expected, usual = ours.generate_until(asked), len(ours.tok_encode(prompts[-1][0])) + 8 + kv_cache.ROOM
    monkeypatch.setattr("evals.harness.inprocess.USUAL_TOKENS", usual)

    def record(*layers):
        columns.append(sum(layer._buffer.shape[1] * layer._buffer.shape[3] for layer in layers))
        join(*layers)

    monkeypatch.setattr(kv_cache.Layer, "join", record)
    assert ours.generate_until(asked) == expected
    assert max(columns) <= 16 * usual


@pytest.mark.parametrize(("rows", "width", "is_in_place"), [(2, 3, True), (1, 5, True), (3, 3, False), (1, 6, False)])
def test_rows_join_a_cache_in_the_slots_that_others_have_left(rows, width, is_in_place):
    old, new, token = torch.randn(4, 2, 5, 3), torch.randn(rows, 2, width, 3), torch.randn(2 + rows, 2, 1, 3)
    layer, other = kv_cache.Layer(), kv_cache.Layer()
    address = layer.update(old, -old)[0].data_ptr()
    other.update(new, -new)
    layer.select([0, 3])
    layer.join(other)
    keys, values = layer.update(token, -token)
    padded = [torch.nn.functional.pad(part, (0, 0, max(5, width) - part.shape[2], 0)) for part in (old[[0, 3]], new)]
    expected = torch.cat([torch.cat(padded), token], dim=2)
    assert torch.equal(keys, expected) and torch.equal(values, -expected)
    assert (keys.data_ptr() == address) == is_in_place
