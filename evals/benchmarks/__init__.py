'''Benchmarks: each public file here is one, called as the file is, or several, of which `names()` says what they are.

A file of questions (CSV, JSONL, ...) needs no code: name it under `evaluate.own` (own.py). For rows that have to be
made, or answers that no rule of ours compares, write a file here and a test. This is a whole one, doubles.py:

    """Twice a number, in figures."""

    from collections.abc import Mapping
    from typing import Any

    from evals.benchmarks._tasks import Task, item, written
    from refinery.spec.sections import EvaluateSpec


    def task(name: str, *, settings: EvaluateSpec, **_: Any) -> Task:
        items = [item([{"role": "user", "content": f"What is twice {n}?"}], str(2 * n)) for n in range(10, 60)]
        return written(name, items, score, ("acc",), settings)


    def score(asked: Mapping[str, Any], text: str) -> dict[str, float]:
        return {"acc": float(text.split()[-1:] == [asked["reference"]])}

and `evaluate: {domain: [doubles]}` asks it. `written` has answers written and scored, `ranked` takes the likeliest of
several choices, `builtin` changes one of lm-eval's own tasks (_tasks.py). Its test goes into
tests/evals/benchmarks/:

    def test_the_last_word_counts():
        assert doubles.score({"reference": "20"}, "It is 20") == {"acc": 1.0}

The source of `score` is part of a score's fingerprint: after any edit of it, checkpoints are evaluated again.
'''
