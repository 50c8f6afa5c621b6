"""Whose tokens lengths are counted in, and which texts are not embedded."""

from pathlib import Path

import numpy as np
import pytest

from refinery.diagnostics import embedding, length
from refinery.diagnostics._pairs import paired
from refinery.pipeline.diagnose import Diagnosis
from refinery.spec import load_spec
from refinery.store.store import Store
from reports.charts.diagnostics import figures

SERVER = 'backend: openai, model: writer, base_url: "http://127.0.0.1:9/v1"'
REWRITE, FILTER = "graph: {a: {op: rewrite, from: source}}", "graph: {a: {op: length_filter, from: source, max: 9}}"


@pytest.mark.parametrize(
    ("lines", "name"),
    [
        (f"models: {{self: {{{SERVER}}}}}\n{REWRITE}", None),
        (FILTER, None),
        (f"models: {{self: {{{SERVER}, tokenizer: lab-small}}}}\n{REWRITE}", "lab-small"),
        (f"model: lab-large\nmodels: {{self: {{{SERVER}}}}}\n{REWRITE}", "lab-large"),
        (f"models: {{self: {{model: lab-small}}}}\n{REWRITE}", "lab-small"),
        (REWRITE, "lab"),
        (f"{FILTER}\ntrain: {{methods: {{plain: {{method: sft}}}}}}", "lab"),
    ],
)
def test_tokens_are_those_of_a_named_model(tmp_path: Path, lines: str, name: str | None) -> None:
    (tmp_path / "spec.yaml").write_text(f"source: {{lab: clinic}}\n{lines}\n")
    tools, notes = Diagnosis(Store(tmp_path / "s.duckdb"), load_spec(tmp_path / "spec.yaml"), {}).tools
    rows = length.measure(
        paired(["At six.", "No."], ["It opens at six.", "It does not."]), tokenizer=tools["tokenizer"]
    )
    assert {row["detail"]["tokenizer"] for row in rows if row["name"].startswith("tokens")} == {name} - {None}
    assert any("set `model`" in note for note in notes) == (name is None)
    (figure,) = figures({row["name"]: row for row in rows}, fell_back=False)
    assert (f"Tokens are those of {name}." in figure.caption) == (name is not None)


class Axes:
    """Gives each new text an axis of its own."""

    def __init__(self) -> None:
        self.encoded: list[str] = []

    def encode(self, texts: list[str]) -> np.ndarray:
        self.encoded += texts
        return np.eye(len(texts))


def test_identical_texts_have_cosine_one_without_being_encoded() -> None:
    encoder, pairs = Axes(), paired(["a", "b", "c", "", "d", "e"], ["a", "b", "c", "", "x", "y"])
    rows = {row["name"]: row for row in embedding.measure(pairs, encoder=encoder)}
    assert sorted(encoder.encoded) == ["d", "e", "x", "y"]
    assert (rows["cosine_mean"]["value"], rows["cosine_mean"]["n"], rows["cosine_mean"]["detail"]["empty"]) == (
        0.6,
        5,
        1,
    )
    assert (rows["centroid_shift"]["value"], rows["centroid_shift"]["n"]) == (1, 2)


def test_rows_that_were_only_filtered_need_no_encoder() -> None:
    encoder, texts = Axes(), [f"answer {n}" for n in range(50)]
    rows = {row["name"]: (row["value"], row["n"]) for row in embedding.measure(paired(texts, texts), encoder=encoder)}
    assert encoder.encoded == []
    assert (rows["cosine_mean"], rows["mmd2"], rows["centroid_shift"]) == ((1, 50), (0, 50), (0, 50))


def test_the_change_of_a_share_has_no_interval_beyond_all_rows() -> None:
    from types import SimpleNamespace

    from refinery.diagnostics._rows import measure_change

    old, new = (SimpleNamespace(values={"fell_back": {n: float(n < fell) for n in range(40)}}) for fell in (39, 0))
    change = measure_change(old, new, "fell_back")
    assert change["low"] == -1 < change["value"] == -39 / 40 < change["high"] < -0.9
