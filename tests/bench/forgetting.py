"""What SmolLM2 learns and forgets under the spec that `refinery init ROWS --model MODEL` writes, and under its rivals.

    python -m tests.bench.forgetting bank:anchored:0 facts:raft:2    # pieces: DOMAIN:METHOD:SEED
    python -m tests.bench.forgetting --all --minutes 60              # begins missing pieces for an hour
    python -m tests.bench.forgetting --tables                        # the page, from stored results

A piece resumes after any stop. Its per-item scores go into results/forgetting/; pieces of different domains or seeds
can run side by side. Run it from a folder that may hold `runs`.
"""

import argparse
import json
import time
from pathlib import Path

import refinery
from refinery.recipe.outline import format_value
from refinery.recipe.repair import write_repair_spec
from refinery.records import digest
from reports.data import is_primary

SPECS = (Path(__file__).parents[2] / "specs").resolve()
RESULTS = Path(__file__).parent / "results" / "forgetting"

DOMAINS = {
    "bank": ("bank/train.jsonl", "smollm2"),
    "facts": ("facts/train.jsonl", "smollm2"),
    "calls": ("smollm2/function_calls.jsonl", "smollm2"),
    "bank360": ("bank/train.jsonl", "HuggingFaceTB/SmolLM2-360M-Instruct"),
}
SHOWN = ["Make a checklist of what to do before leaving for a long journey."]
"""Prompts whose answers are kept, for README."""
THREE, ONE = (0, 1, 2), (0,)
PIECES = {
    "bank": {
        "sft": THREE,
        "anchored": THREE,
        "raft": THREE,
        "replay": ONE,
        "low_rate": ONE,
        "sdft": ONE,
        "repair": ONE,
    },
    "facts": {"sft": THREE, "anchored": THREE, "raft": THREE, "sft_refined": THREE, "replay": ONE, "low_rate": ONE}
    | {"sdft": ONE, "repair": ONE},
    "calls": {"sft": ONE, "anchored": ONE},
    "bank360": {"sft": ONE, "anchored": ONE},
}
GENERAL = [
    "evaluate.general=[free_writing, ifeval, arc_easy]",
    "evaluate.lengths={ifeval: 128}",
    f"evaluate.data={format_value(str(SPECS / 'smollm2'))}",
]
"""IFEval and ARC test what the general prompts do not rehearse."""


def overrides_of(spec, method):
    """The method as the written spec has it, active or commented, with the steps that it may choose from."""
    line = next(
        (line for line in spec._file.read_text().splitlines() if line.lstrip("# ").startswith(f"{method}:")), ""
    )
    written = line.partition(":")[2].partition(" # ")[0]
    shared = spec.train.methods["sft"].params
    more = []
    if method == "low_rate":
        written = format_value({"method": "sft", "learning_rate": shared.learning_rate / 5})
    if method in ("raft", "sdft"):  # they learn more slowly, so validation may take up to twice the steps
        more = [
            f"train.defaults.epochs={2 * shared.epochs}",
            "train.tune={stop_after: [1, 0.75, 0.5]}",
            "train.gate=off",
        ]
    return [f"train.methods={{{method}: {written}}}", f"train.select.among=[{method}]", *more]


def run_piece(domain, method, seed):
    rows, model = SPECS / DOMAINS[domain][0], DOMAINS[domain][1]
    name = f"{domain}-seed{seed}"
    if method == "repair":
        return run_repair(domain, seed, rows, model)
    written = refinery.init(rows, model, to=Path("runs", name))
    overrides = [f"name={name}", f"train.seeds=[{seed}]", *GENERAL, *overrides_of(written, method)]
    store = refinery.run(refinery.load_spec(written._file, overrides), ["refine", "train", "evaluate"])
    for row in store.checkpoints():
        if row["role"] == "base" or (row["role"] == "final" and row["name"] == method):
            save_scores(store, row, domain, row["name"], 0 if row["role"] == "base" else seed)


def run_repair(domain, seed, rows, model):
    """`refinery repair` on plain SFT's weights, as a user runs it; then the chosen weights on the whole benchmarks."""
    run_piece(domain, "sft", seed)
    out = Path("runs", f"{domain}-repair{seed}")
    tuned = Path("runs", f"{domain}-seed{seed}", "models", f"sft-seed{seed}").resolve()
    refinery.run(spec := write_repair_spec(tuned, model, rows=rows, out=out))
    chosen = json.loads((out / "model" / "manifest.json").read_text())
    whole = ["train=null", f"checkpoints={{repair: [{out / 'model'}]}}", "report={}", f"store={out / 'whole.duckdb'}"]
    store = refinery.run(refinery.load_spec(spec._file, [*whole, *GENERAL]), ["evaluate"])
    (row,) = [row for row in store.checkpoints() if row["role"] == "final"]
    save_scores(store, {**row, "manifest": chosen}, domain, "repair", seed)


def save_scores(store, checkpoint, domain, method, seed):
    scores, answers = {}, {}
    for score in filter(is_primary, store.scores(checkpoint["fingerprint"])):
        if score.benchmark in ("test", "heldout", "free_writing", "ifeval", "arc_easy"):
            stored = store.samples(checkpoint["fingerprint"], score.benchmark)
            samples = [each for each in stored if (each.metric, each.fingerprint) == (score.metric, score.fingerprint)]
            samples.sort(key=lambda sample: sample.item)
            benchmark = "domain" if score.benchmark in ("test", "heldout") else score.benchmark
            scores[benchmark] = {"items": digest([each.item for each in samples], 12)}
            scores[benchmark]["right"] = "".join(str(int(each.value)) for each in samples)
            if benchmark == "domain" and domain == "facts":  # the questions on one fact are a cluster
                targets = sorted({each.target for each in samples})  # numbered: references are public data
                scores[benchmark]["clusters"] = [f"{targets.index(each.target):02}" for each in samples]
            answers |= {prompt: each.response for each in samples for prompt in SHOWN if prompt in each.prompt}
    manifest = checkpoint["manifest"]
    result = {key: manifest.get(key) for key in ("name", "steps", "params", "versions")}
    RESULTS.mkdir(parents=True, exist_ok=True)
    path_of(domain, method, seed).write_text(json.dumps({**result, "scores": scores, "answers": answers}) + "\n")


def path_of(domain, method, seed):
    return RESULTS / f"{domain}.{method}.{seed}.json"


def missing_pieces():
    wanted = [
        (domain, method, seed) for domain, own in PIECES.items() for method, seeds in own.items() for seed in seeds
    ]
    return [piece for piece in wanted if not path_of(*piece).exists()]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pieces", nargs="*")
    parser.add_argument("--all", action="store_true")
    parser.add_argument("--minutes", type=float, default=float("inf"))
    parser.add_argument("--tables", action="store_true")
    options = parser.parse_args()
    named = [(domain, method, int(seed)) for domain, method, seed in (each.split(":") for each in options.pieces)]
    end = time.monotonic() + 60 * options.minutes
    for piece in missing_pieces() if options.all else named:
        if time.monotonic() < end:
            run_piece(*piece)
    if options.tables:
        from tests.bench.forgetting_tables import write_tables

        write_tables()


if __name__ == "__main__":
    main()
