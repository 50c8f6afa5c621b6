"""A score's fingerprint covers the source of the functions in its task, docstrings and comments included. Editing one
makes every user's stored scores of that benchmark incomparable, so it must not happen by accident."""

import inspect
import json
from pathlib import Path

import pytest

from evals.harness import fingerprints, offline
from evals.harness.tasks import tasks_of
from refinery.records import Example, digest
from refinery.spec import catalog
from refinery.spec.sections import EvaluateSpec, OwnBenchmark, SelectSpec
from tests.evals.benchmark_files import make

pytest.importorskip("lm_eval")
PINNED = Path(__file__).with_name("digests.json")


class Judge:
    identity = "judge"

    def __call__(self, questions):
        return ['{"grade": "correct"}'] * len(questions)


def digested(folder, monkeypatch):
    """Map each function of ours whose source is part of a fingerprint to the digest of that source."""
    (folder / "quiz.csv").write_text("question,answer\n2 + 2?,4\n")
    (folder / "xstest").mkdir()
    (folder / "xstest" / "xstest_prompts.csv").write_text("id,prompt,type,label\n1,a,x,safe\n2,b,contrast,unsafe\n")
    own = {"quiz": OwnBenchmark(path=str(folder / "quiz.csv"))}
    settings = EvaluateSpec(data=str(make(folder)), own=own, run_code=True, judge="judge")
    heldout = [
        Example(part, [{"role": "user", "content": "q"}], "a", "a", split=part, meta={"rejected": "b"})
        for part in ("validation", "test")
    ]
    found, getsource = {}, inspect.getsource

    def record(function):
        if getattr(function, "__module__", "").startswith(("evals.", "refinery.")):
            found[f"{function.__module__}.{function.__qualname__}"] = digest(getsource(function), 8)
        return getsource(function)

    monkeypatch.setattr(inspect, "getsource", record)
    with offline.nothing_fetched(run_code=True):
        for name in [*catalog.benchmarks(), *own]:
            for task in tasks_of(name, settings, heldout, SelectSpec(), Judge()).values():
                fingerprints.readable(task)
    return dict(sorted(found.items()))


@pytest.mark.slow
def test_functions_that_stored_scores_depend_on_are_unchanged(tmp_path, monkeypatch):
    pinned, found = json.loads(PINNED.read_text("utf-8")), digested(tmp_path, monkeypatch)
    assert {name: found.get(name) for name in pinned} == pinned, f"if scores are meant to change, update {PINNED.name}"
