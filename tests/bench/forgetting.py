"""What a model learns and forgets under the spec that `refinery init ROWS --model MODEL` writes, and under its rivals.

    python -m tests.bench.forgetting --missing                 # the pieces still to run, as DOMAIN:ARM:SEED
    python -m tests.bench.forgetting 'bank:*' --minutes 60     # begins missing pieces that match, for an hour
    python -m tests.bench.forgetting --tables                  # the tables of docs/results.md, and the charts

A piece resumes after any stop. Its per-item scores go into results/forgetting/. The pieces that are run from one folder
share the store in its `runs`, and so the base's scores; for two at a time, use two folders and OMP_NUM_THREADS=1.
Dolly and the public benchmarks are read from the folder in REFINERY_DATA.
"""

import argparse
import json
import os
import re
import resource
import shutil
import time
from dataclasses import replace
from datetime import date
from fnmatch import fnmatch
from pathlib import Path
from unittest.mock import patch

import refinery
from evals.benchmarks import public_skills
from evals.compare import items
from evals.compare.items import BASE
from evals.harness.models import Shelf, Weights
from evals.harness.score import evaluate
from evals.skills import EVERYDAY
from refinery.anchors.file import FIRST_TOKEN_SHARE
from refinery.pipeline.evaluate import record_base
from refinery.pipeline.progress import Progress
from refinery.pipeline.stored_spec import spec_of
from refinery.recipe.external.repair import write_repair_spec
from refinery.records import digest
from refinery.store.store import Store
from reports.data import VALIDATION
from reports.gather.rows import gather
from reports.sections.gate import read_teacher_check
from reports.sections.methods import time_arm
from tests.bench.forgetting_chart import draw_charts
from tests.bench.forgetting_pieces import (
    DEFAULT_ARMS,
    DOMAINS,
    PIECES,
    PUBLIC_ITEMS,
    SMOLLM3,
    Piece,
    fix_repair,
    fix_settings,
    list_overrides,
)
from tests.bench.forgetting_rows import find_rows
from tests.bench.forgetting_scores import RESULTS
from tests.bench.forgetting_tables import write_tables
from trainers.named_paths import read_delivered

STORE = Path("runs", "refinery.duckdb")
STAGES = ["refine", "train", "evaluate"]
KEPT = ("steps", "ending", "learning_rate", "rate_probe", "back_offs", "drift", "params", "versions")
ROUND_TOKENS = 32
"""Room for a sentence around the answer, which counts if the answer is in it."""
TEMPLATE_DATE = date(2027, 1, 1)
"""SmolLM3's chat template writes the date, and a piece that resumes days later must get the same prompts."""
SHOWN_REWRITES, SHOWN_QUESTION = 10, "why is the sky blue"


def write_spec(piece, rows, model, folder):
    """Return the spec as the command writes it, and the overrides that make it the piece's."""
    domain, rewrite = DOMAINS[piece.domain], True if piece.arm.endswith("_refined") else None
    fixed = [*domain.overrides, *fix_settings(domain)]
    options = {"to": folder, "rewrite": rewrite, "overrides": fixed, "aim": domain.aim, "writer": domain.writer}
    written = refinery.init(find_rows(rows), model, **options)
    data = [f"evaluate.data={data}" for data in [os.environ.get("REFINERY_DATA")] if data]
    return written._file, [*data, *fixed, *list_overrides(piece, written)]


def name_run(piece):
    return "-".join(map(str, piece))


def load_piece(piece, more=()):
    """`more`: further overrides."""
    domain, folder = DOMAINS[piece.domain], Path("runs", piece.domain + "-refined" * piece.arm.endswith("_refined"))
    file, overrides = write_spec(piece, domain.rows, domain.model, folder)
    return refinery.load_spec(file, [f"name={name_run(piece)}", f"store={STORE}", *overrides, *more])


def load_round(piece, rows, model, more=()):
    """A round has a store of its own, since the next one looks for the earlier rows beside its model."""
    name = f"{name_run(piece)}-{rows}"
    file, overrides = write_spec(piece, rows, model, Path("runs", f"{name}-spec"))
    return refinery.load_spec(file, [f"name={name}", f"store={Path('runs', name, STORE.name)}", *overrides, *more])


def run_piece(piece, more=()):
    """Return the piece's spec and the checkpoint that was scored."""
    domain, start = DOMAINS[piece.domain], time.monotonic()
    if domain.is_timed and STORE.exists():
        raise SystemExit(f"{piece} is timed: run it by itself in an empty folder, with an empty XDG_CACHE_HOME")
    if piece.arm == "repair":
        _, tuned = run_piece(piece._replace(arm="sft"), more)
        spec = load_repair(piece, tuned["path"], [*fix_repair(domain), *more])
    else:
        spec = load_piece(piece, more)
    data, chosen = run_to_choice(spec)
    data = replace(data, checkpoints={chosen: data.checkpoints[chosen][-1:]})  # an earlier seed only tuned
    save_method(piece, data, chosen, read_cost(start) if domain.is_timed else {})
    return spec, data.checkpoints[chosen][0]


def load_repair(piece, tuned, overrides):
    domain, out = DOMAINS[piece.domain], Path("runs", name_run(piece))
    overrides = [f"train.seeds=[{piece.seed}]", *overrides]
    return write_repair_spec(tuned, domain.model, rows=find_rows(domain.rows), out=out, overrides=overrides)


def run_to_choice(spec):
    store = refinery.run(spec, STAGES)
    (chosen,) = [row["method"] for row in store.choices(spec.point.id) if row["chosen"]]
    return gather(store, spec), chosen


def repair_beside(piece, tuned, compared):
    """Repair as the command does, and test as the spec `compared` does."""
    same = [f"evaluate.{key}={getattr(compared.evaluate, key)}" for key in ("max_tokens", "dtype", "skill_items")]
    save_method(piece, *run_to_choice(load_repair(piece, tuned, [*same, *DOMAINS[piece.domain].overrides])))


def run_compared(piece):
    """Run every arm and seed of the piece's domain."""
    domain, folder = DOMAINS[piece.domain], Path("runs", piece.domain)
    options = {"aim": domain.aim, "writer": domain.writer}
    # a rewriter brings its control, and repair is a command of its own
    methods = [arm for arm in domain.seeds if not arm.endswith("_prompted") and arm != "repair"]
    options |= {} if methods == DEFAULT_ARMS else {"methods": methods, "seeds": max(domain.seeds.values())}
    precision = ["models.writer.dtype=bfloat16"] * (domain.writer == SMOLLM3)
    written = refinery.init(find_rows(domain.rows), domain.model, to=folder, **options)
    spec = refinery.load_spec(written._file, [f"store={STORE}", *precision, *domain.overrides])
    data = gather(refinery.run(spec), spec)
    for arm, checkpoints in data.checkpoints.items():
        for seed, checkpoint in enumerate(checkpoints):
            alone = replace(data, checkpoints={arm: [checkpoint]})
            save_method(Piece(piece.domain, arm, seed), alone, arm, {"arm_seconds": round(time_arm(alone, arm))})
    for seed in range(domain.seeds.get("repair", 0)):
        repair_beside(Piece(piece.domain, "repair", seed), data.checkpoints["sft"][seed]["path"], spec)


def run_apart(piece):
    """Score one model alone: a large one and its base then need not share a machine."""
    spec = load_piece(piece._replace(arm="anchored") if piece.arm == BASE else piece)
    if piece.arm == BASE:
        store, described = Store(spec.store_path), {}
        checkpoint = store.checkpoint(record_base(spec, store, ""))
    else:
        store = refinery.run(spec, ["refine", "train"])
        (chosen,) = [row["checkpoint"] for row in store.choices(spec.point.id) if row["chosen"]]
        checkpoint = store.checkpoint(chosen)
        described = describe_training(checkpoint["manifest"])
    scores = score_checkpoint(spec, store, checkpoint, DOMAINS[piece.domain].skill_items)
    save_result(piece, described | {"scores": scores})


def score_checkpoint(spec, store, checkpoint, skill_items):
    # as general ones, the skills that this model has lost would be left out as not testable
    kinds = dict.fromkeys(spec.evaluate.domain, "domain") | dict.fromkeys(spec.evaluate.general, "other")
    shelf, progress = Shelf(), Progress()
    options = {"store": store, "select": spec.train.select, "progress": progress.requests}
    for names, limit in ((spec.evaluate.domain, None), (spec.evaluate.general, skill_items)):
        settings = spec.evaluate.model_copy(update={"limit": limit})
        weights = Weights(spec.model_ref.at(checkpoint["path"]), settings, spec.model, shelf)
        sizes = limit and dict.fromkeys(names, limit)  # a staged skill would stop at the items of a mean
        with progress.during("evaluate"):
            evaluate(checkpoint["fingerprint"], weights, names, settings, sizes=sizes, **options)
    arm = items.arm(store, checkpoint["name"], [checkpoint])
    return format_scores(items.read([arm], kinds).found, arm.name)


def read_cost(start):
    peak = max(resource.getrusage(who).ru_maxrss for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    processor = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text("utf-8"))
    machine = {"cores": len(os.sched_getaffinity(0)), "processor": processor and processor[1]}
    return {"seconds": round(time.monotonic() - start), "peak_gib": round(peak / 2**20, 1), **machine}


def run_rounds(piece, more=()):
    """Each file is learnt by the model that the one before left. All are scored beside the first base, since a round's
    own test leaves out the skills that its base has already lost."""
    domain, folders = DOMAINS[piece.domain], {}
    model = domain.model
    for rows in (*domain.earlier, domain.rows):
        spec = load_round(piece, rows, model, more)
        refinery.run(spec, ["refine", "train"])
        model = folders[rows] = str(Path("runs", spec.name, "model"))
    out = Path("runs", f"{piece.domain}-scores")
    out.mkdir(exist_ok=True)
    tests = [shutil.copyfile(find_rows(rows).with_name("test.jsonl"), out / f"{rows}.jsonl") for rows in folders]
    overrides = [*domain.overrides, f"evaluate.max_tokens={ROUND_TOKENS}"]
    options = {"domain": tests, "general": "skills", "out": out, "force": True, "overrides": overrides}
    store = refinery.evaluate([f"after_{rows}={folder}" for rows, folder in folders.items()], domain.model, **options)
    data, rounds = gather(store, spec_of(out, [])), []
    for rows, folder in folders.items():
        panels = read_panels(data, f"after_{rows}", dict.fromkeys(domain.earlier, "other"))
        manifest = read_delivered(Path(folder))
        rounds.append(describe_training(manifest) | {"scores": format_scores(panels, f"after_{rows}")})
    save_scores(piece, panels, f"after_{domain.rows}", rounds[-1] | {"earlier": rounds[:-1]})


def save_method(piece, data, method, cost=()):
    save_scores(piece, read_panels(data, method), method, describe_run(data, method) | dict(cost))


def read_panels(data, method, other_kinds=()):
    checkpoint = data.checkpoints[method][0]
    arms = [items.arm(data.store, BASE, [data.base]), items.arm(data.store, method, [checkpoint])]
    kinds = dict.fromkeys(data.spec.evaluate.domain, "domain") | {each.benchmark: each.kind for each in data.panels}
    kinds |= dict.fromkeys(data.spec.evaluate.other, "other")
    return items.read(arms, kinds | dict(other_kinds)).found


def save_scores(piece, panels, method, described):
    save_result(Piece(piece.domain, BASE, 0), {"scores": format_scores(panels, BASE)})
    save_result(piece, described | {"scores": format_scores(panels, method)})


def format_scores(panels, arm):
    """The items are named by a digest, and their clusters by numbers: both may hold public data."""
    scores = {}
    for panel in panels:
        name = panel.benchmark if panel.kind != "domain" else "domain" if panel.higher_is_better else "domain_loss"
        (values,), stored = panel.values[arm], {"items": digest(panel.items, 12)}
        if set(values) <= {0, 1}:
            stored["right"] = "".join(str(int(value)) for value in values)
        else:
            stored["values"] = [round(float(value), 4) for value in values]
        if panel.kind == "domain" and 10 < len(set(panel.targets)) <= len(values) / 2:  # the questions on one fact
            stored["clusters"] = [f"{sorted(set(panel.targets)).index(target):02}" for target in panel.targets]
        scores[name] = stored
    return scores


def describe_training(manifest):
    return {key: manifest.get(key) for key in KEPT}


def describe_run(data, method):
    """Return its settings, the candidates that validation chose from, and what became of the rows."""
    checkpoint, trials = data.checkpoints[method][0], [trial for trial in data.trials if trial.method == method]
    result = {"name": checkpoint["manifest"].get("name"), **describe_training(checkpoint["manifest"])}
    result["logged"] = checkpoint["manifest"].get("final")
    result["validation"] = [[trial.params, round(trial.scores[VALIDATION].value, 4)] for trial in trials]
    measures = read_teacher_check(data, checkpoint).items()
    result["teacher"] = {name: [row[key] for key in ("value", "low", "high", "n")] for name, row in measures}
    samples = data.store.samples(checkpoint["fingerprint"], EVERYDAY)
    result["answer"] = next((each.response for each in samples if SHOWN_QUESTION in each.prompt), None)
    result["funnel"] = {step.name: step.counts for step in data.steps}
    own = [found for name, found in data.rewriters.items() if name in ("writer", f"{method}_rewriter")]
    for _, metrics in own:
        result["writer"] = {
            name: {step: round(value, 3) for step, value in sorted(by_step.items())}
            for name, by_step in metrics.items()
            if name.startswith(("reward", "heldout", "zero_variance"))
        }
    for step in (step for step in data.steps if step.name == "written"):
        result["rewrites"] = list(map(mask_fact, data.store.examples(step.fingerprint)[:SHOWN_REWRITES]))
    return result


def mask_fact(row):
    """Return a row's first rewrite without its fact, which is public data; None if no rewrite ended in time."""
    text = row.response.replace(row.meta["fact"], "SUBJECT").replace(row.answer, "ANSWER")
    return None if row.fell_back else text


def path_of(piece):
    return RESULTS / f"{piece.domain}.{piece.arm}.{piece.seed}.json"


def save_result(piece, result):
    path_of(piece).write_text(json.dumps(result) + "\n", "utf-8")


def list_missing():
    return [piece for piece in PIECES if not path_of(piece).exists()]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("patterns", nargs="*")
    parser.add_argument("--missing", action="store_true")
    parser.add_argument("--minutes", type=float, default=float("inf"))
    parser.add_argument("--tables", action="store_true")
    options = parser.parse_args()
    public_skills.SIZE = PUBLIC_ITEMS  # `evaluate.limit` would also shorten the task and our own skills
    end = time.monotonic() + 60 * options.minutes
    for pattern in options.patterns:
        for piece in PIECES:
            if fnmatch(str(piece), pattern) and piece in list_missing() and time.monotonic() < end:
                domain = DOMAINS[piece.domain]
                with (
                    patch("transformers.utils.chat_template_utils.datetime", now=lambda: TEMPLATE_DATE),
                    patch(
                        "trainers.methods.anchored.FIRST_TOKEN_SHARE", 0 if piece.arm == "even" else FIRST_TOKEN_SHARE
                    ),
                ):
                    ways = {run_compared: domain.is_compared, run_rounds: domain.earlier, run_apart: domain.skill_items}
                    next((way for way, applies in ways.items() if applies), run_piece)(piece)
    for piece in list_missing() if options.missing else ():
        print(piece)
    if options.tables:
        write_tables()
        draw_charts()


if __name__ == "__main__":
    main()
