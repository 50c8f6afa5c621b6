"""The tables of tests/bench/forgetting.py, from its stored per-item scores."""

import json
import re
from collections import defaultdict
from pathlib import Path

import numpy as np

from evals.compare.forgetting import compare_panels
from evals.compare.items import BASE, Panel, Panels
from evals.skills import title_of
from reports import numbers
from tests.bench.forgetting import RESULTS
from tests.bench.forgetting_pieces import DOMAINS

PAGE = Path(__file__).parents[2] / "docs" / "results.md"
TITLES = {name: domain.title for name, domain in DOMAINS.items()}
TITLES |= {"bank_long": "Banking77 topics", "facts_long": "ParaRel facts"}
NAMES = {
    BASE: "base",
    "sft": "plain SFT",
    "lora": "LoRA",
    "low_rate": "low rate",
    "raft": "RAFT",
    "sdft": "SDFT",
    "anchored": "the recipe",
    "long": "long anchors only",
    "anchored_refined": "the recipe on refined rows",
    "no_dialogues": "the recipe without dialogues",
    "repair": "plain SFT, then repair",
    "sft_rewritten": "prompted rewrite",
    "sft_fused": "RAFT's fusion",
    "sft_dart": "DART",
    "sft_agent": "rewriting agent",
}
BENCHMARKS = {
    "domain": "the task",
    "domain_loss": "held-out loss",
    "free_writing": "free writing",
    "ifeval": "IFEval",
    "arc_easy": "ARC-Easy",
}
MARKED = re.compile(r"(<!-- forgetting ([\w ]+) -->\n).*?(?=<!-- end -->)", re.DOTALL)
"""The page names a domain, and may name the arms to show."""


def load_results(domain, arms=()):
    """Arm to seed to result; the base first."""
    found = defaultdict(dict)
    for arm in (BASE, "sft", *arms) if arms else NAMES:
        for path in sorted(RESULTS.glob(f"{domain}.{arm}.*.json")):
            found[arm][int(path.stem.rpartition(".")[2])] = json.loads(path.read_text("utf-8"))
    return found


def compare_domain(results):
    """Compare each arm with the base and plain SFT, paired by item and seed."""
    panels = []
    for benchmark, like in results[BASE][0]["scores"].items():
        own = {name: [each["scores"][benchmark] for each in seeds.values()] for name, seeds in results.items()}
        assert {each["items"] for runs in own.values() for each in runs} == {like["items"]}, benchmark
        values = {
            name: np.array([each.get("values") or list(map(float, each["right"])) for each in runs])
            for name, runs in own.items()
        }
        clusters = like.get("clusters") or range(values[BASE].shape[1])
        items = tuple(f"{benchmark} {cluster}/{number}" for number, cluster in enumerate(clusters))
        seeds = {name: [None] if name == BASE else list(runs) for name, runs in results.items()}
        kind = "domain" if benchmark.startswith("domain") else "general"
        panels.append(Panel(benchmark, kind, items, values, seeds=seeds))
    return compare_panels(Panels(panels, []), baseline="sft")


def markdown(head, rows):
    return "\n".join("| " + " | ".join(row) + " |" for row in (head, ["---"] * len(head), *rows))


def format_table(domain, arms=()):
    results = load_results(domain, arms)
    compared = compare_domain(results)
    effects = {arm: method.domain | method.general for arm, method in compared.methods.items()}
    lost = {arm: {each.name for each in compared.verdicts[arm].skills_that_are("lost")} for arm in effects}
    rows = []
    for name, first in effects["sft"].items():

        def show(score, name=name):
            is_loss = name == "domain_loss"
            return (
                numbers.decimal_interval(score.value, score.low, score.high)
                if is_loss
                else numbers.score_interval(score)
            )

        cells = [show(effects[arm][name].score) + " **lost**" * (name in lost[arm]) for arm in effects]
        rows.append([f"{BENCHMARKS.get(name) or title_of(name)} ({first.base.n_items})", show(first.base), *cells])
    rows.append(
        ["steps, by seed", "", *(", ".join(str(run["steps"]) for run in results[arm].values()) for arm in effects)]
    )
    return f"**{TITLES[domain]}**\n\n" + markdown(["with 95% intervals", *map(NAMES.get, (BASE, *effects))], rows)


def fill_tables(page):
    def fill(marked):
        domain, *arms = marked[2].split()
        return f"{marked[1]}\n{format_table(domain, arms)}\n\n"

    return MARKED.sub(fill, page)


def write_tables():
    PAGE.write_text(fill_tables(PAGE.read_text("utf-8")), "utf-8")
