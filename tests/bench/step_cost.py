"""How long a step of the recipe takes beside one of plain SFT, on the files of `families`.

    python -m tests.bench.step_cost granite-sql FOLDER                 # shares the anchors of `families` in FOLDER
    python -m tests.bench.step_cost smol-intents FOLDER intents.csv
    python -m tests.bench.step_cost                                    # the table in results/speed.md

Two processes take turns after every step, so that a machine whose speed varies slows both alike. The steps are a run's
first, in which no anchor is drawn again.
"""

import json
import multiprocessing
import os
import sys
import time
from contextlib import chdir
from pathlib import Path
from statistics import fmean

import yaml

import refinery
from tests.bench.families import INSTRUCTIONS, MODELS, PIECES, write_rows
from tests.bench.forgetting_tables import markdown

RESULTS = Path(__file__).parent / "results" / "step_cost.json"
STEPS = {"smol-intents": 48, "smol-sql": 16, "granite-intents": 16, "granite-sql": 16}
"""They follow one that is not timed."""
METHODS = ("sft", "anchored")


def time_steps(spec_file, method, steps, own_turn, other_turn, results):
    from torch.optim.optimizer import register_optimizer_step_post_hook

    seconds, started = [], None

    def pass_turn(*_):
        nonlocal started
        if started is None:
            results.put(None)
        else:
            seconds.append(round(time.monotonic() - started, 2))
            other_turn.release()
        if len(seconds) == steps:
            results.put((method, seconds))
            os._exit(0)  # an orderly end would save the weights while the other is timed
        own_turn.acquire()
        started = time.monotonic()

    register_optimizer_step_post_hook(pass_turn)
    refinery.run(refinery.load_spec(isolate_method(spec_file, method)), ["refine", "train"])


def isolate_method(spec_file, method):
    """Without the probe and the readings, which both methods have alike."""
    spec, name = yaml.safe_load(Path(spec_file).read_text("utf-8")), f"{Path(spec_file).stem}-{method}"
    defaults = spec["train"]["defaults"] | {"learning_rate": 1e-6, "schedule": "constant", "drift_prompts": None}
    alone = {method: spec["train"]["methods"][method] | {"max_drift": None}}
    spec |= {"name": name, "train": {"data": spec["train"]["data"], "defaults": defaults, "methods": alone}}
    Path(f"{name}.yaml").write_text(yaml.safe_dump(spec, sort_keys=False), "utf-8")
    return f"{name}.yaml"


def measure_piece(piece, folder, intents):
    family, task = piece.split("-")
    write_rows(piece, task, folder, intents)
    with chdir(folder):
        spec = refinery.init(f"{piece}-train.jsonl", MODELS[family], instruction=INSTRUCTIONS.get(task))
        context = multiprocessing.get_context("spawn")
        turns, results = [context.Semaphore(0) for _ in METHODS], context.SimpleQueue()
        for method, own, other in zip(METHODS, turns, reversed(turns), strict=True):
            context.Process(target=time_steps, args=(spec._file, method, STEPS[piece], own, other, results)).start()
            results.get()
        turns[0].release()
        return {"kl_rows": spec.train.methods["anchored"].params.kl_rows, **dict(results.get() for _ in METHODS)}


def format_table():
    rows = []
    for piece, run in json.loads(RESULTS.read_text("utf-8")).items():
        plain, recipe = (fmean(run[method]) for method in METHODS)
        times = f"{plain:.1f}", f"{recipe:.1f}", f"{recipe / plain:.2f}"
        rows.append([PIECES[piece], str(run["kl_rows"]), str(len(run["sft"])), *times])
    return markdown(["", "`kl_rows`", "steps", "plain SFT, s", "anchored SFT, s", "ratio"], rows)


if __name__ == "__main__":
    if sys.argv[1:]:
        piece, folder, *intents = sys.argv[1:]
        measured = {piece: measure_piece(piece, Path(folder), Path(*intents))}
        stored = json.loads(RESULTS.read_text("utf-8")) if RESULTS.exists() else {}
        RESULTS.write_text(json.dumps(stored | measured) + "\n", "utf-8")
    print(format_table())
