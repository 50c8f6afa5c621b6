"""Score checkpoints with lm-eval: `evaluate` and `check`, imported lazily, since lm-eval is heavy.

score             the flow for each benchmark: tasks, fingerprint, answers, rows for the store
tasks             benchmark name or file to tasks; parts: separates the items used to select settings
models, served_models   the evaluated model, in process or served; inprocess: lm-eval's class for the former
fingerprints      what must be equal for two scores to be comparable
resume            saved answers of an interrupted benchmark; prefixes: of a staged skill's earlier stages
results           lm-eval's output as rows; answer_form: the form of answers, apart from their correctness
offline, judging  blocks implicit downloads; the judge model
"""

from importlib import import_module
from typing import Any


def __getattr__(name: str) -> Any:
    if name in ("evaluate", "check"):
        return getattr(import_module("evals.harness.score"), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
