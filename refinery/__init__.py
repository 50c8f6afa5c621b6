"""Refine fine-tuning data, train on it, and prove what the model gained and what it forgot.

From a file of rows to a model, and from a damaged model to a repaired one:

    refinery.run(refinery.init("rows.jsonl", model="HuggingFaceTB/SmolLM2-135M-Instruct"))
    refinery.repair("out/sft", base="HuggingFaceTB/SmolLM2-135M-Instruct", rows="rows.jsonl")

The public API is what `__all__` lists here (docs/python.md) and in refinery.ops, trainers.methods, evals.benchmarks and
reports.sections (docs/extending.md). docs/architecture.md says where things are in the code.
"""

from importlib import import_module
from types import FunctionType
from typing import TYPE_CHECKING, Any

from refinery.errors import UserError, shadowing

if TYPE_CHECKING:
    from pathlib import Path

    from refinery.anchors.callback import AnchorCallback
    from refinery.pipeline.compare import compare, verdict
    from refinery.pipeline.report import report
    from refinery.pipeline.stored_spec import open_store
    from refinery.plan.plan import StepPlan
    from refinery.recipe.external.anchors import write_anchors
    from refinery.recipe.external.evaluation import evaluate
    from refinery.recipe.external.export import export
    from refinery.recipe.external.repair import repair
    from refinery.recipe.finetune import init
    from refinery.recipe.refine.renew import run
    from refinery.recipe.refine.verbs import diagnose, refine, view
    from refinery.records import Example
    from refinery.spec.load import load_spec
    from refinery.spec.plugins import load_plugin
    from refinery.spec.spec import Spec

    def plan(spec: Spec | Path | str) -> list[StepPlan]:
        """Return what a run would do with each source and step, and why. Calls no model and creates no store."""


__version__ = "0.5.0"
__all__ = [
    "AnchorCallback",
    "Example",
    "UserError",
    "compare",
    "diagnose",
    "evaluate",
    "export",
    "init",
    "load_plugin",
    "load_spec",
    "open_store",
    "plan",
    "refine",
    "repair",
    "report",
    "run",
    "verdict",
    "view",
    "write_anchors",
]

WHERE = {
    "AnchorCallback": "refinery.anchors.callback",
    "Example": "refinery.records",
    "compare": "refinery.pipeline.compare",
    "diagnose": "refinery.recipe.refine.verbs",
    "evaluate": "refinery.recipe.external.evaluation",
    "export": "refinery.recipe.external.export",
    "refine": "refinery.recipe.refine.verbs",
    "init": "refinery.recipe.finetune",
    "repair": "refinery.recipe.external.repair",
    "load_plugin": "refinery.spec.plugins",
    "load_spec": "refinery.spec.load",
    "open_store": "refinery.pipeline.stored_spec",
    "report": "refinery.pipeline.report",
    "run": "refinery.recipe.refine.renew",
    "verdict": "refinery.pipeline.compare",
    "view": "refinery.recipe.refine.verbs",
    "write_anchors": "refinery.recipe.external.anchors",
}
"""Loaded on first use, so that the command line starts at once."""


def __getattr__(name: str) -> Any:
    if name == "plan":  # a package that can be called
        return import_module("refinery.plan")
    if name not in WHERE:
        raise AttributeError(f"module 'refinery' has no attribute '{name}'")
    from refinery.versions import needed_by

    with needed_by(f"refinery.{name}"), shadowing.explain_shadowing():
        member = getattr(import_module(WHERE[name]), name)
    if isinstance(member, FunctionType) and any(map(shadowing.find_shadow, shadowing.PACKAGES)):
        return shadowing.explain_shadowing()(member)  # it may import the hidden package later, or never
    return member


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})


shadowing.install()
