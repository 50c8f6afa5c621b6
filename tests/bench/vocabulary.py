"""What RAFT's K, tail and T leave of the divergence on a real vocabulary.

    python -m tests.bench.vocabulary [--rows 24]

Teacher and student are SmolLM2 before training, with and without the answer in its prompt, along one rollout a row.
"""

import argparse
import itertools
import tempfile
from collections import defaultdict
from pathlib import Path

import numpy as np
import torch
from scipy import stats

from refinery.models.loading import load
from tests.bench.real_model_speed import MODEL, job_of
from trainers.job import course
from trainers.losses.divergences import Divergence, divergence
from trainers.watch.base_model import sample

PAGE = Path(__file__).parent / "results" / "vocabulary.md"
TEMPERATURES, SIZES, TAILS = (1.0, 1.5), (20, 512, 4096), ("renorm", "bucket")
HEAD = """\
# K, tail and T on a real vocabulary

Made by `python -m tests.bench.vocabulary`: RAFT's divergence at its first step on SmolLM2-135M-Instruct (49,152 words),
against the divergence over all words at the same T. The gradient is that of the student's logits; its error is the norm
of the difference over the norm of the full gradient. Means in percent over {rows} rows of function calls, one rollout
each, with 95% intervals.

| T | K | tail | teacher's mass in the K | share of the full divergence | error of the gradient |
|---:|---:|---|---:|---:|---:|
"""


@torch.no_grad()
def logits(model, prompt: list[int], rollout: list[int]) -> torch.Tensor:
    return model(torch.tensor([prompt + rollout[:-1]]), logits_to_keep=len(rollout)).logits[0]


def measured(student: torch.Tensor, teacher: torch.Tensor, how: Divergence) -> tuple[float, float, torch.Tensor]:
    found = divergence(student, teacher, how)
    return found.coverage.mean().item(), found.value.mean().item(), torch.autograd.grad(found.value.mean(), student)[0]


def percent(values: np.ndarray) -> str:
    low, high = stats.t.interval(0.95, len(values) - 1, values.mean(), stats.sem(values))
    return f"{100 * values.mean():.1f} [{100 * low:.1f}, {100 * high:.1f}]"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=24)
    model, tokenizer = load(MODEL, "float32")
    with tempfile.TemporaryDirectory() as folder:
        job = job_of("raft", 1, Path(folder))
    rows = course(job, tokenizer).prepared.rows[: parser.parse_args().rows]
    rollouts = sample(model, tokenizer, [row.prompt for row in rows], job.params.max_completion_length, "vocabulary")
    found = defaultdict(list)
    for row, rollout in zip(rows, rollouts, strict=True):
        both = logits(model, row.prompt, rollout).requires_grad_(), logits(model, row.teacher_prompt, rollout)
        for t in TEMPERATURES:
            _, whole, true = measured(*both, Divergence(temperature=t))
            for k, tail in itertools.product(SIZES, TAILS):
                mass, value, gradient = measured(*both, Divergence(top_k=k, tail=tail, temperature=t))
                found[t, k, tail].append([mass, value / whole, ((gradient - true).norm() / true.norm()).item()])
    lines = [" | ".join([*map(str, key), *map(percent, np.array(values).T)]) for key, values in found.items()]
    PAGE.write_text(HEAD.format(rows=len(rows)) + "".join(f"| {line} |\n" for line in lines), "utf-8")


if __name__ == "__main__":
    main()
