"""Training and evaluation of a real model on a processor beside TRL's and lm-eval's own, each side a process.

    python -m tests.bench.real_model_speed [--steps 3] [--passes 2] [train] [evaluate]

The model, the rows and the items are those of specs/smollm2.yaml: 16 rows a step, each side the same rows in the same
order. Tokens are those of prompts and answers, without padding. Two sides leave out savings of our SFT, to show what
each is worth. A run replaces the stored figures of the sides that it measures.
"""

import argparse
import itertools
import json
import resource
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from statistics import median
from typing import Any

from refinery.data.public.samples import draw_if_missing
from refinery.records import SOURCE, digest

ROOT = Path(__file__).parent.parent.parent
OUT = Path(__file__).parent / "results" / "real_model_speed.json"
MODEL, BATCH = "HuggingFaceTB/SmolLM2-135M-Instruct", 16
LEFT_OUT = {
    "sft, one padded batch": ("_common", "_plant_trees", "_groups"),
    "sft, no shared prefix": ("_common", "_plant_trees"),
}
SIDES = ("TRL SFT", *LEFT_OUT, "sft", "raft", "sdft")
EVALUATIONS = {"ranking": "multiple_choice", "writing": "generate_until"}


# ---- training


def job_of(method: str, steps: int, folder: Path) -> Any:
    from refinery.graph.steps import readings
    from refinery.spec.catalog import METHODS, module
    from refinery.spec.load import load_spec
    from refinery.store.store import Store
    from trainers.job import TrainJob

    spec = load_spec(ROOT / "specs" / "smollm2.yaml")
    with readings(spec, Store(folder / "s.duckdb"), None) as read:
        found = [each.example for each in read[SOURCE].outcomes()]
    assert spec.train
    values = {**spec.train.defaults, "max_steps": steps, "learning_rate": 5e-5, "batch_size": BATCH}
    params = module(METHODS, method).Params
    return TrainJob(
        name=method,
        method=method,
        params=params(**{key: value for key, value in values.items() if key in params.model_fields}),
        seed=0,
        model=MODEL,
        examples=[example for example in found if example and example.split == "train"],
        data_fingerprint=digest("bench"),
        out=folder,
        base_identity="bench",
    )


def ours(method: str, steps: int, folder: Path) -> Any:
    from trainers.job import directory
    from trainers.train import _prepare, _trainer

    job = job_of(method, steps, folder)
    return _trainer(_prepare(job, directory(job)), directory(job), None)[0]


def theirs(steps: int, folder: Path) -> Any:
    """TRL's SFTTrainer with its own padding, on our tokens."""
    import torch
    from transformers import AutoModelForCausalLM
    from trl import SFTConfig, SFTTrainer

    like = ours("sft", steps, folder)
    config = SFTConfig(
        str(folder / "trl"), per_device_train_batch_size=BATCH, max_steps=steps, learning_rate=5e-5, logging_steps=1,
        report_to=[], disable_tqdm=True, save_strategy="no", max_length=None, use_cpu=True, bf16=False,
        gradient_checkpointing=False, dataset_kwargs={"skip_prepare_dataset": True},
    )  # fmt: skip

    class InOrder(SFTTrainer):
        def _get_train_sampler(self, dataset: Any = None) -> Any:
            return like.places

    model = AutoModelForCausalLM.from_pretrained(MODEL, dtype=torch.float32)
    trainer = InOrder(
        model=model, args=config, train_dataset=like.train_dataset, processing_class=like.processing_class
    )
    trainer.places = like.places
    like.model = None
    return trainer


def one_side(name: str, steps: int) -> dict[str, Any]:
    """Seconds and tokens of each step after the first, which also warms up, and the peak memory in GB, ours beside what
    `refinery train --plan` says of it."""
    from transformers import TrainerCallback

    from refinery.models.local import passes

    idle = {"_common": lambda *_: 0, "_groups": lambda _, rows, *__: [list(rows)], "_plant_trees": lambda *_: []}
    for saving in LEFT_OUT.get(name, ()):
        assert hasattr(passes, saving)
        setattr(passes, saving, idle[saving])
    name = name.partition(",")[0]
    with tempfile.TemporaryDirectory() as folder:
        trainer = theirs(steps, Path(folder)) if name == "TRL SFT" else ours(name, steps, Path(folder))
        trainer.args.save_strategy = "no"
        ended: list[float] = []
        parts: list[dict[str, float]] = []

        class Watch(TrainerCallback):
            def on_step_end(self, *_: Any, **__: Any) -> None:
                ended.append(time.perf_counter())
                parts.append({part: round(spent, 2) for part, spent in getattr(trainer, "spent", {}).items()})

        trainer.add_callback(Watch())
        trainer.train()
        rows = getattr(trainer, "train_dataset", None)
        tokens = [
            sum(len(rows[place]["input_ids"]) for place in trainer.places[at * BATCH : (at + 1) * BATCH])
            for at in range(1, steps)
            if "input_ids" in getattr(rows, "column_names", ())
        ]
    seconds = [round(later - earlier, 2) for earlier, later in itertools.pairwise(ended)]
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1e6
    found = {"seconds": seconds, "parts": parts[1:], "tokens": tokens, "peak_gb": round(peak, 2)}
    if name != "TRL SFT":
        from refinery.cli.train_plan import measure_job

        with tempfile.TemporaryDirectory() as folder:
            found["estimated_gb"] = round(measure_job(job_of(name, steps, Path(folder)))["memory"] / 1e9, 2)
    return found


# ---- evaluation


def task(kind: str, folder: Path) -> Path:
    """A task file that both sides run on the same items."""
    asked = {
        "multiple_choice": ("arc/arc_easy_test.jsonl", "{{query}}", "acc", {"doc_to_choice": "choices"}, "gold"),
        "generate_until": ("openfunctions/test.jsonl", "{{instruction}}", "exact_match", {}, "{{output}}"),
    }
    file, text, metric, more, target = asked[kind]
    draw_if_missing(ROOT / "specs" / "smollm2" / file)
    written = {
        "task": f"speed_{kind}", "dataset_path": "json", "test_split": "test", "output_type": kind, **more,
        "dataset_kwargs": {"data_files": {"test": str(ROOT / "specs" / "smollm2" / file)}},
        "doc_to_text": text, "doc_to_target": target,
        "metric_list": [{"metric": metric, "aggregation": "mean", "higher_is_better": True}],
    }  # fmt: skip
    if kind == "generate_until":
        written["generation_kwargs"] = {"until": ["\n\n"], "do_sample": False, "max_gen_toks": 48}
    path = folder / f"speed_{kind}.yaml"
    path.write_text(json.dumps(written))
    return path


def evaluated(kind: str) -> dict[str, Any]:
    """Seconds of both whole processes, and their scores, which must be equal."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        file = task(kind, folder)
        spec = {"name": "speed", "model": MODEL, "store": f"{folder}/s.duckdb", "source": {"lab": "clinic"}}
        spec["evaluate"] = {"general": [{"task": str(file)}], "dtype": "float32", "batch_size": 16, "movement": 0}
        (folder / "spec.yaml").write_text(json.dumps(spec))
        began = time.perf_counter()
        command = [sys.executable, "-m", "refinery", "run", f"{folder}/spec.yaml", "--stage", "evaluate"]
        subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
        mine = time.perf_counter() - began
        command = [sys.executable, "-m", "lm_eval", "--model", "hf", "--tasks", f"speed_{kind}", "--device", "cpu"]
        command += ["--model_args", f"pretrained={MODEL},dtype=float32", "--batch_size", "16", "--apply_chat_template"]
        command += ["--include_path", str(folder), "--log_samples", "--output_path", f"{folder}/out"]
        began = time.perf_counter()
        subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
        lm_eval = time.perf_counter() - began
        results = json.loads(next((folder / "out").rglob("results*.json")).read_text())["results"][f"speed_{kind}"]
        from refinery.store.store import Store

        store = Store(folder / "s.duckdb", read_only=True)
        score = next(each for each in store.scores() if each.metric in ("acc", "exact_match"))
        expected = next(value for key, value in results.items() if key.startswith(("acc,", "exact_match,")))
        assert abs(score.value - expected) < 1e-9, (score.value, expected)
        found = {"ours": round(mine, 1), "lm_eval": round(lm_eval, 1), "score": score.value, "n": score.n}
        if kind == "generate_until":  # the base gets none right, so equal scores would say little
            logged = next((folder / "out").rglob("samples*.jsonl")).read_text().strip().split("\n")
            texts = Counter(json.loads(line)["resps"][0][0] for line in logged)
            found["equal_texts"] = (texts & Counter(each.response for each in store.samples(score.checkpoint))).total()
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", nargs="*", default=["train", "evaluate"])
    parser.add_argument("--steps", type=int, default=3)
    parser.add_argument("--passes", type=int, default=2)
    parser.add_argument("--side")
    args = parser.parse_args()
    if args.side:
        return print("FOUND", json.dumps(one_side(args.side, args.steps)))
    found: dict[str, list[Any]] = {}
    for _ in range(args.passes):
        for side in SIDES if "train" in args.what else ():
            command = [sys.executable, "-m", "tests.bench.real_model_speed", "--side", side, "--steps", str(args.steps)]
            told = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout
            line = next(line for line in told.splitlines() if line.startswith("FOUND"))
            found.setdefault(side, []).append(json.loads(line.removeprefix("FOUND ")))
            print(side, found[side][-1], flush=True)
        for name, kind in EVALUATIONS.items() if "evaluate" in args.what else ():
            found.setdefault(name, []).append(evaluated(kind))
            print(name, found[name][-1], flush=True)
    before = json.loads(OUT.read_text()) if OUT.exists() else {}
    OUT.write_text(json.dumps(before | found, indent=1) + "\n")
    middle = {side: median(s for one in found[side] for s in one["seconds"]) for side in SIDES if side in found}
    for side, seconds in middle.items():
        print(
            f"{side}: {seconds:.1f} s a step, {seconds / middle['sft']:.2f} of our SFT, {found[side][0]['peak_gb']} GB"
        )


if __name__ == "__main__":
    main()
