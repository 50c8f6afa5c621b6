"""The newer sections: each figure found again from the rows, what is unknown said to be, nothing shown without data."""

import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from evals.compare.estimates import Estimate
from evals.compare.forgetting import compare_panels
from evals.compare.items import Panels
from refinery.models.settings import Price
from refinery.records import Sample, Score, digest
from refinery.spec.sections import StageSpec
from refinery.spec.spec import EvaluateSpec, MethodSpec
from refinery.store.store import Store
from reports.blocks import Bullets, Explorer, Figure, Heading, Paragraph, Table, plain
from reports.formats import tables as machine
from reports.gather.items import PER_BENCHMARK
from reports.gather.rows import gather
from reports.numbers import p_value
from reports.sections import (
    cost,
    factorial,
    forgetting,
    items,
    movement,
    pareto,
    provenance,
    recovery,
    rewriters,
    sensitivity,
    stages,
)
from reports.sections.pareto import in_plane
from tests.reports import conftest as toy_run


def first(blocks: Any, kind: type) -> Any:
    return next(block for block in blocks if isinstance(block, kind))


def cells(table: Table) -> dict[str, list[str]]:
    return {plain(row[0]): [plain(cell) for cell in row[1:]] for row in table.rows}


# ---- how sure


def test_a_null_has_what_would_have_been_found_and_the_mean_is_shown_centred(data: Any) -> None:
    """Of a four-way choice a point is worth 4/3 of one between guessing and perfect."""
    blocks = forgetting.render(data)
    _, certain = [b for b in blocks if isinstance(b, Table)]
    shown = {name: row[3] for name, row in cells(certain).items()}
    raft = data.comparison.methods["raft"].general_mean.vs_base
    assert raft.p > 0.05 and shown == {"sft_raw": "", "sft_close": "", "raft": f"{100 * raft.detectable:.1f}"}
    for name, row in cells(certain).items():
        effect = data.comparison.methods[name].general_mean
        assert row[2] == p_value(effect.vs_base.p_worse) and (effect.vs_base.p_worse < 0.025) == (
            effect.vs_base.low > -0.05
        )
    panels = [replace(panel, chance=0.25) for panel in data.panels]
    comparison = compare_panels(Panels(panels, []), baseline="sft_raw")
    own = replace(data, comparison=comparison)
    (centred_table,) = [b for b in forgetting.render(own) if isinstance(b, Table) and b.name == "centred"]
    general = [panel.values for panel in panels if panel.kind == "general"]
    for name in comparison.methods:
        change = np.mean([(values[name].mean() - values["base"].mean()) / 0.75 for values in general])
        (cell,) = cells(centred_table)[name]
        assert float(cell.split()[0].replace("−", "-")) == pytest.approx(100 * change, abs=0.06)
    centred = {n["method"]: n["value"] for n in machine.numbers(own) if n["benchmark"] == "centred mean"
               and n["quantity"] == "vs_base"}  # fmt: skip
    assert centred["raft"] == pytest.approx(np.mean([(v["raft"].mean() - v["base"].mean()) / 0.75 for v in general]))


# ---- gain against loss


def test_the_front_holds_whom_no_one_beats_on_both_sides(data: Any) -> None:
    measured = in_plane(data.comparison)
    levels = {m.name: (m.domain.score.value, m.general.score.value) for m in measured}
    beaten = pareto.dominated(measured)
    for name, own in levels.items():
        by = {n for n, its in levels.items() if its[0] >= own[0] and its[1] >= own[1] and its != own}
        assert set(beaten[name]) == by
    assert beaten["raft"] == [] and "raft" in beaten["sft_raw"]
    text = plain(first(pareto.render(data), Paragraph).text)
    assert text.startswith("By their means alone no method is better on both sides than raft")


def test_where_none_beats_another_that_is_said(data: Any) -> None:
    measured = in_plane(data.comparison)
    beaten = pareto.dominated(measured)
    level = [m for m in measured if not any(other in beaten[m.name] for other in (n.name for n in measured))]
    pair = [*level, level[0]._replace(name="its_twin")]  # alike, so that neither beats the other
    text = plain(pareto._front(pair).text)
    assert text == f"By their means alone none of {', '.join(m.name for m in pair)} beats another on both sides."


def test_weights_from_elsewhere_learned_from_nothing_that_is_known(data: Any) -> None:
    runs = {name: [{**row, "data_fingerprint": ""} for row in rows] for name, rows in data.checkpoints.items()}
    for given, empty in ((data, False), (replace(data, checkpoints=runs), True)):
        table = first(provenance._weights(given), Table)
        assert [row[3] == "" for row in table.rows] == [True, *[empty] * (len(table.rows) - 1)]


# ---- recovery


def test_a_mark_never_floats_outside_its_own_interval() -> None:
    """What reaches beyond the picture is cut on the far side of the mark, and says so."""
    far, wide, plain_one = (Estimate(*ends, 9, 1) for ends in ((-2.11, -3.31, -1.43), (0.5, -9, 12), (0.5, 0.2, 0.8)))
    drawn = recovery._dots([far, wide, plain_one])
    assert all(dot.low <= dot.value - 0.3 and dot.value + 0.3 <= dot.high for dot in drawn)
    assert [dot.goes_on for dot in drawn] == ["<", "<>", ""]
    assert [(dot.low, dot.high) for dot in drawn[:2]] == [(-2.61, -1.43), (-2.61, 3)]


def test_recovery_per_benchmark_is_the_share_of_the_baselines_loss(data: Any) -> None:
    found = cells(first(recovery.render(data), Figure).data)
    panels = {panel.benchmark: panel.values for panel in data.panels}
    for name in ("sft_close", "raft"):
        for cell, benchmark in zip(found[name][1:], data.spec.evaluate.general, strict=True):
            own, base, bad = (panels[benchmark][arm].mean() for arm in (name, "base", "sft_raw"))
            assert float(cell.split("%")[0]) == pytest.approx(100 * (own - bad) / (base - bad), abs=0.51)


# ---- items


def test_the_page_holds_lost_and_gained_items_of_every_method_up_to_the_limit(data: Any) -> None:
    explorer = first(items.render(data), Explorer)
    assert list(explorer.arms) == ["base", "sft_raw", "sft_close", "raft"]
    for panel, found in zip(data.panels, explorer.sets, strict=True):
        differs = {arm: panel.values[arm][0] - panel.values["base"][0] for arm in explorer.arms}
        changed = np.any([d != 0 for d in differs.values()], axis=0)
        assert found.changed == changed.sum() and found.total == len(panel.items)
        assert len(found.items) == min(found.changed, PER_BENCHMARK)
        shown = {item.id for item in found.items}
        assert len(shown) == len(found.items) <= PER_BENCHMARK
        for arm, difference in differs.items():
            for sign in (-1, 1):
                own = {panel.items[i] for i in np.flatnonzero(sign * difference > 0)}
                assert len(own & shown) >= min(len(own), PER_BENCHMARK // 6), (panel.benchmark, arm, sign)
        for item in found.items:
            place = panel.items.index(item.id)
            assert item.values == [panel.values[arm][0][place] for arm in explorer.arms]
            assert [answer == "It is dorulin" for answer in item.answers] == [v == 1 for v in item.values]
    counts = cells(explorer.counts)
    assert counts["sft_raw"][1] == "48 / 0" and counts["on this page"][1] == "40"


def test_nothing_is_explored_where_nothing_changed(data: Any, toy: SimpleNamespace) -> None:
    from reports.gather.items import explorer

    still = [replace(p, values={arm: p.values["base"][:1].repeat(3, 0) for arm in p.values}) for p in data.panels]
    assert explorer(toy.store, still, data.base, data.checkpoints) is None
    assert explorer(toy.store, data.panels, None, data.checkpoints) is None
    assert items.render(replace(data, explorer=None)) == []


# ---- how far they moved


def test_a_divergence_that_could_not_be_measured_is_said_to_be_missing(data: Any, tmp_path: Path) -> None:
    """The weights are known; of the benchmarks only those with written answers have a divergence."""
    store = Store(tmp_path / "s.duckdb")
    own = {name: rows[:1] for name, rows in data.checkpoints.items() if name == "raft"}
    made = own["raft"][0]["fingerprint"]
    assert movement.render(replace(data, store=store, checkpoints=own)) == []
    store.add_scores(
        [Score(made, "movement/weights", "relative_distance", 0.1, 0, 1, 9, "w", False, {"layers": {"a": 1}})]
    )
    store.add_scores([Score(made, "movement/domain", "forward_kl", 0.1, 0, 1, 2, "d", False, {})])
    store.add_samples([Sample(made, "movement/domain", "forward_kl", i, 0.1, "", "", "", "d") for i in "ab"])
    said = [
        plain(b.text) for b in movement.render(replace(data, store=store, checkpoints=own)) if isinstance(b, Paragraph)
    ]
    assert said[0] == (
        "No divergence is known on toy_facts, toy_sums, toy_format: it is measured along generated answers, and "
        "these tasks have none."
    )


# ---- cost


def test_cost_adds_up_and_says_what_was_not_measured(data: Any) -> None:
    asked = [{"model": "toy-7b", "n": 200, "prompt_tokens": 1_500_000, "completion_tokens": 400_000, "cut": 1}]
    asked[0] |= {"cache_reads": None, "cache_writes": None}
    spec = data.spec.model_copy(deep=True)
    spec.models["self"].price = Price(input=2.0, output=10.0)
    checkpoints = {
        name: [{**row, "manifest": {**row["manifest"], "seconds": 60.0 * (1 + (name == "raft")), "answer_tokens": 5000}}
               for row in rows]
        for name, rows in data.checkpoints.items()
    }  # fmt: skip
    metrics = {row["fingerprint"]: {"rollout_tokens": {1: 300.0, 2: 500.0}} if name == "raft" else {}
               for name, rows in checkpoints.items() for row in rows}  # fmt: skip
    full = replace(data, requests=asked, spec=spec, checkpoints=checkpoints, metrics=metrics)
    blocks = cost.render(full)
    said = plain(first(blocks, Paragraph).text)
    assert said == ("200 requests with 1.50M prompt and 400k answer tokens; 12 min for 9 training runs. "
                    "Energy was not measured.")  # fmt: skip
    tables = {block.name: block for block in blocks if isinstance(block, Table)}
    assert cells(tables["cost-requests"])["self"] == ["200", "1.50M", "400k", "1 (0.5%)", "$7.00"]
    trained = cells(tables["cost-trainings"])
    assert trained["raft"][:4] == ["2 min", "2.0×", "5.00k", "800"]
    assert trained["sft_raw"][:4] == ["60 s", "1.0×", "5.00k", ""]
    assert "Teacher tokens" not in [column.title for column in tables["cost-trainings"].columns]
    resumed = {name: {"step_seconds": {1: 1.0, 2: 1.0}, "energy_joules": {2: 5.0}} for name in metrics}
    assert "Energy was not measured." in plain(first(cost.render(replace(full, metrics=resumed)), Paragraph).text)
    metered = {name: {**own, "energy_joules": {1: 1000.0, 2: 2600.0}} for name, own in metrics.items()}
    assert "9.00 Wh." in plain(first(cost.render(replace(full, metrics=metered)), Paragraph).text)


def test_evaluations_cost_time_and_tokens(data: Any, toy: SimpleNamespace, tmp_path: Path) -> None:
    """Of toy_facts choices are ranked. One seed of sft_raw does not know its tokens."""
    store = Store(Path(shutil.copy(toy.store.path, tmp_path / "toy.duckdb")))
    assert "cost-evaluations" not in {b.name for b in cost.render(data) if isinstance(b, Table)}
    runs = [data.base["fingerprint"], *(r["fingerprint"] for rows in data.checkpoints.values() for r in rows)]
    for score in [s for s in store.scores() if s.checkpoint in runs and s.metric in ("empty", "ece")]:
        known = {"seconds": 30.0, "tokens": 12.5}
        if score.metric == "ece" or score.checkpoint == data.checkpoints["sft_raw"][0]["fingerprint"]:
            del known["tokens"]
        store.add_scores([replace(score, metric=metric, value=value) for metric, value in known.items()])
    blocks = cost.render(replace(data, store=store, requests=[]))
    (table,) = [b for b in blocks if isinstance(b, Table) and b.name == "cost-evaluations"]
    written = 3 * 12.5 * 80
    assert cells(table)["base"] == cells(table)["raft"] == ["2 min", f"{written / 1000:.2f}k"]
    assert cells(table)["sft_raw"] == ["2 min", "not measured"]
    assert "20 min for 10 evaluations" in plain(first(blocks, Paragraph).text)
    alone = replace(data, store=store, requests=[], steps=[], checkpoints={})
    assert plain(first(cost.render(alone), Paragraph).text) == "2 min for 1 evaluation with 3.00k answer tokens."


# ---- provenance


def test_provenance_says_what_auto_became_with_the_measured_rate(data: Any) -> None:
    run = {**data.runs[0], "auto_values": {"": {"graph.agrees": {"kind": "number"}}}}
    first = data.checkpoints["raft"][0]
    measured = {**first, "params": {"learning_rate": "auto"}, "manifest": {"learning_rate": 0.0003}}
    resolved = replace(data, runs=[run], checkpoints={**data.checkpoints, "raft": [measured]})
    lines = ["graph.agrees: kind number", "train.methods.raft: learning_rate 0.0003"]
    assert Bullets(lines) in provenance.render(resolved)
    assert Heading("What auto became", 3) not in provenance.render(data)


def test_the_block_to_copy_writes_the_spec_as_it_was_and_runs_it_with_its_overrides(data: Any, tmp_path: Path) -> None:
    """Run by a real shell, with `pip` and `refinery` replaced by programs that write down what they are given."""
    text = data.runs[0]["spec"] + "SPEC 'quoted' $HOME `id` \\\nEOF\n"
    overrides = ["train.seeds=[0, 1]", "name=it's"]
    versions = {**data.runs[0]["versions"], "torch": "2.13.0+cpu"}  # neither this nor Refinery is on the index
    script = provenance.repeat(data, {**data.runs[0], "spec": text, "overrides": overrides, "versions": versions})
    for program in ("pip", "refinery"):
        (tmp_path / program).write_text(f'#!/bin/sh\nfor a in "$@"; do echo "$a"; done > {tmp_path}/{program}.said\n')
        (tmp_path / program).chmod(0o755)
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "HOME": "/nowhere"}
    subprocess.run(["sh", "-e", "-c", script], cwd=tmp_path, check=True, env=environment)
    assert (tmp_path / "toy.yaml").read_text("utf-8") == text
    said = (tmp_path / "refinery.said").read_text("utf-8").splitlines()
    assert said == ["run", "toy.yaml", "--set", "train.seeds=[0, 1]", "--set", "name=it's"]
    assert (tmp_path / "pip.said").read_text("utf-8").splitlines() == ["install", "torch==2.13.0"]
    assert "# Refinery 0.1.0" in script
    expected = re.findall(r"^# expected: (.*)$", script, re.MULTILINE)
    assert f"spec {data.runs[0]['spec_digest']}" in expected
    for name, rows in data.checkpoints.items():
        assert {f"{name} seed {row['seed']} {row['fingerprint']}" for row in rows} <= set(expected)


# ---- stages


@pytest.fixture(scope="module")
def staged(tmp_path_factory: pytest.TempPathFactory) -> SimpleNamespace:
    """One method that learns two domains in a row and loses some of the first."""
    spec = toy_run.make_spec(train=True).model_copy(deep=True)
    spec.train.methods = {"sft": spec.train.methods["sft_raw"]}
    spec.train.stages = [StageSpec(name="one", data="source"), StageSpec(name="two", data="source")]
    spec.train.seeds, spec.train.tune = [0, 1], {}
    spec.evaluate = EvaluateSpec(domain=["first", "second"], general=["facts", "sums"])
    skill = {
        "first": (0.1, {"sft@one": 0.9, "sft": 0.6}), "second": (0.1, {"sft@one": 0.3, "sft": 0.9}),
        "facts": (0.9, {"sft@one": 0.8, "sft": 0.5}), "sums": (0.8, {"sft@one": 0.8, "sft": 0.7}),
    }  # fmt: skip
    before = dict(toy_run.SCORES)
    toy_run.SCORES.clear()
    toy_run.SCORES.update(skill)
    store = Store(tmp_path_factory.mktemp("staged") / "toy.duckdb")
    try:
        toy_run.fill(store, spec, train=False)
        rows = [toy_run.checkpoint("base" * 8, "base", "", "base", 0, {}, "")]
        samples, scores = toy_run.evaluate("base" * 8, None, 0)
        for name, role in (("sft@one", "stage"), ("sft", "final")):
            for seed in spec.train.seeds:
                made = digest([name, seed])
                rows.append(toy_run.checkpoint(made, name, "sft", role, seed, {}, "base" * 8))
                more = toy_run.evaluate(made, name, seed)
                samples, scores = samples + more[0], scores + more[1]
        store.replace("checkpoints", rows, ["fingerprint"])
        store.add_samples(samples)
        store.add_scores(scores)
    finally:
        toy_run.SCORES.clear()
        toy_run.SCORES.update(before)
    return SimpleNamespace(store=store, spec=spec)


def test_the_stage_matrix_is_what_the_samples_say(staged: SimpleNamespace) -> None:
    found = gather(staged.store, staged.spec)
    sql = (
        "SELECT c.name, s.benchmark, c.seed, avg(s.value) AS mean FROM samples s JOIN checkpoints c ON s.checkpoint = "
    )
    sql += "c.fingerprint GROUP BY ALL"
    mean: dict[tuple[str, str], list[float]] = {}
    for row in staged.store.query(sql):
        mean.setdefault((row["name"], row["benchmark"]), []).append(row["mean"])
    blocks = stages.render(found)
    table = cells(first(blocks, Figure).data)
    columns = ["first", "second", "facts", "sums"]
    for shown, name in (("base", "base"), ("one", "sft@one"), ("two", "sft")):
        for cell, benchmark in zip(table[shown], columns, strict=True):
            assert float(cell.split("%")[0]) == pytest.approx(100 * np.mean(mean[name, benchmark]), abs=0.51)
    lost = [max(np.mean(mean[n, b]) for n in ("base", "sft@one")) - np.mean(mean["sft", b]) for b in columns]
    shown = [float(c.replace("−", "-").replace("+", "")) for c in table["forgotten since its best, points"]]
    assert shown == pytest.approx([100 * each for each in lost], abs=0.051)
    since = table["since learnt, points"]
    change = 100 * (np.mean(mean["sft", "first"]) - np.mean(mean["sft@one", "first"]))
    assert float(since[0].split(" ")[0].replace("−", "-")) == pytest.approx(change, abs=0.51)
    assert since[1:] == ["", "", ""]
    summary = cells(next(b for b in blocks if isinstance(b, Table) and b.name == "stages"))["sft"]
    assert float(summary[0].split("%")[0]) == pytest.approx(
        100 * np.mean([np.mean(mean["sft", b]) for b in ("first", "second")]), abs=0.51
    )
    (after,) = [b for b in blocks if isinstance(b, Table) and b.name == "stages-forgetting"]
    assert [plain(cell) for cell in after.rows[0][:2]] == ["sft", "two"]
    assert plain(after.rows[0][2]).split(" ")[0] == f"+{-change:.0f}" and plain(after.rows[0][3]) == f"+{-change:.1f}"
    (curves,) = [cells(b.data) for b in blocks if isinstance(b, Figure) and b.data.name == "stages-curves"]
    base, one, two = (np.mean(mean[name, "first"]) for name in ("base", "sft@one", "sft"))
    assert curves["sft first"] == ["0.0%", "100.0%", f"{100 * (two - base) / (one - base):.1f}%"]
    general = 100 * np.mean([np.mean(mean["sft", b]) - np.mean(mean["base", b]) for b in ("facts", "sums")])
    assert float(summary[3].split(" ")[0].replace("−", "-")) == pytest.approx(general, abs=0.51)
    assert sensitivity.render(found) == factorial.render(found) == []


def test_without_stages_there_is_no_such_section(data: Any) -> None:
    assert stages.render(data) == []


# ---- rewriters


def logged(**metrics: list[float]) -> dict[str, dict[int, float]]:
    return {name.replace("__", "/"): dict(enumerate(values, 1)) for name, values in metrics.items()}


@pytest.mark.slow
def test_rewriters_are_drawn_with_all_that_they_logged(data: Any) -> None:
    """A part of a reward that nobody named is there too, and so is what only one of them has."""
    ten = [round(0.1 * step, 1) for step in range(10)]
    one = logged(reward=ten, reward__gate=[0.5] * 10, reward__leak=[0.0] * 10, reward__novel=[2.0] * 10, loss=ten)
    one["heldout/fidelity"] = {0: 0.25, 5: 0.5, 10: 0.75}
    other = logged(reward=ten[::-1], reward__answer=[1.0] * 10)
    found = {
        "mapper": ({"method": "dart", "manifest": {"heldout_rows": 64}}, one),
        "agent": ({"method": "rewriting_agent", "manifest": {}}, other),
    }
    methods = {name: MethodSpec(method=row["method"], data="source") for name, (row, _) in found.items()}
    spec = data.spec.model_copy(update={"rewriters": methods})
    blocks = rewriters.render(replace(data, spec=spec, rewriters=found))
    figure = first(blocks, Figure)
    assert cells(figure.data) == {
        "reward": ["0.0500 → 0.850", "0.850 → 0.0500"],
        "answer kept": ["0.500 → 0.500", "1.00 → 1.00"],
        "answer kept, held-out rows": ["0.250 → 0.750", "not logged"],
        "penalty: answer too early": ["0 → 0", "not logged"],
        "novel": ["2.00 → 2.00", "not logged"],
    }
    drawn = figure.chart("one", figure.title, figure.description)
    assert all(title in drawn for title in cells(figure.data))
    assert cells(first(blocks, Table))["mapper"][:4] == ["dart", "source", "10", "0.0500 → 0.850"]
    (said,) = [plain(block.text) for block in blocks if isinstance(block, Paragraph)]
    assert said.startswith("Rewriting 64 held-out rows, mapper kept the answer in 25% before") and "75% after" in said
    assert rewriters.render(data) == []
