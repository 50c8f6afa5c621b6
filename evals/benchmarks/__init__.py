"""Benchmarks. Each public file here is one, named as the file is, or several, which its `names()` lists.

This package exports what a benchmark needs; docs/extending.md shows how to write one. A file of questions needs no
code: name it under `evaluate.own` (own.py).
"""

from evals.benchmarks._tasks import Task, item
from evals.benchmarks._tasks import ranked as multiple_choice_task
from evals.benchmarks._tasks import written as generative_task
from refinery.spec.sections import EvaluateSpec

__all__ = ["EvaluateSpec", "Task", "generative_task", "item", "multiple_choice_task"]
