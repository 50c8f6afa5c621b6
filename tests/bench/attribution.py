"""What is saved by leaving a tenth of the training rows out: the costliest by `refinery attribute`, or others.

    python -m tests.bench.attribution [--domains clinic workshop harbor] [--seeds 0 1 2] [--minutes 60]

On each domain of the lab and for each seed, plain SFT on all rows; then on all but a tenth: the rows that push most
towards what was lost (`costly`), the least likely ones under the base, the longest, those farthest in meaning from
general rows, and any. Each training and each choice is of that seed alone. Lines go to results/attribution.jsonl as for
long tables (tests/bench/table_lines.py), the page beside it is made of them; what stands there is not run again.
"""

import argparse
import json
import time
from pathlib import Path

import numpy as np

from refinery.models.encoder import Encoder
from refinery.pipeline.attribute import attribute
from refinery.pipeline.run import run
from refinery.records import digest
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from tests.bench import table_lines, table_pages
from tests.bench.table_figures import contrast

ROOT = Path(__file__).parent.parent.parent
NAME = "../attribution"
"""From the folder of the long tables."""
PAGE = ROOT / "tests" / "bench" / "results" / "attribution.md"
BY = {"costly": "cost", "unlikely": "loss", "longest": "words", "distant": "distance", "random": "chance"}
"""Training to the column by which its tenth goes."""
TRAINED = """
  seeds: [{seed}]
  gate: off
  defaults: {{epochs: 10, batch_size: 16, max_length: 256, learning_rate: 8e-4}}
evaluate:
  domain: [lab_{domain}]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96
  movement: 0
store: runs/attribution_{domain}/refinery.duckdb # one a domain, so that its base is asked once
"""
WHOLE = """
name: attribution_{domain}_{seed}
source: {{lab: {domain}, split: {{train: 0.7, validation: 0.3, by: case}}}}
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

Made by `python -m tests.bench.attribution`: plain SFT on the lab's domains, on all rows and without a tenth of them.
costly: the tenth with the highest `cost` by `refinery attribute`; unlikely: the highest loss under the base; longest:
the longest answers; distant: the farthest in meaning from general rows; random: any tenth, the baseline.

"""


def spec_of(text: str, path: Path, **values: object) -> Spec:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text((text + TRAINED).format(**values), "utf-8")
    return load_spec(path)


def piece(domain: str, seed: int, standing: set[str]) -> None:
    """`standing`: its trainings that have a line."""
    folder = ROOT / "runs" / "attribution"
    whole = spec_of(WHOLE, folder / f"{domain}_{seed}.yaml", domain=domain, seed=seed)
    run(whole, ["refine", "train", "evaluate"])
    table_lines.write(NAME, table_lines.lines(whole, ROOT, domain, seed))  # before the parts take the store over
    if standing >= {*BY}:
        return
    costs = folder / f"{domain}_{seed}.jsonl"
    attribute(whole, "all", seed).write(costs)
    with_columns(costs, seed)
    graph = {f"no_{arm}": {"op": "drop_costly", "from": "source", "by": column} for arm, column in BY.items()}
    methods = {arm: {"method": "sft", "data": f"no_{arm}"} for arm in BY}
    values = {"costs": json.dumps(str(costs)), "graph": json.dumps(graph), "methods": json.dumps(methods)}
    parts = spec_of(PARTS, folder / f"{domain}_{seed}_parts.yaml", domain=domain, seed=seed, **values)
    run(parts, ["refine", "train", "evaluate"])
    table_lines.write(NAME, table_lines.lines(parts, ROOT, domain, seed))


def with_columns(costs: Path, seed: int) -> None:
    """Adds what the other choices go by."""
    rows = [json.loads(line) for line in costs.read_text("utf-8").splitlines()]
    general = ROOT / "specs" / "tables" / "data" / "general.jsonl"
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
    parts = [(known, "domain"), (known, "general")]
    parts += [([line for line in known if line["domain"] == domain], "general") for domain in domains]
    rows = [["costly less", "domain", "general", *(f"general, {domain}" for domain in domains)]]
    rows.append(["---", *["---:"] * len(parts)])
    for other in ("all", *list(BY)[1:]):
        found = [contrast(lines, {"costly": 1.0, other: -1.0}, of) for lines, of in parts]
        rows.append([other, *(table_pages.percent(each, sign=True) if each else "" for each in found)])
    return "\nDifferences in points, paired by seed and item:\n\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)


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
            piece(domain, seed, standing)
    known = table_lines.read(NAME)
    methods = json.dumps({arm: {"method": "sft"} for arm in ("all", *BY)})
    last = spec_of(WHOLE, ROOT / "runs" / "attribution" / "page.yaml", domain="clinic", seed=0)
    shown = load_spec(last._file or "", [f"train.methods={methods}", "report.baseline=random"])
    PAGE.write_text(HEAD + table_pages.page("attribution", shown, known) + "\n" + against(known), "utf-8")


if __name__ == "__main__":
    main()
