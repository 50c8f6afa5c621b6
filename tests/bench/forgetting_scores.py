"""The stored results of tests/bench/forgetting.py, as the panels that Refinery's statistics take."""

import json
from pathlib import Path

import numpy as np

from evals.compare import estimates
from evals.compare.items import BASE, Panel
from evals.skills import title_of

RESULTS = Path(__file__).parent / "results" / "forgetting"
NAMES = {
    BASE: "base",
    "sft": "plain SFT",
    "tuned": "tuned SFT",
    "tuned_variants": "tuned SFT",
    "wise_ft": "WiSE-FT",
    "low_rate": "low rate",
    "lora": "LoRA",
    "sdft": "SDFT",
    "raft": "RAFT",
    "even": "all tokens alike",
    "anchored": "anchored SFT",
    "anchored_refined": "anchored SFT on refined rows",
    "anchored_raw": "anchored SFT without rewrites",
    "no_dialogues": "anchored SFT without dialogues",
    "repair": "plain SFT, then repair",
    "sft_own": "SFT on own solutions",
    "sft_refined": "SFT on refined rows",
    "sft_rewritten": "prompted rewrite",
    "sft_fused": "RAFT's fusion",
    "sft_dart": "DART",
    "sft_agent": "rewriting agent",
    "brief": "own end",
    "brief_sums": "own end, with sums",
    "longer": "four epochs",
    "longer_sums": "four epochs, with sums",
    "osf": "OSF",
    "dart": "DART",
    "dart_prompted": "DART, untrained",
    "agent": "the agent",
    "agent_prompted": "the agent, untrained",
}


def load_runs(domain, arms=NAMES):
    """Return a result for each arm and seed, with `domain`, `method` and `seed`."""
    return [
        json.loads(path.read_text("utf-8"))
        | {"domain": domain, "method": arm, "seed": int(path.stem.rpartition(".")[2])}
        for arm in arms
        for path in sorted(RESULTS.glob(f"{domain}.{arm}.*.json"))
    ]


def to_panels(runs):
    """The task comes first. A held-out loss and the public benchmarks are of the kind `other`, and enter no mean."""
    benchmarks = sorted(runs[0]["scores"], key=lambda name: name != "domain") if runs else []
    return [to_panel(benchmark, [run for run in runs if benchmark in run["scores"]]) for benchmark in benchmarks]


def to_panel(benchmark, runs):
    first, values, seeds = runs[0]["scores"][benchmark], {}, {}
    for run in runs:
        arm, stored = run["method"], run["scores"][benchmark]
        assert stored["items"] == first["items"], f"{benchmark}: {arm} was asked other items"
        values.setdefault(arm, []).append(stored.get("values") or list(map(float, stored["right"])))
        seeds.setdefault(arm, []).append(None if arm == BASE else run["seed"])
    clusters = first.get("clusters") or range(len(values[BASE][0]))
    items = tuple(f"{benchmark} {cluster}/{number}" for number, cluster in enumerate(clusters))
    kind = "domain" if benchmark == "domain" else "general" if benchmark.startswith("skills_") else "other"
    return Panel(benchmark, kind, items, {arm: np.array(rows) for arm, rows in values.items()}, seeds=seeds)


def select_panels(panels, *kinds):
    return [panel for panel in panels if panel.kind in kinds]


def name_panel(panel):
    return "the task" if panel.kind == "domain" else title_of(panel.benchmark)


def estimate_score(panels, arm):
    return estimates.mean(panels, [arm], lambda values: values, seed=0)


def estimate_change(panels, arm, against):
    """Paired by item, on the seeds that both have."""
    return estimates.mean(panels, [arm, against], estimates.difference, seed=0)
