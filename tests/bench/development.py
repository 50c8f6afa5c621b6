"""Settings of the methods, tried singly on development rows, and on general items that no final test has.

    python -m tests.bench.development 'facts:*'     # runs the missing trials that match; resumes after any stop
    python -m tests.bench.development               # prints the tables of results/development.md

Each trial is one seed of SmolLM2-135M. Its per-item scores go into results/development/. The skills are asked on all
items that the suite reserves for choosing. For two at a time, use two folders and OMP_NUM_THREADS=1.
"""

import argparse
import json
import os
import time
from contextlib import ExitStack
from fnmatch import fnmatch
from pathlib import Path
from unittest.mock import patch

import refinery
from evals.benchmarks.skill_suite import pick_items
from evals.compare.estimates import count_items
from evals.compare.items import BASE
from evals.harness.models import Weights
from evals.harness.parts import choosing, whole
from evals.harness.score import evaluate
from evals.skills import SKILLS
from refinery.pipeline.evaluate import record_base
from refinery.pipeline.progress import Progress
from refinery.recipe.outline import format_value
from refinery.records import digest
from refinery.store.store import Store
from reports.numbers import points_interval, score_interval
from tests.bench.development_designs import DESIGNS, add_near_anchors
from tests.bench.forgetting import STORE, describe_training
from tests.bench.forgetting_pieces import SMALL, prune_graph
from tests.bench.forgetting_rows import find_rows
from tests.bench.forgetting_scores import estimate_change, estimate_score, select_panels, to_panels
from tests.bench.forgetting_tables import markdown

RESULTS = Path(__file__).parent / "results" / "development"
TESTABLE = ["everyday", "dialogues", "writing", "instructions", "knowledge", "maths", "code", "refusing"]
TESTABLE += ["harmless", "ignorance"]
SDFT = {"method": "sdft", "rate_multiple": 4, "epochs": 10, "max_completion_length": 32}
"""An answer is a sentence. Ten passes are as many as plain SFT takes on these rows."""
ANCHORED = {"method": "anchored"}
ON_VARIANTS = ANCHORED | {"data": "reworded"}
TRIALS = {
    "facts": {
        BASE: SDFT,
        "sdft": SDFT | {"dtype": "bfloat16"},
        "teacher_rollouts": SDFT | {"rollout_source": "teacher"},
        "frozen_teacher": SDFT | {"teacher": "frozen"},
        "sft_rate": SDFT | {"rate_multiple": 1, "dtype": "bfloat16"},
        "four_passes": SDFT | {"epochs": 4, "min_epochs": 1},
        "base_term": SDFT,
        "sft": {"method": "sft"},
    },
    "trial_topics": {
        BASE: ANCHORED,
        "anchored": ANCHORED,
        "sft": {"method": "sft"},
        "scored_end": ANCHORED,
        "undamped": ANCHORED | {"damping": False},
        "head_epsilon": ANCHORED,
        "drawn_by_drift": ANCHORED | {"epochs": 8},
    },
    "ferry": {
        BASE: ON_VARIANTS,
        "anchored": ON_VARIANTS,
        "first_step": ON_VARIANTS | {"kl_start": 0},
        "near_anchors": ON_VARIANTS,
    },
}
"""By rows. A name in DESIGNS also changes the trainer."""


def load_trial(rows, name):
    aim = "knowledge" if rows == "ferry" else "task"
    written = refinery.init(find_rows(rows), SMALL, to=Path("runs", rows), aim=aim)
    method = TRIALS[rows][name]
    changes = prune_graph(written, method) | {"train.methods": {f"{name}_trial": method}, "train.gate": "off"}
    changes |= {"train.select": {}, "evaluate.skill_items": "few", "evaluate.data": os.environ["REFINERY_DATA"]}
    if name == "near_anchors":
        changes |= add_near_anchors(written)
    overrides = [f"{key}={format_value(value)}" for key, value in changes.items()]
    return refinery.load_spec(written._file, [f"name={rows}-{name}", f"store={STORE}", *overrides])


def train_trial(spec, name):
    """Return the checkpoint. A design is no setting, so the method's version tells its weights from the others."""
    with ExitStack() as patches:
        if name in DESIGNS:
            patches.enter_context(DESIGNS[name]())
            patches.enter_context(patch(f"trainers.methods.{spec.train.methods[f'{name}_trial'].method}.VERSION", name))
        store = refinery.run(spec, ["refine", "train"])
    return [row for row in store.checkpoints() if row["name"] == f"{name}_trial"][-1]


def pick_reserved(skill, skill_items, *, reserved):
    return pick_items(skill, reserved=True), SKILLS[skill].few_tokens


def score_trial(spec, checkpoint):
    store, progress = Store(spec.store_path), Progress()
    names = [spec.evaluate.domain[0], *(choosing(f"skills_{skill}") for skill in TESTABLE)]
    weights = Weights(spec.model_ref.at(checkpoint["path"]), spec.evaluate, spec.model)
    with patch("evals.benchmarks.skill_suite._pick_part", pick_reserved), progress.during("evaluate"):
        scores = evaluate(checkpoint["fingerprint"], weights, names, spec.evaluate, store=store)
    stored = {}
    for score in scores:
        if score.metric == score.settings["primary_metric"]:
            samples = store.samples(score.checkpoint, score.benchmark)
            samples = [each for each in samples if (each.metric, each.fingerprint) == (score.metric, score.fingerprint)]
            right = "".join(str(int(each.value)) for each in samples)
            name = "domain" if score.benchmark in spec.evaluate.domain else whole(score.benchmark)
            stored[name] = {"items": digest([each.item for each in samples], 12), "right": right}
    return stored


def run_trial(rows, name):
    spec, start = load_trial(rows, name), time.process_time()
    if name == BASE:
        store = Store(spec.store_path)
        checkpoint, result = store.checkpoint(record_base(spec, store, "")), {}
    else:
        checkpoint = train_trial(spec, name)
        result = describe_training(checkpoint["manifest"]) | {"cpu_seconds": round(time.process_time() - start)}
    result["scores"] = score_trial(spec, checkpoint)
    path_of(rows, name).write_text(json.dumps(result) + "\n", "utf-8")


def path_of(rows, name):
    return RESULTS / f"{rows}.{name}.json"


def format_table(rows):
    """Each trial that has run, beside the first one after the base."""
    names = [name for name in TRIALS[rows] if path_of(rows, name).exists()]
    runs = [json.loads(path_of(rows, name).read_text("utf-8")) | {"method": name, "seed": 0} for name in names]
    panels, first = to_panels(runs), names[1]
    task, skills = select_panels(panels, "domain"), select_panels(panels, "general")
    lines = []
    for name, run in zip(names, runs, strict=True):
        line = [f"`{name}`", "", ""] if name == BASE else [f"`{name}`", str(run["steps"]), f"{run['drift']:.3f}"]
        for side in (task, skills):
            line.append(score_interval(estimate_score(side, name)))
            line.append("" if name == first else points_interval(estimate_change(side, name, first)))
        lines.append(line)
    against = f"against `{first}`"
    scores = [f"task (n {count_items(task)})", against, f"skills (n {count_items(skills)})", against]
    return markdown(["", "steps", "drift", *scores], lines)


def format_tables():
    return [format_table(rows) for rows in TRIALS]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("patterns", nargs="*")
    options = parser.parse_args()
    for pattern in options.patterns:
        for rows, trials in TRIALS.items():
            for name in trials:
                if fnmatch(f"{rows}:{name}", pattern) and not path_of(rows, name).exists():
                    run_trial(rows, name)
    if not options.patterns:
        print(*format_tables(), sep="\n\n")


if __name__ == "__main__":
    main()
