"""What `refinery diagnose --sweep` says of another threshold is what the operation does when it is run with it."""

import random
import re

import pytest

from refinery.diagnostics._gates import examples_near, find_gates
from refinery.records import Example, Outcome
from refinery.spec.catalog import OPS, module
from refinery.store.store import Store

WORDS = "one two three four five six 7 8 9 seven never".split()
ANSWER = "one two three four 7 8 five six"
MOVED = [
    ("length_filter", {"min": 4, "max": 9, "max_ratio": 1.2}, "min", [0, 5, 6, 9]),
    ("length_filter", {"min": 4, "max": 9, "max_ratio": 1.2}, "max", [4, 8, 12]),
    ("length_filter", {"min": 4, "max_ratio": 1.0}, "max_ratio", [0.5, 0.75, 3]),
    ("lexical_filter", {"banned": ["never"], "max_rouge_l": 0.6, "min_rouge_l": 0.2}, "max_rouge_l", [0.3, 0.5, 1]),
    ("lexical_filter", {"banned": ["never"], "max_repetition": 0.1, "max_copied": 0.1}, "max_copied", [0, 0.3, 1]),
    ("semantic_filter", {"min_cosine": 0.5, "max_cosine": 0.9}, "min_cosine", [-1, 0.3, 0.7]),
    ("semantic_filter", {"min_cosine": 0.5, "max_cosine": 0.9}, "max_cosine", [0.6, 1]),
    ("judge", {"min_score": 3}, "min_score", [1, 2, 4, 5]),
    ("check_answer", {"kind": "numbers"}, "min_recall", [0, 0.5]),
    ("check_answer", {"kind": "numbers", "min_recall": 0.5, "min_precision": 0.5}, "min_precision", [0, 0.7, 1]),
]


def grade(model, messages, sample):
    """By the text's first word; nothing where that is "never"."""
    text = re.search(r"Answer to grade:\n(.*)", messages[0]["content"])[1]
    score = WORDS.index(text.split()[0]) // 2 + 1
    return "cannot say" if score > 5 else f'{{"correctness": {score}, "completeness": {score}, "clarity": {score}}}'


@pytest.fixture
def rows():
    chance = random.Random(3)

    def text():
        more = chance.choices(WORDS, k=chance.choice([2, 3, 5, 8, 13]))
        return " ".join(more + ANSWER.split()[: chance.choice([0, 0, 4, 6])])

    prompt = [{"role": "user", "content": "q"}]
    found = []
    for number in range(60):
        candidates = tuple(text() for _ in range(number % 4))
        found.append(Example(f"e{number}", prompt, ANSWER, candidates[0] if candidates else text(), candidates))
    return found


@pytest.mark.parametrize(("op", "params", "moved", "others"), MOVED, ids=str)
def test_a_sweep_says_what_the_op_would_do(fake, run, rows, tmp_path, op, params, moved, others):
    texts = {text for row in rows for text in (row.answer, row.response, *row.candidates)}
    places = {text: index / len(texts) * 3 for index, text in enumerate(sorted(texts))}
    vectors = {text: [1 - place, place] for text, place in places.items()}

    def outcomes(**changed):
        return [run(module(OPS, op), row, fake(grade, vectors=vectors), **{**params, **changed}) for row in rows]

    store = Store(tmp_path / "s.duckdb")
    own = module(OPS, op).Params(**params).model_dump(mode="json")
    store.start_step("texts", "r", "texts", "rewrite", 1, {}, [], {})
    store.start_step("gate", "r", "gate", op, 1, own, ["texts"], {})
    store.add_outcomes("texts", [(i, Outcome(row.id, "kept", "ok", row)) for i, row in enumerate(rows)])
    first = outcomes()
    store.add_outcomes("gate", list(enumerate(first)))
    (gate,) = (each for each in find_gates(store, [store.step("gate")]) if each.param == moved)
    decided = {example_id for _, example_id in gate.values}
    for threshold in [gate.threshold, *others]:
        passed = {each.example_id for each in outcomes(**{moved: threshold}) if each.action in ("kept", "changed")}
        assert gate.passed(threshold) == len(passed & decided)
        assert passed - decided == {each.example_id for each in first if each.action != "fell_back"} - decided
    below, above = examples_near(store, gate, None)
    candidates = {row.id: row.candidates or (row.response,) for row in rows}
    assert all(near["candidate"] in candidates[near["id"]] for near in [*below, *above])
    assert gate.passed(others[0]) != gate.passed(others[-1])


def test_a_sweep_of_entailment_counts_each_candidate_that_was_read(fake, run, tmp_path):
    texts = ("Visitors get a heated, roofed terrace.", "Visitors get a terrace.")
    row = Example(
        "e",
        [{"role": "user", "content": "What is there?"}],
        "The terrace for visitors is roofed and heated.",
        texts[0],
        texts,
    )
    ctx = fake(entailments=lambda *pair: (0.92 if texts[0] in pair else 0.985, 0.0))
    op, store = module(OPS, "faithfulness_filter"), Store(tmp_path / "s.duckdb")
    outcome = run(op, row, ctx, keep="all")
    assert outcome.scores["reasons"] == [None, None]
    store.start_step("gate", "r", "gate", "faithfulness_filter", 1, op.Params().model_dump(mode="json"), ["texts"], {})
    store.add_outcomes("gate", [(0, outcome)])
    (gate,) = find_gates(store, [store.step("gate")])
    assert (gate.passed(0.95), gate.passed(0.99)) == (1, 0)
    assert run(op, row, ctx, keep="closest", min_entailment=0.95).example.response == texts[1]
