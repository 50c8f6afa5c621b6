"""The one command, with no setting given, on a file of each aim. The rows in rows/ are invented and model-written.

    python -m tests.bench.aims smol-ferry FOLDER [--no-baseline] [--set KEY=VALUE]   # resumes after any stop
    python -m tests.bench.aims --tables                                              # the one in docs/aims.md

A FAQ's columns `reworded` and `facts` were written before any run, and the command never sees them. They give a count
that is independent of the verdict: an answer is right if it has each of its `facts`.
"""

import argparse
import csv
import json
import re
from contextlib import chdir
from pathlib import Path

import refinery
from evals.compare.items import BASE
from refinery.store.store import Store
from reports.gather.rows import gather
from tests.bench.families import KEPT, MODELS
from tests.bench.forgetting import format_scores

ROWS, RESULTS = Path(__file__).parent / "rows", Path(__file__).parent / "results" / "aims"
DECLINE = "Sorry, I can only answer questions about the Skerry Line ferry."


def read_rows(name):
    if name == "scope":
        return read_rows("ferry")[::2] + [row | {"answer": DECLINE} for row in read_rows("pirate")[::5]]
    return list(csv.DictReader((ROWS / f"{name}.psv").read_text("utf-8").splitlines(), delimiter="|"))


def write_rows(path, rows, column):
    lines = (json.dumps({"question": row[column], "answer": row["answer"]}) for row in rows if column in row)
    Path(path).write_text("".join(f"{line}\n" for line in lines), "utf-8")


def run_piece(piece, folder, overrides, *, baseline):
    family, name = piece.split("-")
    folder.mkdir(parents=True, exist_ok=True)
    with chdir(folder):
        write_rows(f"{piece}.jsonl", rows := read_rows(name), "question")
        spec = refinery.init(f"{piece}.jsonl", MODELS[family], baseline=baseline)
        if "reworded" in rows[0]:
            write_rows(f"{piece}-ours.jsonl", rows, "reworded")
            ours = f"evaluate.own.ours={{path: {piece}-ours.jsonl, check: key_facts}}"
            overrides = [ours, f"evaluate.other={json.dumps([*spec.evaluate.other, 'ours'])}", *overrides]
        spec = refinery.init(f"{piece}.jsonl", MODELS[family], baseline=baseline, overrides=overrides)
        refinery.run(spec)
        save_piece(piece, spec, rows)


def count_facts(store, checkpoint, benchmark, rows):
    """Return a 1 or a 0 for each answer."""
    facts = {row["answer"]: row["facts"].split(";") for row in rows if "facts" in row}
    sql = "SELECT DISTINCT item, target, response FROM samples WHERE checkpoint = ? AND benchmark = ? ORDER BY item"
    answers = [each for each in store.query(sql, [checkpoint, benchmark]) if each["target"] in facts]

    def has(fact, text):
        return re.search(rf"(?<![\w:]){re.escape(fact)}(?![\d:])", text, re.IGNORECASE)

    return "".join(str(int(all(has(fact, each["response"]) for fact in facts[each["target"]]))) for each in answers)


def save_piece(piece, spec, rows):
    data = gather(Store(spec.store_path, read_only=True), spec)
    runs = [{"method": BASE, "seed": 0, "scores": format_scores(data.panels, BASE)}]
    for method, (checkpoint,) in data.trained.items():
        counts = {name: count_facts(data.store, checkpoint["fingerprint"], name, rows) for name in ("recall", "ours")}
        print(method, {name: f"{marks.count('1')} of {len(marks)}" for name, marks in counts.items()})
        run = {"method": method, "seed": 0, **{key: checkpoint["manifest"][key] for key in KEPT}}
        runs.append(run | {"counts": counts, "scores": format_scores(data.panels, method)})
    RESULTS.mkdir(exist_ok=True)
    (RESULTS / f"{piece}.json").write_text(json.dumps(runs) + "\n", "utf-8")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("piece", nargs="?")
    parser.add_argument("folder", type=Path, nargs="?", default=Path("runs"))
    parser.add_argument("--set", action="append", default=[])
    for switch in ("--tables", "--no-baseline"):
        parser.add_argument(switch, action="store_true")
    options = parser.parse_args()
    if options.piece:
        run_piece(options.piece, options.folder, options.set, baseline=not options.no_baseline)


if __name__ == "__main__":
    main()
