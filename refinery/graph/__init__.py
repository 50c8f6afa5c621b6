"""Run the steps of a spec, and report which are up to date.

`resolved(spec, store)` returns a `Resolved`: the sources and steps, with their `fingerprints` by name. Compute it once
per run and pass it on, including to `run_graph(..., known=it)`. Each result of a run has its `fingerprint`.
"""

from refinery.graph.results import StepProgress, StepResult
from refinery.graph.run import run_graph
from refinery.graph.steps import Resolved, data_fingerprint, resolved, stands, step_fingerprints

__all__ = [
    "Resolved",
    "StepProgress",
    "StepResult",
    "data_fingerprint",
    "resolved",
    "run_graph",
    "stands",
    "step_fingerprints",
]
