"""What is saved by leaving a tenth of the training rows out: the costliest by `refinery attribute`, or others.

    python -m tests.bench.attribution [--domains clinic workshop harbor] [--seeds 0 1 2] [--minutes 60]
    python -m tests.bench.attribution --domains smollm2 --seeds 0 1 2 --minutes 120     # the real model

On each domain and for each seed, plain SFT on all rows; then on all but a tenth: the rows that push most
towards what was lost (`costly`), the least likely ones under the base, the longest, those farthest in meaning from
general rows, and any. Each training and each choice is of that seed alone. Lines go to results/attribution.jsonl as for
long tables (tests/bench/table_lines.py), the page beside it is made of them; what stands there is not run again.
"""

import argparse
import json
import time
from pathlib import Path
from statistics import fmean

import numpy as np

from refinery.models.encoder import Encoder
from refinery.pipeline.attribute import attribute
from refinery.pipeline.run import run
from refinery.records import digest
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from reports import numbers
from tests.bench import table_lines, table_pages
from tests.bench.correlations import ranked
from tests.bench.table_figures import contrast

ROOT = Path(__file__).parent.parent.parent
NAME = "../attribution"
"""From the folder of the long tables."""
PAGE = ROOT / "tests" / "bench" / "results" / "attribution.md"
BY = {"costly": "cost", "unlikely": "loss", "longest": "words", "distant": "distance", "random": "chance"}
"""Training to the column by which its tenth goes."""
FORECASTS = {"loss": "loss under the base", "words": "length", "distance": "distance from general rows"}
"""Columns that are known before any training."""
REAL = "smollm2"
"""The domain that stands for the real model and its function calls."""
TRAINED = """
  seeds: [{seed}]
  gate: off
  defaults: {defaults}
model: {model}
evaluate: {evaluate}
store: runs/attribution_{domain}/refinery.duckdb # one a domain, so that its base is asked once
"""
WHOLE = """
name: attribution_{domain}_{seed}
source: {source}
train:
  methods: {{all: {{method: sft}}}}
"""
PARTS = """
name: attribution_{domain}_{seed}_parts
source: {{path: {costs}, split: {{train: 1.0, validation: 0, test: 0}}}}
graph: {graph}
report: {{baseline: random}}
train:
  methods: {methods}
"""
HEAD = """\
# Which rows to leave out

Made by `python -m tests.bench.attribution`: plain SFT on all rows and without a tenth of them.
costly: the tenth with the highest `cost` by `refinery attribute`; unlikely: the highest loss under the base; longest:
the longest answers; distant: the farthest in meaning from general rows; random: any tenth, the baseline.

## The lab

"""
REAL_HEAD = """
## A real model

SmolLM2-135M-Instruct learns 60 function calls, 3 a step at 1e-4, so a tenth is 6 rows (`--domains smollm2 --seeds 0 1
2`). domain: 112 calls of other functions; general: 78 prompts of free writing, the same from which the costs are taken,
which favours `costly`. Length counts words, and most calls are one word, so `longest` says little here.

"""


def setting(domain: str) -> dict[str, str]:
    """Model, rows, training and benchmarks, as YAML."""
    if domain == REAL:
        asked = "domain: [openfunctions], general: [free_writing], batch_size: 112, data: specs/smollm2"
        return {
            "model": REAL,
            "source": "{path: specs/smollm2/function_calls.jsonl, limit: 60, split: {train: 1.0}}",
            "defaults": "{epochs: 1, batch_size: 3, max_length: 320, learning_rate: 1e-4}",
            "evaluate": f"{{{asked}, max_tokens: 96, movement: 0}}",
        }
    general = "[lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]"
    return {
        "model": "lab",
        "source": f"{{lab: {domain}, split: {{train: 0.7, validation: 0.3, by: case}}}}",
        "defaults": "{epochs: 10, batch_size: 16, max_length: 256, learning_rate: 8e-4}",
        "evaluate": f"{{domain: [lab_{domain}], general: {general}, max_tokens: 96, movement: 0}}",
    }


def spec_of(text: str, path: Path, domain: str, **values: object) -> Spec:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text((text + TRAINED).format(domain=domain, **setting(domain), **values), "utf-8")
    return load_spec(path)


def piece(domain: str, seed: int) -> None:
    """The six trainings of one seed."""
    folder = ROOT / "runs" / "attribution"
    whole = spec_of(WHOLE, folder / f"{domain}_{seed}.yaml", domain=domain, seed=seed)
    run(whole, ["refine", "train", "evaluate"])
    found = table_lines.lines(whole, ROOT, domain, seed)  # before the parts take the store over
    costs = folder / f"{domain}_{seed}.jsonl"
    if not costs.exists():
        attribute(load_spec(whole._file or "", ["evaluate.domain=[]"]), "all", seed).write(costs)  # no gains are used
    with_columns(costs, seed, ROOT / "specs" / (REAL if domain == REAL else "tables/data") / "general.jsonl")
    graph = {f"no_{arm}": {"op": "drop_costly", "from": "source", "by": column} for arm, column in BY.items()}
    methods = {arm: {"method": "sft", "data": f"no_{arm}"} for arm in BY}
    values = {"costs": json.dumps(str(costs)), "graph": json.dumps(graph), "methods": json.dumps(methods)}
    parts = spec_of(PARTS, folder / f"{domain}_{seed}_parts.yaml", domain=domain, seed=seed, **values)
    store = run(parts, ["refine", "train", "evaluate"])
    found += table_lines.lines(parts, ROOT, domain, seed)
    for line in (line for line in found if line["seed"] is not None):
        rows = store.examples("source" if line["method"] == "all" else f"no_{line['method']}")
        line["before"] = {column: round(fmean(row.meta[column] for row in rows), 5) for column in FORECASTS}
    table_lines.write(NAME, found)


def with_columns(costs: Path, seed: int, general: Path) -> None:
    """Adds what the other choices go by."""
    rows = [json.loads(line) for line in costs.read_text("utf-8").splitlines()]
    encoder, known = Encoder(), [json.loads(line) for line in general.read_text("utf-8").splitlines()]
    centre = encoder.encode([str(next(iter(row.values()))) for row in known]).mean(0)
    near = encoder.encode([row["messages"][-1]["content"] for row in rows]) @ (centre / np.linalg.norm(centre))
    for row, cosine in zip(rows, near, strict=True):
        chance = int(digest([seed, row["row"]], 12), 16) / 16**12
        words = len(row["messages"][-1]["content"].split())
        row |= {"words": words, "distance": 1 - float(cosine), "chance": chance}
    costs.write_text("".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows), "utf-8")


def against(known: list[table_lines.Line]) -> str:
    """The costliest tenth against every other choice, paired by seed and item."""
    domains = sorted({line["domain"] for line in known})
    domains = domains if len(domains) > 1 else []
    parts = [(known, "domain"), (known, "general")]
    parts += [([line for line in known if line["domain"] == domain], "general") for domain in domains]
    rows = [["costly vs", "domain", "general", *(f"general, {domain}" for domain in domains)]]
    rows.append(["---", *["---:"] * len(parts)])
    for other in ("all", *list(BY)[1:]):
        found = [contrast(lines, {"costly": 1.0, other: -1.0}, of) for lines, of in parts]
        rows.append([other, *(table_pages.percent(each, sign=True) if each else "" for each in found)])
    return "\nDifferences in points, paired by seed and item:\n\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)


def tables(known: list[table_lines.Line]) -> str:
    methods = json.dumps({arm: {"method": "sft"} for arm in ("all", *BY)})
    last = spec_of(WHOLE, ROOT / "runs" / "attribution" / "page.yaml", domain=known[0]["domain"], seed=0)
    shown = load_spec(last._file or "", [f"train.methods={methods}", "report.baseline=random"])
    return table_pages.page("attribution", shown, known) + "\n" + against(known)


def forecasts(known: list[table_lines.Line]) -> str:
    """Whether the rows' mean of a column ranks the choices as their forgetting does. A choice counts once."""
    arms = ("all", *BY)
    forgotten = [contrast(known, {table_lines.BASE: 1.0, arm: -1.0}, "general").value for arm in arms]
    text = "\nThe forecast: the choices ranked by their rows' mean, and by the general skill that they then lost.\n\n"
    text += "| known before training | Spearman [95%] | p | choices |\n|---|---:|---:|---:|\n"
    for column, name in FORECASTS.items():
        before = [fmean(line["before"][column] for line in known if line["method"] == arm) for arm in arms]
        rank = ranked(before, np.round(forgotten, 9))
        text += f"| {name} | {numbers.decimal_interval(rank.spearman, *rank.interval)} | {rank.p:.2f} | {rank.n} |\n"
    return text


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--domains", nargs="+", default=["clinic", "workshop", "harbor"])
    parser.add_argument("--seeds", nargs="+", type=int, default=[0, 1, 2, 3, 4])
    parser.add_argument("--minutes", type=float, default=60)
    args = parser.parse_args()
    until = time.monotonic() + 60 * args.minutes
    for seed, domain in ((seed, domain) for seed in args.seeds for domain in args.domains):
        standing = {e["method"] for e in table_lines.read(NAME) if (e["domain"], e["seed"]) == (domain, seed)}
        if standing != {"all", *BY} and time.monotonic() < until:
            piece(domain, seed)
    known = table_lines.read(NAME)
    real, lab = ([line for line in known if (line["domain"] == REAL) == which] for which in (True, False))
    PAGE.write_text(HEAD + tables(lab) + (REAL_HEAD + tables(real) + forecasts(real) if real else ""), "utf-8")


if __name__ == "__main__":
    main()
