"""The tables of tests/bench/forgetting.py, from its stored per-item scores."""

import json
import re
from collections import defaultdict
from pathlib import Path

import numpy as np

from evals.compare.forgetting import compare_panels
from evals.compare.items import BASE, Panel, Panels
from reports import numbers
from tests.bench.forgetting import PIECES, RESULTS

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs" / "results.md"
TITLES = {
    "bank": "Banking77 topics",
    "facts": "ParaRel facts",
    "calls": "Function calls",
    "bank360": "Banking77 topics, SmolLM2-360M",
}
NAMES = {
    BASE: "base",
    "sft": "plain SFT",
    "anchored": "anchored",
    "raft": "RAFT",
    "sft_refined": "SFT on refined rows",
    "replay": "replay",
    "low_rate": "a fifth of the rate",
    "sdft": "SDFT",
    "repair": "plain SFT, then repair",
}
GENERAL = {"free_writing": "free writing", "ifeval": "IFEval", "arc_easy": "ARC-Easy"}


def load_results(domain):
    """Method to seed to result; the base first."""
    found = defaultdict(dict)
    for method in (BASE, *PIECES[domain]):
        for path in sorted(RESULTS.glob(f"{domain}.{method}.*.json")):
            found[method][int(path.stem.rpartition(".")[2])] = json.loads(path.read_text("utf-8"))
    return found


def compare_domain(results):
    """Each method with the base and plain SFT, paired by item and seed."""
    panels = []
    for benchmark, like in results[BASE][0]["scores"].items():
        own = {name: [each["scores"][benchmark] for each in seeds.values()] for name, seeds in results.items()}
        assert {each["items"] for runs in own.values() for each in runs} == {like["items"]}, benchmark
        values = {name: np.array([list(map(float, each["right"])) for each in runs]) for name, runs in own.items()}
        clusters = like.get("clusters") or range(len(like["right"]))
        items = tuple(f"{cluster}/{number}" for number, cluster in enumerate(clusters))
        seeds = {name: [None] if name == BASE else list(runs) for name, runs in results.items()}
        panels.append(Panel(benchmark, "domain" if benchmark == "domain" else "general", items, values, seeds=seeds))
    return compare_panels(Panels(panels, []), baseline="sft").methods


def compare_all():
    loaded = {domain: load_results(domain) for domain in PIECES}
    return {domain: (results, compare_domain(results)) for domain, results in loaded.items() if "sft" in results}


def markdown(head, rows):
    return "\n".join("| " + " | ".join(row) + " |" for row in (head, ["---"] * len(head), *rows))


def full_table(results, methods):
    def effects(method):
        return [method.domain["domain"], *(method.general[name] for name in GENERAL)]

    first = effects(methods["sft"])
    head = [
        "with 95% intervals",
        *(f"{title} ({e.base.n_items})" for title, e in zip(["domain", *GENERAL.values()], first, strict=True)),
    ]
    rows = [["base", *(numbers.score_interval(effect.base) for effect in first), "", "", ""]]
    for name, method in methods.items():
        recovered = "" if name == "sft" else numbers.ratio_interval(method.general["free_writing"].damage_recovered)
        steps = ", ".join(str(each["steps"]) for each in results[name].values())
        scores = [numbers.score_interval(effect.score) for effect in effects(method)]
        rows.append([NAMES[name], *scores, recovered, str(method.n_seeds), steps])
    return markdown([*head, "lost writing recovered", "seeds", "steps"], rows)


def format_tables():
    return "\n\n".join(f"**{TITLES[domain]}**\n\n{full_table(*each)}" for domain, each in compare_all().items())


def write_tables():
    marked = re.compile(r"(?<=<!-- measured -->\n).*?(?=<!-- end -->)", re.DOTALL)
    PAGE.write_text(marked.sub(lambda _: f"\n{format_tables()}\n\n", PAGE.read_text("utf-8")), "utf-8")
