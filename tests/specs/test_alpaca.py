"""Real rows, real rewrites, the real encoder: `specs/alpaca.yaml` against sentence-transformers and plain Python.

The rows are not part of the repository (non-commercial licence). They are looked for in $REFINERY_DATA/alpaca;
without them these tests are skipped.
"""

import functools
import json
import re
import time
from collections import Counter
from pathlib import Path

import numpy as np
import pytest

from refinery.diagnostics import REFINED_ONLY, run
from refinery.models.encoder import Encoder
from refinery.ops._rewrite_presets import BANNED
from tests.loopback_rewrites import Recorded, serving
from tests.public_data import find_public_file

pytest.importorskip("sentence_transformers")

ROOT = Path(__file__).parents[2]
LIMIT = 150
"""Rows that are refined: under 768, where a Fréchet distance of 384 numbers a vector is not estimable."""
WINDOW = 254
"""Tokens of a text that all-MiniLM-L6-v2 reads at once, without its two special tokens."""

pytestmark = pytest.mark.slow


def load(name: str) -> list[dict[str, str]]:
    return json.loads(find_public_file(f"alpaca/{name}").read_text("utf-8"))


@pytest.fixture(scope="module")
def refined(tmp_path_factory):
    """(results of run_graph, store, the server, seconds) of the spec over the first rows."""
    from refinery.graph.run import run_graph
    from refinery.spec.load import load_spec
    from refinery.store.store import Store

    recorded, store = Recorded(load("distilled_alpaca.json")), Store(tmp_path_factory.mktemp("alpaca") / "db")
    with serving(recorded) as url, pytest.MonkeyPatch.context() as patch:
        patch.setenv("REFINERY_SERVER", url)
        spec = load_spec(ROOT / "specs" / "alpaca.yaml", [f"source.limit={LIMIT}"])
        del spec.graph["faithful"]  # tests/ops has its tests, and entailment on these rows would take minutes
        start = time.monotonic()
        results = run_graph(spec, store)
    return results, store, recorded, time.monotonic() - start


@functools.cache
def expected():
    """(raw, new, leaks, cosines, encoder) of the first rows, worked out without our code but for the list of phrases.

    The encoder looks up the vectors that the cosines came from.
    """
    raw = [row["output"].strip() for row in load("alpaca_train.json")[:LIMIT]]
    new = [row["output"].strip() for row in load("distilled_alpaca.json")[:LIMIT]]
    questions = [f"{row['instruction']} {row['input']}" for row in load("alpaca_train.json")[:LIMIT]]
    leaks = [leak(n, f"{q} {r}") for q, r, n in zip(questions, raw, new, strict=True)]
    vectors = encode([*raw, *new])
    return raw, new, leaks, np.sum(vectors[:LIMIT] * vectors[LIMIT:], axis=1), Known([*raw, *new], vectors)


class Known:
    identity = "sentence-transformers"

    def __init__(self, texts: list[str], vectors: np.ndarray):
        self.vectors = dict(zip(texts, vectors, strict=True))

    def encode(self, texts: list[str]) -> np.ndarray:
        return np.array([self.vectors[text.strip()] for text in texts])


def leak(text: str, given: str) -> str | None:
    """Why a text gives the reference away: it opens by agreeing, or has a phrase that question and reference lack."""

    def flat(t: str) -> str:
        return f" {' '.join(re.findall(r'[a-z0-9_]+', t.lower()))} "

    if any(f" {phrase} " in flat(text) and f" {phrase} " not in flat(given) for phrase in BANNED):
        return "banned_phrase"
    return "speaks_to_reference" if re.match(r"I (\w+ )?agree\b", text) else None


def encode(texts: list[str]) -> np.ndarray:
    """sentence-transformers for what fits its window; the rest by plain transformers, mean-pooled window by window."""
    import torch
    from sentence_transformers import SentenceTransformer
    from transformers import AutoModel

    folder = str(Encoder().folder)
    whole, plain = SentenceTransformer(folder, device="cpu"), AutoModel.from_pretrained(folder).eval()
    tokenizer = whole.tokenizer
    ids = tokenizer(texts, add_special_tokens=False, truncation=False, verbose=False)["input_ids"]
    vectors = whole.encode(texts, batch_size=16).astype(np.float64)

    assert any(len(row) > WINDOW for row in ids)

    def piece(some: list[int]) -> np.ndarray:
        batch = torch.tensor([[tokenizer.cls_token_id, *some, tokenizer.sep_token_id]])
        with torch.inference_mode():
            mean = plain(input_ids=batch).last_hidden_state[0].double().mean(0).numpy()
        return mean / np.linalg.norm(mean)

    for i, row in enumerate(ids):
        if len(row) > WINDOW:
            parts = [row[at : at + WINDOW] for at in range(0, len(row), WINDOW)]
            vectors[i] = sum(len(part) * piece(part) for part in parts)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def test_every_recorded_row_is_found_by_its_prompt():
    rows = load("distilled_alpaca.json")
    recorded = Recorded(rows)
    for row, old in zip(rows, load("alpaca_train.json"), strict=True):
        prompt = f"Question:\n{row['instruction']}\n\n{row['input']}\n\nKnown answer:\n{old['output']}\n\nAnswer it."
        assert recorded.find(prompt) is row


def test_funnel(refined):
    results, _, recorded, seconds = refined
    raw, new, leaks, cosines, _ = expected()
    rows = list(zip(raw, new, leaks, cosines, strict=True))
    assert not [c for *_, leaked, c in rows if abs(c - 0.8) < 1e-5 and not leaked]  # none that rounding could move
    rewritten = Counter()
    for a, b, leaked, _ in rows:
        rewritten[("fell_back", leaked) if leaked else ("kept" if a == b else "changed", "ok")] += 1
    assert results["rewritten"].counts == rewritten
    assert recorded.answered == LIMIT
    print(f"\n{LIMIT} rows in {seconds:.1f} s: {dict(rewritten)}")


def test_rows_and_scores(refined):
    results, store, *_ = refined
    raw, new, leaks, cosines, _ = expected()
    outcomes = store.outcomes(results["close"].fingerprint)
    assert len(outcomes) == LIMIT
    for outcome, a, b, leaked, c in zip(outcomes, raw, new, leaks, cosines, strict=True):
        assert outcome.example.answer.strip() == a
        if len(a.split()) <= 5:  # not by this cosine alone: tests/ops/test_short_references.py
            continue
        stays = not leaked and c >= 0.8
        assert outcome.example.response.strip() == (b if stays else a)
        assert outcome.example.fell_back == (not stays)
        if not leaked:
            assert outcome.scores["cosine"] == pytest.approx(c, abs=1e-5)


def test_diagnostics(refined):
    results, store, *_ = refined
    raw, new, leaks, cosines, encoder = expected()
    start = time.monotonic()
    rows = {r["name"]: r for r in run(store, results["rewritten"].fingerprint, encoder=encoder)}
    seconds = time.monotonic() - start
    kept = [not leaked for leaked in leaks]
    after = [b if k else a for a, b, k in zip(raw, new, kept, strict=True)]
    assert rows["cosine_mean"]["value"] == pytest.approx(np.where(kept, cosines, 1).mean(), abs=1e-5)
    assert rows["cosine_mean" + REFINED_ONLY]["value"] == pytest.approx(cosines[kept].mean(), abs=1e-5)
    assert rows["identical"]["value"] == sum(a == b for a, b in zip(raw, after, strict=True)) / LIMIT
    words = sum(len(t.split()) for t in after) / sum(len(t.split()) for t in raw)
    assert rows["words_ratio"]["value"] == pytest.approx(words)
    assert rows["words_ratio"]["low"] < words < rows["words_ratio"]["high"]
    assert rows["mmd2"]["value"] > 0 and rows["mmd2"]["detail"]["p"] < 0.01  # a chat model's style is not Alpaca's
    assert rows["frechet"]["value"] is None
    print(f"\n{LIMIT} rows in {seconds:.1f} s:")
    for row in rows.values():
        value, low, high = (f"{x:.4f}" if x is not None else "-" for x in (row["value"], row["low"], row["high"]))
        print(f"  {row['name']:<34} {value:>10} [{low}, {high}] n={row['n']} {row['detail'].get('p', '')}")
