"""The section on thinking, and the scores that it shows."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from evals.harness import answer_form
from refinery.store.store import Store
from reports.sections import thinking
from tests.reports.test_answers import own, tables

__all__ = ["own"]


def measure(texts: list[str], thinks: bool) -> dict[str, tuple[float, int]]:
    """With a tokenizer that makes a token of each word."""
    task = SimpleNamespace(OUTPUT_TYPE="generate_until", answers=SimpleNamespace(thinks_first=False, whole=thinks))
    samples = [(task, {"resps": [[text]], "arguments": [()], "filter": "none", "filtered_resps": []}) for text in texts]
    memory: Any = SimpleNamespace(
        about=lambda *_: (None, None), tokenizer=lambda texts, **_: {"input_ids": [text.split() for text in texts]}
    )
    return {metric: (mean[0], n) for metric, mean, n in answer_form._of_words(samples, memory)}


def test_share_and_length_of_reasoning() -> None:
    scores = measure(["<think>\na b\n</think>\n\nx", "<think>a b c d", "<think>\n\n</think>\n\nx", "x"], thinks=True)
    assert scores["reasoned"] == (0.5, 4) and scores["reasoning_tokens"] == (pytest.approx(3), 2)
    assert measure(["x"], thinks=True)["reasoned"] == (0, 1) and "reasoned" not in measure(["x"], thinks=False)


def test_section_shows_the_stored_scores_and_is_empty_without_reasoning(own: Store, data: Any) -> None:
    assert thinking.render(data) == []
    like = own.scores("base" * 8, "answers/toy_sums")[0]
    values = {"reasoned": (0.8, 0.7, 0.9), "reasoning_tokens": (120.0, 100.0, 140.0)}
    own.add_scores([replace(like, metric=name, value=v, low=low, high=high) for name, (v, low, high) in values.items()])
    (table,) = tables(thinking.render(replace(data, store=own)))
    row = table["toy_sums base"]
    assert (row["Answers with reasoning"], row["Reasoning tokens"]) == ("80% [70, 90]", "120 [100, 140]")
