"""A plain TRL script with AnchorCallback, beside the recipe at the same settings (results/own_trainer.md).

    python -m tests.bench.one_command short FOLDER intents.csv    # the recipe and plain SFT
    python -m tests.bench.own_trainer FOLDER/short                # resumes after any stop
    python -m tests.bench.own_trainer --table

The script takes the recipe's rows, measured rate, steps and schedule. Its rate is not damped, and its order of rows is
TRL's. Per-item scores go into results/own_trainer.json.
"""

import argparse
import json
from contextlib import chdir
from pathlib import Path

import refinery
from evals.compare.estimates import count_items
from evals.compare.items import BASE
from reports.gather.rows import gather
from reports.numbers import points_interval, score_interval
from tests.bench.forgetting import format_scores
from tests.bench.forgetting_scores import estimate_change, estimate_score, select_panels, to_panels
from tests.bench.forgetting_tables import markdown
from trainers.steering.pace import COOLDOWN, WARMUP

RESULTS = Path(__file__).parent / "results" / "own_trainer.json"
TITLES = {"sft": "plain SFT, at its own rate", "anchored": "anchored SFT", "callback": "TRL with the callback"}
OUT = Path("callback")


def train_with_trl(model, examples, manifest):
    import torch
    from datasets import Dataset
    from trl import SFTConfig, SFTTrainer

    params, steps = manifest["params"], manifest["steps"]
    rows = [{"prompt": row.prompt, "completion": [{"role": "assistant", "content": row.response}]} for row in examples]
    args = SFTConfig(
        OUT,
        model_init_kwargs={"dtype": torch.float32},
        bf16=False,
        gradient_checkpointing=False,
        per_device_train_batch_size=params["batch_size"],
        max_steps=steps,
        learning_rate=manifest["learning_rate"],
        lr_scheduler_type="warmup_stable_decay",
        lr_scheduler_kwargs={"num_decay_steps": round(steps * COOLDOWN / (1 + COOLDOWN)), "decay_type": "linear"},
        warmup_steps=WARMUP,
        **{key: params[key] for key in ("adam_beta1", "max_grad_norm", "weight_decay")},
        logging_steps=2,
        save_steps=16,
        save_total_limit=1,
        seed=0,
    )
    trainer = SFTTrainer(model, args, train_dataset=Dataset.from_list(rows))
    trainer.add_callback(refinery.AnchorCallback("anchors.json", kl_rows=params["kl_rows"]))
    trainer.train(resume_from_checkpoint=any(OUT.glob("checkpoint-*")))
    trainer.save_model(OUT / "final")
    trainer.save_state()


def measure_callback():
    overrides = ["evaluate.skill_items=few"]
    spec, store = refinery.load_spec("short.yaml", overrides), refinery.open_store("runs/short")
    manifests = {row["name"]: row["manifest"] for row in store.checkpoints() if row["role"] == "final"}
    if not (OUT / "trainer_state.json").exists():
        refinery.write_anchors(spec.model, "anchors.json")
        examples = [row for row in store.examples("source") if row.split == "train"]
        train_with_trl(spec.model, examples, manifests["anchored"])
    spec = refinery.load_spec("short.yaml", [*overrides, f"checkpoints.callback=[{OUT / 'final'}]"])
    panels = gather(refinery.run(spec, ["evaluate"]), spec).panels
    log = json.loads((OUT / "trainer_state.json").read_text("utf-8"))["log_history"]
    drifts = {step["step"]: step["drift"] for step in log if "drift" in step}
    manifests["callback"] = manifests["anchored"] | {"drift": drifts[max(drifts)]}
    kept = ("steps", "learning_rate", "drift", "versions")
    runs = [{"method": BASE}, *({"method": name} | {key: manifests[name][key] for key in kept} for name in TITLES)]
    return [run | {"seed": 0, "scores": format_scores(panels, run["method"])} for run in runs]


def format_table():
    runs = json.loads(RESULTS.read_text("utf-8"))
    task, skills = (select_panels(to_panels(runs), kind) for kind in ("domain", "general"))
    rows = [
        [
            TITLES[arm := run["method"]],
            f"{run['drift']:.3f}",
            score_interval(estimate_score(task, arm)),
            points_interval(estimate_change(skills, arm, BASE)),
            "" if arm == "anchored" else points_interval(estimate_change(skills, arm, "anchored")),
        ]
        for run in runs[1:]
    ]
    base = f"skills (n {count_items(skills)}), against the base's {estimate_score(skills, BASE).value:.0%}"
    return markdown(["", "drift", f"task (n {count_items(task)})", base, "against anchored SFT"], rows)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, nargs="?")
    parser.add_argument("--table", action="store_true")
    options = parser.parse_args()
    if not options.table:
        with chdir(options.folder):
            runs = measure_callback()
        RESULTS.write_text(json.dumps(runs) + "\n", "utf-8")
    print(format_table())


if __name__ == "__main__":
    main()
