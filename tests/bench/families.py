"""The one command, with no setting of training given, on two families of models and two files.

    python -m tests.bench.families --missing
    python -m tests.bench.families granite-sql FOLDER                  # resumes after any stop
    python -m tests.bench.families smol-intents FOLDER intents.csv     # 240 messages of CLINC150: text, label
    python -m tests.bench.families granite-sql FOLDER --no-baseline    # keeps the stored plain SFT
    python -m tests.bench.families --save smol-sql RUN                 # a run that was made by hand
    python -m tests.bench.families --tables                            # the one in docs/results.md

Per-item scores, the probe's trials and the readings go into results/families/.
"""

import argparse
import csv
import json
import re
from contextlib import chdir
from pathlib import Path
from statistics import median

import refinery
from evals.compare.estimates import count_items
from evals.compare.items import BASE
from refinery.pipeline.stored_spec import spec_of
from refinery.store.store import Store
from reports.gather.rows import gather
from reports.numbers import points_interval, score_interval
from tests.bench.forgetting import describe_training, format_scores
from tests.bench.forgetting_scores import NAMES, estimate_change, estimate_score, select_panels, to_panels
from tests.bench.forgetting_tables import PAGE, markdown
from tests.bench.sql_rows import make_rows

RESULTS = Path(__file__).parent / "results" / "families"
MODELS = {"smol": "HuggingFaceTB/SmolLM2-135M-Instruct", "granite": "ibm-granite/granite-4.0-350m"}
PIECES = {
    "smol-intents": "SmolLM2-135M, intents",
    "smol-sql": "SmolLM2-135M, SQL",
    "granite-intents": "Granite-350M, intents",
    "granite-sql": "Granite-350M, SQL",
    "granite-lora-intents": "Granite-350M with LoRA, intents",
}
TEST_ROWS = {"sql": 120, "intents": 100}
INSTRUCTIONS = {"intents": "Name the intent of this message:"}
MARKED = re.compile(r"(?<=<!-- families -->\n).*?(?=<!-- end -->)", re.DOTALL)


def write_rows(piece, task, folder, intents):
    rows = make_rows(360) if task == "sql" else list(csv.DictReader(intents.read_text("utf-8").splitlines()))
    folder.mkdir(parents=True, exist_ok=True)
    for name, part in {"train": rows[: -TEST_ROWS[task]], "test": rows[-TEST_ROWS[task] :]}.items():
        (folder / f"{piece}-{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in part), "utf-8")


def run_piece(piece, folder, intents, *, baseline):
    """Runs in one folder share their anchors."""
    family, *lora, task = piece.split("-")
    write_rows(piece, task, folder, intents)
    overrides = ["evaluate.skill_items=few", *["train.defaults.lora={merge: false}"] * len(lora)]
    options = {"instruction": INSTRUCTIONS.get(task), "overrides": overrides}
    with chdir(folder):
        spec = refinery.init(f"{piece}-train.jsonl", MODELS[family], baseline=baseline, **options)
        refinery.run(spec)
        save_piece(piece, spec)


def read_piece(piece):
    return [] if piece in list_missing() else json.loads((RESULTS / f"{piece}.json").read_text("utf-8"))


def save_piece(piece, spec):
    data = gather(Store(spec.store_path, read_only=True), spec)
    runs = [{"method": BASE, "seed": 0, "scores": format_scores(data.panels, BASE)}]
    runs += [run for run in read_piece(piece) if run["method"] not in (BASE, *data.trained)]
    for method, (checkpoint,) in data.trained.items():
        metrics = data.metrics[checkpoint["fingerprint"]]
        run = {"method": method, "seed": 0, **describe_training(checkpoint["manifest"])}
        run["readings"] = {name: metrics[name] for name in ("drift", "eval_loss", "eval_exact_match")}
        run["step_seconds"] = round(median(metrics["step_seconds"].values()), 2)
        runs.append(run | {"scores": format_scores(data.panels, method)})
    RESULTS.mkdir(exist_ok=True)
    (RESULTS / f"{piece}.json").write_text(json.dumps(runs) + "\n", "utf-8")


def list_missing():
    return [piece for piece in PIECES if not (RESULTS / f"{piece}.json").exists()]


def format_rows(piece):
    runs = read_piece(piece)
    task, skills = (select_panels(to_panels(runs), kind) for kind in ("domain", "general"))
    base = f"base {estimate_score(skills, BASE).value:.0%}, n {count_items(skills)}"
    yield [f"**{PIECES[piece]}**", "", "", "", f"n {count_items(task)}", base]
    for run in runs[1:]:
        arm, training = run["method"], [f"{run['learning_rate']:.1e}", str(run["steps"]), f"{run['drift']:.3f}"]
        yield [
            NAMES[arm],
            *training,
            score_interval(estimate_score(task, arm)),
            points_interval(estimate_change(skills, arm, BASE)),
        ]


def fill_table(page):
    rows = [row for piece in PIECES if piece not in list_missing() for row in format_rows(piece)]
    return MARKED.sub(
        f"\n{markdown(['', 'rate', 'steps', 'drift', 'task', 'skills, against the base'], rows)}\n\n", page, count=1
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("piece", choices=PIECES, nargs="?")
    parser.add_argument("folder", type=Path, nargs="?", default=Path("runs"))
    parser.add_argument("intents", type=Path, nargs="?", default=Path("intents.csv"))
    for switch in ("--missing", "--save", "--tables", "--no-baseline"):
        parser.add_argument(switch, action="store_true")
    options = parser.parse_args()
    if options.save:
        save_piece(options.piece, spec_of(options.folder, []))
    elif options.piece:
        run_piece(options.piece, options.folder, options.intents, baseline=not options.no_baseline)
    for piece in list_missing() if options.missing else ():
        print(piece)
    if options.tables:
        PAGE.write_text(fill_table(PAGE.read_text("utf-8")), "utf-8")


if __name__ == "__main__":
    main()
