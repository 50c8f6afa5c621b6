"""Distillation along stored texts: both models are compared along each row's `response`, which the teacher generated
(in a `generate` step). This is the control for the effect of being on-policy: SDFT (arXiv 2601.19897) beats this, and
this beats SFT on the same texts.

    L = (1/N) Σ_rows (1/L) Σ_t D( q(· | c, y_<t), p(· | x, y_<t) ),  y the stored response

`teacher_prompt` is the prompt from which the teacher generated y; without one, it sees the student's prompt.
"""

from trainers.distill.build import build, prepare
from trainers.distill.params import DistillParams, Source

__all__ = ["Params", "build", "prepare"]

VERSION = 1


class Params(DistillParams):
    rollout_source: Source = "stored"
