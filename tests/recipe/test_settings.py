"""The settings that docs/recipe.md states are those of the written specs."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

import refinery
from refinery.models.local.devices import Machine
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.pipeline.training.jobs import Jobs
from refinery.plan.outlines import outline_cell
from refinery.recipe.external.repair import write_repair_spec
from refinery.store.store import Store
from tests.cli_tools import call
from tests.recipe.test_writing import labelled, worked, write_rows
from tests.tiny import tiny_model
from tests.trainers.conftest import make_examples

PAGE = (Path(__file__).parents[2] / "docs" / "recipe.md").read_text("utf-8")
CPU, GPU = (Machine(device, 24 * 2**30) for device in ("cpu", "cuda"))


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read_column(title):
    table = re.search(r"(?m)^\| key \| CPU.*\n(?:\|.*\n)+", PAGE)[0]
    head, _, *rows = ([cell.strip(" `") for cell in line.split("|")[1:-1]] for line in table.splitlines())
    return {row[0]: row[head.index(title)] for row in rows}


@pytest.mark.parametrize(("title", "machine"), [("CPU", CPU), ("GPU", GPU), ("the lab", CPU)])
def test_the_manuals_table(title, machine, monkeypatch):
    monkeypatch.setattr("refinery.recipe.fit.find_machine", lambda: machine)
    model, rows = "lab" if title == "the lab" else str(tiny_model()), write_rows("rows.jsonl", labelled(240))
    spec, repair = refinery.init(rows, model), write_repair_spec(model, model, rows=rows)
    recipe, baseline, repaired = (
        dict(each.params) for each in (*reversed(spec.train.methods.values()), repair.train.methods["repaired"])
    )
    holding, shared = ("kl_rows", "mu", "adam_beta1", "max_drift"), ("learning_rate", "schedule", "epochs")
    protecting = "protected_rank", "max_grad_norm"
    written = {key: str(recipe[key]).removesuffix(".0") for key in (*holding, *shared, *protecting)}
    steps = {"general": "own_answers", "rehearsal": "own_openings", "exercises": "own_solutions"}
    for source, step in (steps | {"questions": "own_replies", "harmful": "own_refusals"}).items():
        has_step = step in spec.graph
        written[step] = f"{spec.sources[source].limit} × {spec.graph[step].params.max_tokens}" if has_step else ""
    assert read_column(title) == written | {"max_steps": str(repaired["max_steps"])}
    assert all(baseline[key] == recipe[key] for key in shared)
    assert all(repaired[key] == recipe[key] for key in (*holding[1:], "learning_rate"))
    assert repaired["kl_rows"] == (4 if title == "CPU" else 8)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rows", "batch_size", "epochs", "anchors"),
    [
        (labelled(1000), 8, (1, 9), (56, 169)),
        (labelled(8000), 16, (1, 2), (384, 480)),
        (worked(), 8, (1, 4), (24, 72)),
        ([{"question": f"Where is firm{n}?", "answer": f"Town{n}"} for n in range(120)], 8, (1, 3), (61, 182)),
    ],
)
def test_budget_and_anchors_follow_the_rows(rows, batch_size, epochs, anchors):
    spec = refinery.init(write_rows("rows.jsonl", rows), str(tiny_model()))
    params = spec.train.methods["anchored"].params
    assert (params.batch_size, (params.min_epochs, params.epochs)) == (batch_size, epochs)
    assert (spec.sources["general"].limit, spec.sources["rehearsal"].limit) == anchors


def test_without_the_baseline_only_the_recipe_is_trained():
    command = ["init", write_rows("rows.jsonl", labelled()), "--model", "lab"]
    assert call(*command, "--no-baseline").code == 0
    train = refinery.load_spec("rows.yaml").train
    assert list(train.methods) == train.select.among == ["anchored"]
    assert "--no-baseline" in call(*command).err


@pytest.mark.parametrize(("is_reworded", "read"), [(False, 3), (True, 0)])
def test_validation_is_read_unless_the_answers_are_reworded(is_reworded, read, monkeypatch):
    spec = refinery.init(write_rows("rows.jsonl", labelled()), "lab")
    rows = [row if is_reworded else replace(row, response=row.answer) for row in make_examples()]
    rows[:3] = [replace(row, split="validation") for row in rows[:3]]
    monkeypatch.setattr(RunContext, "examples", lambda *_: rows)
    (job,) = Jobs(spec, RunContext(Store(spec.store_path), "", Progress())).build(outline_cell(spec, "sft", 0, {})).jobs
    assert list(job.validation) == rows[:read]


@pytest.mark.parametrize(
    ("query", "is_read"),
    [
        ("SELECT * FROM source ORDER BY id LIMIT 9", True),
        ("SELECT * REPLACE (upper(answer) AS answer) FROM source", False),
    ],
    ids=["rows left out", "answers edited"],
)
def test_the_sources_validation_rows_end_the_training_on_a_part_of_its_rows(query, is_read):
    source = {"path": write_rows("rows.jsonl", worked()), "split": {"train": 0.75, "validation": 0.25}}
    step = {"op": "sql", "from": "source", "query": query}
    train = {"methods": {"sft": {"method": "sft", "data": "cleaned"}}}
    keys = {"model": "lab", "source": source, "graph": {"cleaned": step}, "train": train}
    Path("spec.yaml").write_text(json.dumps(keys))
    spec = refinery.load_spec("spec.yaml")
    run = RunContext(refinery.run(spec, ["refine"]), "", Progress())
    (job,) = Jobs(spec, run).build(outline_cell(spec, "sft", 0, {})).jobs
    held_out = run.examples(spec, "source", "validation")
    assert held_out and list(job.validation) == (held_out if is_read else [])


@pytest.mark.parametrize(("is_rewritten", "epochs", "trained"), [(True, 5, 2), (True, 1, 1), (False, 5, 5)])
def test_rewritten_epochs_limit_only_rewritten_rows(is_rewritten, epochs, trained, monkeypatch):
    file = refinery.init(write_rows("rows.jsonl", labelled()), "lab")._file
    rows = [row if is_rewritten else replace(row, response=row.answer) for row in make_examples()]
    monkeypatch.setattr(RunContext, "examples", lambda *_: rows)

    def build_job(*keys):
        spec = refinery.load_spec(file, [f"train.defaults.{key}" for key in keys])
        return (
            Jobs(spec, RunContext(Store(spec.store_path), "", Progress()))
            .build(outline_cell(spec, "sft", 0, {}))
            .jobs[0]
        )

    assert build_job(f"epochs={epochs}", "rewritten_epochs=2").params == build_job(f"epochs={trained}").params
