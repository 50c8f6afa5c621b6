"""Check that training on this machine's device agrees with the CPU, and measure its speed and memory."""

import itertools
import math
import statistics
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from refinery import lab
from refinery.models.loading import config_of
from refinery.models.local.devices import default_device, using_device
from refinery.models.tokens import context_of
from refinery.models.weights import folder
from refinery.records import Example
from refinery.spec import catalog
from trainers.folder import MANIFEST, read_json
from trainers.job import TrainJob
from trainers.train import train

TEACHER_PROMPT = "Known: {{ response }}\n{{ question }}"
CASES: dict[str, tuple[str, dict[str, Any]]] = {
    "sft": ("sft", {}),
    "sft, LoRA": ("sft", {"lora": True}),
    "raft": ("raft", {"teacher_prompt": TEACHER_PROMPT, "lambda_max": 1.0}),
}
BATCH = 8
TOLERANCE = 0.03
"""Relative difference of the losses that rounding in bfloat16 explains."""


@dataclass(frozen=True)
class Agreement:
    """The mean cross-entropy of two steps of the shipped small model."""

    case: str
    loss_on_cpu: float
    loss_on_device: float

    @property
    def agrees(self) -> bool:
        return math.isclose(self.loss_on_device, self.loss_on_cpu, rel_tol=TOLERANCE)


@dataclass(frozen=True)
class Timing:
    case: str
    seconds_per_step: float
    """The median, without the first step."""
    tokens_per_second: float
    """Of prompts and answers; rollouts are not counted."""
    estimated_bytes: int
    peak_bytes: int | None
    """The most that torch allocated; known on CUDA only."""


def check_agreement(case: str) -> Agreement:
    with using_device("cpu"):
        on_cpu = _train(case, "lab-small", steps=2, joined=1)[0]
    on_device = _train(case, "lab-small", steps=2, joined=1)[0]
    return Agreement(case, on_cpu["final"]["sft_loss"], on_device["final"]["sft_loss"])


def time_training(case: str, model: str, steps: int) -> Timing:
    """Train `model` on made-up rows of a few hundred tokens, or on short ones if its context is small."""
    import torch

    folder(model, fetch=True)
    on_cuda = default_device() == "cuda"
    if on_cuda:
        torch.cuda.reset_peak_memory_stats()
    manifest, ends = _train(case, model, steps, joined=8 if (context_of(config_of(model)) or 2048) >= 2048 else 1)
    seconds = statistics.median(later - earlier for earlier, later in itertools.pairwise(ends))
    peak = torch.cuda.max_memory_allocated() if on_cuda else None
    return Timing(case, seconds, manifest["final"]["tokens"] / seconds, manifest["device_memory"]["estimate"], peak)


def _train(case: str, model: str, steps: int, joined: int) -> tuple[dict[str, Any], list[float]]:
    """Return the manifest, and the time at which each step ended. `joined`: lab rows that make up one row."""
    method, settings = CASES[case]
    rollouts = {"max_completion_length": 16 * joined} if method == "raft" else {}
    shared = {"batch_size": BATCH, "max_steps": steps, "epochs": steps, "learning_rate": 1e-5, "warmup_ratio": 0}
    params = catalog.method(method).Params(**shared, **settings, **rollouts)
    rows, examples = iter(lab.source_rows("clinic")), []
    for number in range(BATCH):
        group = list(itertools.islice(rows, joined))
        question, answer = (" ".join(row[key] for row in group) for key in ("question", "answer"))
        examples.append(Example(str(number), [{"role": "user", "content": question}], answer, answer))
    ends: list[float] = []
    with tempfile.TemporaryDirectory(prefix="refinery-") as out:
        job = TrainJob(case, method, params, 0, model, examples, "selftest", Path(out), model)
        checkpoint = train(job, lambda *_: ends.append(time.perf_counter()))
        return read_json(checkpoint / MANIFEST) or {}, ends
