"""Several specs in one report: what is pooled is what can be compared, and the page stays one page."""

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from refinery.store.store import Store
from reports import report
from reports import several_specs as across
from reports.blocks import Heading, Paragraph, Table, plain
from reports.gather.rows import gather
from tests.reports import conftest as toy_run


@pytest.fixture(scope="module")
def two(data: Any, tmp_path_factory: pytest.TempPathFactory) -> list[Any]:
    """The toy run, and one of another domain whose RAFT forgets more; toy_sums was measured there with a shot."""
    spec = toy_run.make_spec(train=True).model_copy(update={"name": "other"})
    spec.evaluate.domain = ["other_domain"]
    before = dict(toy_run.SCORES)
    scores = {("other_domain" if b == "toy_domain" else b): each for b, each in before.items()}
    scores["toy_facts"] = (0.95, {"sft_raw": 0.5, "sft_close": 0.7, "raft": 0.85})
    try:
        toy_run.SCORES.clear()
        toy_run.SCORES.update(scores)
        store = Store(tmp_path_factory.mktemp("other") / "other.duckdb")
        toy_run.fill(store, spec, train=True)
    finally:
        toy_run.SCORES.clear()
        toy_run.SCORES.update(before)
    sums = store.scores(benchmark="toy_sums")
    settings = {"shots": 1, "primary_metric": "accuracy"}
    store.replace("scores", [{**row(score), "fingerprint": "f" * 32, "settings": settings} for score in sums],
                  ["checkpoint", "benchmark", "metric"])  # fmt: skip
    store.replace("samples", [
        {**row(sample), "fingerprint": "f" * 32} for sample in store.samples(benchmark="toy_sums")
    ], ["checkpoint", "benchmark", "metric", "item"])  # fmt: skip
    return [data, gather(store, spec)]


def row(record: Any) -> dict[str, Any]:
    return {name: getattr(record, name) for name in record.__slots__}


def tables(blocks: Any) -> Iterator[Table]:
    for block in blocks:
        if isinstance(block, Table):
            yield block
        elif hasattr(block, "blocks"):
            yield from tables(block.blocks)


def test_means_over_specs_are_of_what_was_measured_alike(two: list[Any]) -> None:
    blocks = across.render_shared(two)
    found = {each.name: each for each in tables(blocks) if each.name}
    assert [plain(r[0]) for r in found["all-specs"].rows] == [
        f"{spec} {method}" for spec in ("toy", "other") for method in ("sft_raw", "sft_close", "raft")
    ]
    said = [plain(block.text) for block in blocks if isinstance(block, Paragraph)]
    assert "toy_sums of other is not pooled with that of toy: shots 1 instead of 0." in said
    # facts and format count over both specs, sums over the one that can be compared
    panels = {benchmark: [p for data in two for p in data.panels if p.benchmark == benchmark]
              for benchmark in ("toy_facts", "toy_sums", "toy_format")}  # fmt: skip
    rows = {plain(r[0]): r for r in found["pooled"].rows}
    for name in ("sft_raw", "sft_close", "raft"):
        by_hand = [np.mean([p.values[name].mean() for p in own[: 1 + (benchmark != "toy_sums")]])
                   for benchmark, own in panels.items()]  # fmt: skip
        assert float(plain(rows[name][2]).split("%")[0]) == pytest.approx(100 * np.mean(by_hand), abs=0.51)
    assert "Seeds per method: 6." in found["pooled"].note  # trainings of two specs


@pytest.mark.slow
def test_two_specs_make_one_page_without_double_ids_or_dead_links(
    two: list[Any], tmp_path: Path, read_page: Any
) -> None:
    paths = report.write_document(report.compose(two), tmp_path, report.FORMATS)
    page = read_page(paths["html"].read_text("utf-8"))
    page.check_harmless()
    ids = [value for _, key, value in page.attributes if key == "id"]
    assert len(ids) == len(set(ids))
    links = {v.removeprefix("#") for _, key, v in page.attributes if key == "href" and v}
    assert links <= set(ids)
    named = {each for _, key, v in page.attributes if key == "aria-labelledby" for each in v.split()}
    assert named <= set(ids)
    text = paths["markdown"].read_text("utf-8")
    assert re.findall(r"^## (.*)$", text, re.MULTILINE)[:1] == ["All specs"]
    assert re.findall(r"^## (.*)$", text, re.MULTILINE)[-2:] == ["toy", "other"]
    assert text.startswith("# Report of toy, other")


@pytest.mark.slow
def test_of_many_specs_only_the_main_sections_are_shown(two: list[Any]) -> None:
    many = [replace(two[0], spec=two[0].spec.model_copy(update={"name": f"s{i}"})) for i in range(across.FEW + 1)]
    blocks = across.render_each(many, report.render, report.default_sections())
    shown = [block.text for block in blocks if isinstance(block, Heading) and block.level == 3]
    assert "Summary" in shown and "Provenance" in shown and "References against responses" not in shown


def test_without_a_common_method_there_is_no_mean(two: list[Any]) -> None:
    alone = replace(two[1], comparison=replace(two[1].comparison, baseline="raft"))
    blocks = across.render_shared([two[0], alone])
    assert "pooled" not in {each.name for each in tables(blocks)}
