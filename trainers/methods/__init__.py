"""Training methods. Each public file here is one, and its name is the method's.

This package exports what a method needs, and imports no torch. docs/extending.md shows how to write one.
"""

from trainers.distill.build import build as build_distill_trainer
from trainers.distill.build import prepare as prepare_distill_rows
from trainers.distill.params import DistillParams
from trainers.job import Run, TrainJob
from trainers.methods._supervised import build_sft_trainer
from trainers.params import TrainParams
from trainers.setup import Conditions, Setup

__all__ = [
    "Conditions",
    "DistillParams",
    "Run",
    "Setup",
    "TrainJob",
    "TrainParams",
    "build_distill_trainer",
    "build_sft_trainer",
    "prepare_distill_rows",
]
