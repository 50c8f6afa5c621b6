"""The papers' tables: figures as printed, ours in the rows and columns that are the same thing, blanks else."""

import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from evals.compare.items import Panel
from refinery.records import Sample
from refinery.spec.spec import MethodSpec, StepSpec
from refinery.store.store import Store
from reports.blocks import Table, plain
from reports.papers import published
from reports.papers import tables as papers
from tests.reports.conftest import Recipe

pytestmark = pytest.mark.slow


def tables(paper: str, reports: list[Any]) -> dict[str, Table]:
    return {block.name: block for block in papers.tables(paper, reports) if isinstance(block, Table)}


def rows(table: Table) -> dict[tuple[str, str], dict[str, str]]:
    """(model or task, method) to column title to cell, blank cells left out."""
    titles = [column.title for column in table.columns]
    return {
        (plain(row[0]), plain(row[1])): {t: plain(c) for t, c in zip(titles[2:], row[2:], strict=True) if plain(c)}
        for row in table.rows
    }


def ours(cells: dict[str, str]) -> dict[str, str]:
    return {title.removesuffix(", ours"): cell for title, cell in cells.items() if title.endswith(", ours")}


def paper(cells: dict[str, str]) -> list[str]:
    return [cell for title, cell in cells.items() if title.endswith(", paper")]


# ---- what is printed


def test_the_published_averages_are_the_means_of_their_parts() -> None:
    """A slip in one of the single figures would show: the paper's own means are within what its rounding allows, but
    for SFT on tool use, which it prints 0.3 below the mean of its six."""
    *_, five = published.PAPERS["sdft"]
    for (task, arm), figures in five.rows.items():
        single = [figures[name] for name in five.columns[1:-1]]
        if None not in single:
            assert np.mean(single) == pytest.approx(figures["Prior mean"], abs=0.4), (task, arm)


def test_the_headline_is_a_mean_relative_gain_and_not_a_share_of_the_damage() -> None:
    for name, printed in published.RAFT_HEADLINE.items():
        assert papers.four_versions(name)["relative"] == pytest.approx(printed, abs=0.2)
    by_hand = [(66.8 - 61.5) / (68.0 - 61.5), (40.1 - 36.8) / (46.0 - 36.8), (43.2 - 31.5) / (52.5 - 31.5)]
    four = papers.four_versions("MS-Bench")
    assert four["recovered"] == pytest.approx(100 * np.mean(by_hand)) and four["recovered"] > 50
    assert four["points"] == pytest.approx((5.3 + 3.3 + 11.7) / 3)
    assert papers.four_versions("D-Acc")["recovered"] is None  # SFT did no damage there


def test_without_a_fitting_run_ours_is_blank(data: Any) -> None:
    for name in published.PAPERS:
        for table in tables(name, [replace(data, comparison=None)]).values():
            if table.name == "raft-headline":
                continue
            assert not any(ours(cells) for cells in rows(table).values())
            assert not any(column.title.endswith("ours") for column in table.columns)
            assert "arXiv" in table.note and "None of the specs given has a run for it." in table.note


def test_printed_figures_stand_as_printed(data: Any) -> None:
    one = rows(tables("raft", [data])["raft-table-1"])
    assert paper(one["SmolLM3-3B", "RAFT"]) == ["17.2", "66.8", "31.4"]
    assert one["SmolLM3-3B", "Base"]["MS-Bench, paper"] == "68.0"
    assert paper(rows(tables("sdft", [data])["sdft-table-1"])["Qwen2.5-7B-Instruct", "SDFT"]) == ["89", "100", "98"]
    assert paper(rows(tables("sdft", [data])["sdft-table-2"])["Olmo-3-7B-Think, medical", "SDFT"]) == ["43.7", "4,180"]
    five = rows(tables("sdft", [data])["sdft-table-5"])
    assert five["Science", "SFT + re-invoke"] == {"New task, paper": "66.0", "Prior mean, paper": "60.2"}
    assert paper(five["Tool use", "SDFT"])[0] == "70.6"


# ---- ours


def with_graph(data: Any, methods: dict[str, tuple[str, str]], ops: dict[str, str]) -> Any:
    """The data with other methods (recipe, data) and other operations (step to op), scores as they are."""
    graph = {}
    for name, op in ops.items():
        graph[name] = StepSpec(op=op, from_=next(reversed(graph), "source"), params=Recipe())
    named = {
        name: MethodSpec(method=method, data=source, params=Recipe()) for name, (method, source) in methods.items()
    }
    train = data.spec.train.model_copy(update={"methods": named, "data": next(reversed(graph), "source")})
    return replace(data, spec=data.spec.model_copy(update={"graph": graph, "train": train}))


OPS = {"rewritten": "rewrite", "close": "semantic_filter", "fused": "fuse"}


@pytest.mark.parametrize(
    ("method", "source", "ops", "arm"),
    [
        ("sft", "source", OPS, "SFT"), ("sft", "close", OPS, "SDFT-2024"), ("sft", "fused", OPS, "Fused + SFT"),
        ("sft", "", OPS, "Fused + SFT"), ("raft", "fused", OPS, "RAFT"), ("raft", "source", OPS, None),
        ("sdft", "source", OPS, "SDFT-2026"), ("sdft", "fused", OPS, None), ("opd", "source", {}, "On-policy"),
        ("fapm", "source", {}, "FAPM"), ("reinvoke", "source", {}, "SFT + re-invoke"), ("gem", "source", {}, None),
    ],
)  # fmt: skip
def test_a_method_is_a_papers_row_only_on_that_kind_of_data(
    data: Any, method: str, source: str, ops: dict[str, str], arm: str | None
) -> None:
    assert papers.arm(with_graph(data, {"x": (method, source)}, ops), "x") == arm


def test_raft_without_the_answer_or_with_another_rows_is_not_raft(data: Any) -> None:
    class Raft(Recipe):
        teacher_prompt: str | None = "Known: {{ response }}"
        teacher_shuffle: bool = False

    for params, arm in ((Raft(), "RAFT"), (Raft(teacher_prompt=None), None), (Raft(teacher_shuffle=True), None)):
        own = with_graph(data, {"x": ("raft", "fused")}, OPS)
        own.spec.train.methods["x"].params = params
        assert papers.arm(own, "x") == arm


def test_our_runs_stand_in_rows_of_their_own_and_in_the_papers_where_the_model_is_its(data: Any) -> None:
    methods = {"sft_raw": ("sft", "source"), "sft_close": ("sft", "fused"), "raft": ("raft", "fused")}
    lab = with_graph(data, methods, OPS)
    found = rows(tables("raft", [lab])["raft-table-1"])
    row = found["ours: lab, toy", "RAFT (raft)"]
    own = data.comparison.methods["raft"]
    assert float(row["D-Acc, ours"].split("%")[0]) == pytest.approx(100 * own.domain_mean.score.value, abs=0.5)
    assert list(ours(row)) == ["D-Acc"] and not paper(row)  # no ifeval and no dialogue among the toy's benchmarks
    assert float(row["Our general mean"].split("%")[0]) == pytest.approx(100 * own.general_mean.score.value, abs=0.5)
    note = tables("raft", [lab])["raft-table-1"].note
    assert "toy_facts, toy_sums, toy_format, which is no figure of the paper's" in note
    assert "None of our runs has MS-Bench, IFEval." in note
    assert not ours(found["SmolLM3-3B", "RAFT"])
    second = rows(tables("raft", [lab])["raft-table-2"])
    names = ["Base", "Raw + SFT (sft_raw)", "Fused + SFT (sft_close)", "RAFT (raft)"]
    assert [key[1] for key in second if key[0].startswith("ours")] == names
    real = replace(lab, spec=lab.spec.model_copy(update={"model": "HuggingFaceTB/SmolLM3-3B"}))
    found = rows(tables("raft", [real])["raft-table-1"])
    its = found["SmolLM3-3B", "RAFT"]
    assert its["D-Acc, paper"] == "17.2" and its["D-Acc, ours"] == row["D-Acc, ours"]
    assert not ours(found["SmolLM3-3B", "FAPM"]) and ours(found["SmolLM3-3B", "Base"])["D-Acc"].startswith("1.2%")
    assert not any(key[0].startswith("ours") for key in found)


def test_benchmarks_fill_their_columns_and_the_prior_mean_needs_all_six(data: Any) -> None:
    lab = with_graph(data, {"sft_raw": ("sft", "source"), "raft": ("sdft", "source")}, {})
    names = dict(zip(("toy_facts", "toy_sums", "toy_format"), ("ifeval", "mmlu", "hellaswag"), strict=True))
    panels = [replace(p, benchmark=names.get(p.benchmark, p.benchmark)) for p in data.panels]
    some = replace(lab, panels=panels, checkpoints={n: data.checkpoints[n] for n in ("sft_raw", "raft")})
    found = rows(tables("sdft", [some])["sdft-table-5"])
    columns = ours(found["ours: lab, toy", "SDFT (raft)"])
    (ifeval,) = [p for p in panels if p.benchmark == "ifeval"]
    assert float(columns["IFEval"].split("%")[0]) == pytest.approx(100 * ifeval.values["raft"].mean(), abs=0.5)
    assert "Winogrande" not in columns and "Prior mean" not in columns
    rest = [Panel(b, "general", ifeval.items, ifeval.values) for b in ("humaneval", "truthfulqa_mc1", "winogrande")]
    whole = replace(some, panels=[*panels, *rest])
    found = rows(tables("sdft", [whole])["sdft-table-5"])
    columns = ours(found["ours: lab, toy", "SDFT (raft)"])
    mean = np.mean([p.values["raft"].mean() for p in whole.panels if p.kind == "general"])
    assert float(columns["Prior mean"].split("%")[0]) == pytest.approx(100 * mean, abs=0.5)


def test_the_lenient_column_is_the_second_metric_of_the_same_items(data: Any, toy: SimpleNamespace) -> None:
    """Direct knowledge is scored strictly and leniently; only the strict score is the benchmark's own."""
    lab = with_graph(data, {"sft_raw": ("sft", "source"), "raft": ("sdft", "source")}, {})
    checkpoints = {n: data.checkpoints[n] for n in ("sft_raw", "raft")}
    panels = [replace(p, benchmark="knowledge_direct" if p.kind == "domain" else p.benchmark) for p in data.panels]
    (direct,) = [p for p in panels if p.benchmark == "knowledge_direct"]
    rng = np.random.default_rng(0)
    assert direct.like is not None
    like = direct.like.fingerprint
    lenient = {name: np.maximum(direct.values[name], rng.random((3, 80)) < 0.3) for name in checkpoints}
    store = Store(toy.folder / "lenient.duckdb")
    store.add_samples([
        Sample(row["fingerprint"], "knowledge_direct", "lenient", item, float(value), "", "", "", like)
        for name, found in checkpoints.items() for seed, row in enumerate(found)
        for item, value in zip(direct.items, lenient[name][seed], strict=True)
    ])  # fmt: skip
    own = replace(lab, panels=panels, checkpoints=checkpoints, store=store)
    found = rows(tables("sdft", [own])["sdft-table-1"])
    columns = ours(found["ours: lab, toy", "SDFT (raft)"])
    assert float(columns["Strict"].split("%")[0]) == pytest.approx(100 * direct.values["raft"].mean(), abs=0.5)
    assert float(columns["Lenient"].split("%")[0]) == pytest.approx(100 * lenient["raft"].mean(), abs=0.5)
    assert "[" in columns["Lenient"] and "OOD" not in columns


def test_the_base_with_the_article_is_the_oracle(data: Any, toy: SimpleNamespace) -> None:
    """knowledge_oracle asks direct and indirect questions at once: each kind has its column."""
    from evals.benchmarks.knowledge import ORACLE

    names = ("knowledge_direct", "knowledge_indirect", "knowledge_oracle")
    (domain,) = [p for p in data.panels if p.kind == "domain"]
    panels = [replace(domain, benchmark=name) for name in names]
    base, like = data.base["fingerprint"], domain.like.fingerprint  # type: ignore[union-attr]
    store = Store(toy.folder / "oracle.duckdb")
    rows_: list[Sample] = []

    def put(name: str, item: str, prompt: str, strict: bool, lenient: bool) -> None:
        for metric, value, text in (("strict", strict, f"<user>{prompt}<end>"), ("lenient", lenient, "")):
            rows_.append(Sample(base, name, metric, item, float(value), text, "", "", like))

    for n in range(40):
        kind, question = names[n >= 30], f"Question {n}?"
        put(kind, f"q{n}", question, False, n % 3 == 0)
        put(names[2], f"o{n}", ORACLE.format(article="Long ago.", question=question), n % 10 < 9, n < 30)
    store.add_samples(rows_)
    checkpoints = {n: data.checkpoints[n] for n in ("sft_raw", "raft")}
    lab = with_graph(data, {"sft_raw": ("sft", "source"), "raft": ("sdft", "source")}, {})
    own = replace(lab, panels=panels, checkpoints=checkpoints, store=store)
    found = rows(tables("sdft", [own])["sdft-table-1"])
    shares = {column: cell.split("%")[0] for column, cell in ours(found["ours: lab, toy", "Oracle RAG"]).items()}
    assert shares == {"Strict": "90", "Lenient": "100", "OOD": "90"}
    assert ours(found["ours: lab, toy", "Base"])["Lenient"].startswith("33%")
    real = replace(own, spec=own.spec.model_copy(update={"model": "Qwen/Qwen2.5-7B-Instruct"}))
    its = rows(tables("sdft", [real])["sdft-table-1"])["Qwen2.5-7B-Instruct", "Oracle RAG"]
    assert its["Strict, paper"] == "91" and its["Strict, ours"].startswith("90%")


def test_answers_have_their_length_in_tokens(data: Any, toy: SimpleNamespace) -> None:
    store = Store(Path(shutil.copy(toy.store.path, toy.folder / "tokens.duckdb")))
    lab = with_graph(data, {"sft_raw": ("sft", "source"), "raft": ("sdft", "source")}, {})
    own = replace(lab, checkpoints={n: data.checkpoints[n] for n in ("sft_raw", "raft")}, store=store)
    like = [s for s in store.scores(benchmark="answers/toy_domain") if s.metric == "empty"]
    lengths = {data.base["fingerprint"]: 4612.4} | {
        row["fingerprint"]: 4000.0 + 100 * seed for seed, row in enumerate(data.checkpoints["raft"])
    }
    store.add_scores(
        [replace(s, metric="tokens", value=lengths[s.checkpoint]) for s in like if s.checkpoint in lengths]
    )
    found = rows(tables("sdft", [own])["sdft-table-2"])
    cells = {row: ours(found["ours: lab, toy", row]).get("Tokens") for row in ("Base", "SFT (sft_raw)", "SDFT (raft)")}
    assert cells == {"Base": "4,612", "SFT (sft_raw)": None, "SDFT (raft)": "4,100"}
