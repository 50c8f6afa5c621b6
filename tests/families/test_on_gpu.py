"""Evaluation batches, rollouts and the Apple GPU's lock, on the stand-in GPU."""

from pathlib import Path

import pytest

from tests.gpu.launch import run_on_stand_in

pytestmark = pytest.mark.slow

ON_CUDA = """
from pathlib import Path
from types import SimpleNamespace
import pytest, torch
from sitecustomize import card
from evals.harness.inprocess import InProcess
from refinery.models.loading import load
from refinery.models.local import batch, fast_paths
from refinery.spec.catalog import METHODS, module
from tests.tiny import tiny_model
from tests.trainers.conftest import make_examples
from trainers.job import TrainJob
from trainers.losses.chunked import cross_entropy, Head
from trainers.train import train

assert all(fast_paths.check_all(load(str(tiny_model()))[0]).values()), "bfloat16 rounding is no mismatch"

# out of memory: smaller batches, the same results
model, tokenizer = load(str(tiny_model()), "float32")
choices = [(None, [5 + n] * (200 if n == 0 else 40), [9, 10]) for n in range(32)]
prompts = [SimpleNamespace(args=("why " * (3 + n), {"until": [], "max_gen_toks": 4})) for n in range(32)]
def evaluate():
    harness = InProcess(pretrained=model, tokenizer=tokenizer, batch_size=32)
    return [value for value, _ in harness._loglikelihood_tokens(choices)], harness.generate_until(prompts), harness
likelihoods, answers, roomy = evaluate()
capacity, card.capacity = card.capacity, card.live + 2_000_000
again, answers_again, tight = evaluate()
assert again == pytest.approx(likelihoods, abs=1e-3) and answers_again == answers
assert all(tight._budgets[kind] < roomy._budgets[kind] for kind in roomy._budgets)
card.capacity = capacity

# the head's gradient from 16-bit products
hidden, weight = torch.randn(9, 16, device="cuda"), torch.randn(50, 16, device="cuda").requires_grad_()
targets = torch.arange(9, device="cuda")
with torch.autocast("cuda", torch.bfloat16):
    loss = cross_entropy(hidden, Head(weight, scale=0.5), targets, torch.ones(9, device="cuda")).sum()
exact = torch.nn.functional.cross_entropy(0.5 * hidden @ weight.T, targets, reduction="sum")
ours, theirs = (torch.autograd.grad(each, weight)[0] for each in (loss, exact))
assert (ours - theirs).norm() < 0.02 * theirs.norm()

# rollouts: weights and cache in bfloat16, and the trained weights in float32 afterwards
dtypes, step = set(), batch.Batch.step
def spy(self, *args):
    if torch.is_inference_mode_enabled():
        dtypes.update([self.cache.layers[0].keys.dtype, self.model.lm_head.weight.dtype])
    step(self, *args)
batch.Batch.step = spy
short = {"max_steps": 2, "batch_size": 4, "max_completion_length": 4}
params = module(METHODS, "raft").Params(preset="paper", save_dtype="float32", **short)
folder = train(TrainJob("raft", "raft", params, 0, str(tiny_model()), make_examples(4), "data", Path("out"), "tiny"))
assert dtypes == {torch.bfloat16}
trained, base = (load(str(each), "float32")[0].lm_head.weight for each in (folder, tiny_model()))
assert 0 < (trained - base).abs().max() < 1e-4
"""

ON_MPS = """
import asyncio
from sitecustomize import card
from refinery.models import ModelSpec, Sampling, open_model

async def main():
    model = open_model(ModelSpec(model="lab", batch_size=2))
    chats = [[{"role": "user", "content": f"Say {n}."}] for n in range(12)]
    replies = [model.generate(chat, Sampling(max_tokens=8)) for chat in chats]
    await asyncio.gather(*replies, *(model.loglikelihood(chat, "yes") for chat in chats))
    await model.close()

asyncio.run(main())
assert card.operations > 1000 and not card.overlaps, card.overlaps
"""


def test_batches_gradients_and_rollouts_on_cuda(tmp_path: Path) -> None:
    run_on_stand_in("-c", ON_CUDA, cwd=tmp_path)


def test_generating_and_scoring_take_turns_on_mps(tmp_path: Path) -> None:
    run_on_stand_in("-c", ON_MPS, cwd=tmp_path, kind="mps")
