"""Refine fine-tuning data, train on it, and prove what the model gained and what it forgot.

From a file of rows to a model, and from a damaged model to a repaired one:

    refinery.run(refinery.init("rows.jsonl", model="HuggingFaceTB/SmolLM2-135M-Instruct"))
    refinery.repair("out/sft", base="HuggingFaceTB/SmolLM2-135M-Instruct", rows="rows.jsonl")

From Python, with what `refinery init quickstart` wrote:

    import refinery

    spec = refinery.load_spec("quickstart.yaml")
    print(*refinery.plan(spec), sep="\\n")              # what a run would do with each step, and why
    store = refinery.run(spec)                         # stages=["refine"] makes only the rows; what stands is skipped
    store.df("fused")                                  # a step's rows as a data frame, or store.examples("fused")
    print(refinery.compare(store, "sft_raw", "raft"))  # item by item; a notebook shows a table
    refinery.report(spec, "report/")                   # a notebook shows the page

The packages of refinery/, each of which imports only what stands above it:

    checks, store          whether two answers agree; the one file that holds all that was made
    data, models           rows in and out of files; who writes, scores and embeds text
    spec                   the YAML file, checked as a whole
    ops                    operations on rows, one file each
    graph                  runs the steps of a spec, their rows on a cluster too
    diagnostics, plan      how the answers of two steps differ; what a run would do
    pipeline               refine, train, evaluate and report
    recipe                 writes the spec for a file of rows, and the one that repairs a checkpoint
    cli                    the same as commands

Beside it lie trainers/ (rows to checkpoints), evals/ (checkpoints to scores and differences) and reports/. The first
lines of their `__init__.py` say what each file in them does.

A row is read in data/sources.py, passes the steps in graph/run_step.py and is kept by store/outcomes.py. From there
pipeline/train.py hands it to a training (trainers/train.py), and store/history.py to the report.

Where to look for

    a row's prompt and answer                   data/turns.py
    a request that is sent again (HTTP 429)     models/servers.py
    what makes a step run again                 graph/run_step.py (`bring_up`), by the fingerprints of graph/steps.py
    what makes a training run again             trainers/job.py
    defaults                                    trainers/params.py, spec/sections.py, and the file of each operation
    whether an answer is right                  checks/
    losses                                      trainers/losses/
    intervals of a comparison                   evals/stats/crossing.py
    a message about a mistake in a spec         spec/check_rows.py, spec/check_stages.py
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from refinery import old_names

if TYPE_CHECKING:
    from refinery.pipeline.compare import compare
    from refinery.pipeline.report import report
    from refinery.pipeline.run import run
    from refinery.pipeline.stored_spec import open_store
    from refinery.pipeline.view import view
    from refinery.plan.plan import plan
    from refinery.recipe.finetune import init
    from refinery.recipe.repair import repair
    from refinery.records import Example
    from refinery.spec.load import load_spec

__all__ = ["Example", "compare", "init", "load_spec", "open_store", "plan", "repair", "report", "run", "view"]

WHERE = {
    "Example": "refinery.records",
    "compare": "refinery.pipeline.compare",
    "init": "refinery.recipe.finetune",
    "repair": "refinery.recipe.repair",
    "load_spec": "refinery.spec.load",
    "open_store": "refinery.pipeline.stored_spec",
    "report": "refinery.pipeline.report",
    "run": "refinery.pipeline.run",
    "view": "refinery.pipeline.view",
}
"""Loaded on first use, so that the command line starts at once."""


def __getattr__(name: str) -> Any:
    if name == "plan":  # a package that can be called
        return import_module("refinery.plan")
    if name not in WHERE:
        raise AttributeError(f"module 'refinery' has no attribute '{name}'")
    from refinery.versions import needed_by

    with needed_by(f"refinery.{name}"):
        return getattr(import_module(WHERE[name]), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})


old_names.install()
