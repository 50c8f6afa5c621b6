"""Learning without forgetting: the divergence of full distributions, along what the model said before training."""

import shutil
from dataclasses import replace
from typing import Any

import pytest
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

from refinery.models.local import passes
from refinery.models.local.head import Head, head_of
from refinery.models.local.packing import states
from refinery.records import Example
from refinery.store.store import Store
from tests.tiny import tiny_model
from tests.trainers.conftest import JobMaker
from tests.trainers.test_distill import build
from tests.trainers.test_steering import read_metric
from trainers.job import directory
from trainers.losses.chunked import HeadGradient, distillation, told_cross_entropy
from trainers.losses.divergences import Divergence
from trainers.losses.trl_divergence import distil_with_trl
from trainers.methods import anchored
from trainers.train import train
from trainers.watch.base_model import both_kl, sample

GENERAL = [Example(f"g{i}", [{"role": "user", "content": f"say {w}"}], w, w) for i, w in enumerate(("apple", "bread"))]


def model(seed: int = 0) -> Any:
    made = AutoModelForCausalLM.from_pretrained(tiny_model(), dtype=torch.float64)
    torch.manual_seed(seed)
    if seed:
        with torch.no_grad():
            for weight in made.parameters():
                weight += 0.05 * torch.randn_like(weight)
    return made


def test_divergence_along_answers_is_the_plain_one() -> None:
    now, before = model(1), model()
    pairs = [([5, 6, 7], [8, 9]), ([10], [11, 12, 13, 1])]
    hidden, targets = states(now, pairs, pad=0)
    assert targets.tolist() == [8, 9, 11, 12, 13, 1]
    reference, _ = states(before, pairs, pad=0)
    forward, reverse = both_kl(hidden, head_of(now), reference, head_of(before))
    plain: list[tuple[torch.Tensor, torch.Tensor]] = []
    for prompt, answer in pairs:
        ids = torch.tensor([prompt + answer])
        rows = slice(len(prompt) - 1, -1)
        plain.append((now(input_ids=ids).logits[0, rows], before(input_ids=ids).logits[0, rows]))
    p = torch.cat([one for one, _ in plain]).log_softmax(-1)
    q = torch.cat([other for _, other in plain]).log_softmax(-1)
    expected = (q.exp() * (q - p)).sum(-1)
    assert torch.allclose(forward, expected, atol=1e-8)
    assert torch.allclose(reverse, (p.exp() * (p - q)).sum(-1), atol=1e-8)


def test_samples_follow_the_model_and_not_the_batch() -> None:
    """The first token's frequencies are the model's probabilities; each answer is what it would be alone."""
    tokenizer = AutoTokenizer.from_pretrained(tiny_model())
    one, prompt = model(), [3, 5, 6, 4]
    end = tokenizer.eos_token_id
    answers = sample(one, tokenizer, [prompt] * 2000, 1, "x")
    with torch.no_grad():
        p = one(input_ids=torch.tensor([prompt])).logits[0, -1].softmax(-1)
    counts = torch.bincount(torch.tensor([answer[0] for answer in answers]), minlength=len(p)).double()
    likely = p * 2000 > 20
    assert likely.sum() > 5
    deviations = (counts - 2000 * p)[likely] / (2000 * p * (1 - p))[likely].sqrt()
    assert deviations.abs().max() < 5
    three = sample(one, tokenizer, [prompt, prompt, [3, 9]], 12, "y")
    assert sample(one, tokenizer, [prompt], 12, "y") == three[:1]
    assert all(len(answer) == 12 or answer[-1] == end for answer in three)


def test_the_first_step_has_no_divergence_and_a_weight_holds_it_down(job: JobMaker) -> None:
    def kl(mu: float) -> list[float]:
        store = Store(job("sft").out.parent / f"{mu}.duckdb")
        more = {"prompts": "general", "max_completion_length": 8, "_extra": {"prompts": GENERAL}, "_store": store}
        folder = train(job("lwf", mu=mu, max_steps=8, learning_rate=3e-3, **more))
        rows = store.training_metrics(folder.name)
        return [row["value"] for row in rows if row["name"] == "kl_loss"]

    free, held = kl(0.0), kl(5.0)
    assert free[0] == pytest.approx(0, abs=1e-5) and len(free) == 8
    assert 0 < held[-1] < free[-1] / 2


@pytest.mark.parametrize("work", [1, 1e30], ids=["unpadded", "padded"])
def test_steps_before_kl_start_are_plain_sft_and_the_others_pull_back(job, tmp_path, monkeypatch, work):
    monkeypatch.setattr(passes, "WORK", work)
    store = Store(tmp_path / "store.duckdb")
    shared = {"max_steps": 12, "epochs": 12, "learning_rate": 3e-3, "_store": store}
    anchors = {"prompts": "general", "answers": "stored", "_extra": {"prompts": GENERAL}}
    plain, late = train(job("sft", **shared)), train(job("lwf", mu=5, kl_start=0.5, **shared, **anchors))
    losses, plain_losses = (read_metric(store, folder, "sft_loss") for folder in (late, plain))
    assert [losses[step] == pytest.approx(plain_losses[step], rel=1e-4) for step in (1, 7, 9)] == [True, True, False]
    divergences = read_metric(store, late, "kl_loss")
    assert list(divergences) == [7, 8, 9, 10, 11, 12] and divergences[12] < divergences[7]


@pytest.mark.parametrize("work", [1, 1e30], ids=["unpadded", "padded"])
@pytest.mark.parametrize(("method", "share"), [("anchored", 0.25), ("lwf", 0)])
def test_the_recipes_gradient_has_a_quarter_of_the_first_tokens_divergence(job, monkeypatch, work, method, share):
    monkeypatch.setattr(passes, "WORK", work)
    keys = {"prompts": "general", "answers": "stored", "kl_rows": 2, "mu": 2, "protected_rank": 0}
    trainer, _ = build(job(method, **keys, _extra={"prompts": GENERAL}))
    now, before = trainer.model, model().float()
    now.load_state_dict(model(1).state_dict())
    batch = next(iter(trainer.get_train_dataloader()))
    trainer.compute_loss(now, dict(batch), num_items_in_batch=(batch["labels"][:, 1:] != -100).sum()).backward()

    plain, by_answer = model(1).float(), []
    for prompt, answer in trainer.pairs:
        ids = torch.tensor([prompt + answer])
        p, q = (each(input_ids=ids).logits[0, len(prompt) - 1 : -1].log_softmax(-1) for each in (plain, before))
        by_answer.append((q.exp() * (q - p)).sum(-1))
    kl = torch.cat(by_answer).mean() + share * torch.stack([each[0] for each in by_answer]).mean()
    (plain(**batch).loss + 2 * kl).backward()
    for ours, expected in zip(now.parameters(), plain.parameters(), strict=True):
        torch.testing.assert_close(ours.grad, expected.grad, atol=1e-4, rtol=1e-3)


@pytest.mark.parametrize("keys", [{"init": "tuned"}, {"kl_start": 0.5}])
def test_a_run_that_starts_far_from_the_base_gives_first_tokens_no_further_weight(keys):
    assert anchored.Params(**keys).first_token_share == 0 < anchored.Params().first_token_share


@pytest.mark.parametrize("how", [Divergence(), Divergence("reverse"), Divergence("jsd", beta=0.3, temperature=2)])
def test_trls_divergence_is_ours(how: Divergence) -> None:
    torch.manual_seed(0)
    hidden, weight = torch.randn(9, 8, requires_grad=True), torch.randn(30, 8, requires_grad=True)
    given = hidden, Head(weight, None, 0.5, 4.0), torch.randn(9, 6), Head(torch.randn(30, 6), torch.randn(30)), how
    ours, theirs = distillation(*given).value, distil_with_trl(*given).value
    torch.testing.assert_close(ours, theirs)
    torch.testing.assert_close(*(torch.autograd.grad(each.sum(), (hidden, weight)) for each in (ours, theirs)))


@pytest.mark.parametrize(
    ("method", "params", "fast_paths", "by_trl"),
    [
        ("lwf", {"prompts": "g", "answers": "stored"}, False, True),
        ("lwf", {"prompts": "g", "answers": "stored"}, True, False),
        ("offline_distill", {"top_k": None}, False, True),
        ("offline_distill", {"top_k": 8}, False, False),
    ],
)
def test_without_fast_paths_trl_computes_the_divergences_that_it_has(
    job, monkeypatch, method, params, fast_paths, by_trl
):
    from trl.kernels.chunked_divergence import ChunkedDivergenceFunction

    apply, calls = ChunkedDivergenceFunction.apply, []
    monkeypatch.setattr(ChunkedDivergenceFunction, "apply", lambda *given: calls.append(1) or apply(*given))
    train(replace(job(method, max_steps=1, _extra={"prompts": GENERAL}, **params), fast_paths=fast_paths))
    assert bool(calls) == by_trl


@pytest.mark.parametrize("softcap", [None, 4.0])
def test_two_losses_that_share_the_heads_gradient_get_autograds(softcap):
    torch.manual_seed(0)
    leaves = hidden, weight, bias = [torch.randn(*shape, requires_grad=True) for shape in ((9, 8), (30, 8), (30,))]
    head, targets, shared = Head(weight, bias, 0.5, softcap), torch.tensor([3, 1, 4, 1]), HeadGradient()
    teacher, teacher_head = torch.randn(5, 6), Head(torch.randn(30, 6), None)
    loss = told_cross_entropy(hidden[:4], head, targets, torch.ones(4), shared)[0]
    kl = distillation(hidden[4:], head, teacher, teacher_head, Divergence(), None, torch.full((5,), 3.0), shared).value

    logits = 0.5 * (hidden @ weight.T + bias)
    log_p = (softcap * (logits / softcap).tanh() if softcap else logits).log_softmax(-1)
    plain_kl = torch.nn.functional.kl_div(log_p[4:], (teacher @ teacher_head.weight.T).softmax(-1), reduction="sum")
    sums = loss.sum() + 3 * kl.sum(), -log_p[range(4), targets].sum() + 3 * plain_kl
    torch.testing.assert_close(*(torch.autograd.grad(each / 7, leaves) for each in sums))


def test_the_base_reads_an_anchor_once_however_short_it_is(job, monkeypatch):
    keys = {"prompts": "general", "answers": "stored", "kl_rows": 1, "batch_size": 4, "max_steps": 6, "epochs": 6}
    trainer, _ = build(job("lwf", **keys, _extra={"prompts": GENERAL}))
    anchor_tokens = max(len(prompt) + len(answer) for prompt, answer in trainer.pairs)
    monkeypatch.setattr(passes, "enough", lambda model: anchor_tokens + 1)
    base_passes = []
    trainer.before.frozen.get_input_embeddings().register_forward_hook(lambda *_: base_passes.append(1))
    trainer.train()
    assert len(base_passes) == 1


@pytest.mark.parametrize("micro_batch_size", [4, 2])
def test_the_recipes_one_pass_has_the_gradient_of_two_padded_ones(job, monkeypatch, micro_batch_size):
    stored = {"prompts": "general", "answers": "stored", "_extra": {"prompts": GENERAL}, "kl_rows": 2, "mu": 3}
    gradients = []
    for work in (1.0, 1e30):
        monkeypatch.setattr(passes, "WORK", work)
        one = job("lwf", max_steps=1, batch_size=4, micro_batch_size=micro_batch_size, **stored)
        shutil.rmtree(directory(one), ignore_errors=True)
        trainer, _ = build(one)
        trainer.model.load_state_dict(model(1).state_dict())  # at the base, the divergence has no gradient
        head = trainer.model.get_output_embeddings().weight
        gradients.append(parts := [])
        head.register_hook(lambda gradient, parts=parts: parts.append(gradient.clone()))
        trainer.train()
    assert len(gradients[0]) == 4 // micro_batch_size
    torch.testing.assert_close(*gradients, atol=1e-5, rtol=1e-4)
