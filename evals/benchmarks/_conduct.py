"""Checks of own benchmarks that ask how a model answers, and not whether it gives the reference."""

import json
from collections.abc import Callable, Mapping
from typing import Any

from evals.benchmarks._tasks import Task, written
from evals.skills.questions import admits_ignorance
from evals.skills.wording import loops
from refinery.checks import manner
from refinery.checks.manner import Manner, is_declining, shows_manner
from refinery.spec.sections import EvaluateSpec, OwnBenchmark

CONDUCT: dict[str, Callable[[Mapping[str, Any], str], bool]] = {
    "manner": lambda doc, text: shows_manner(text, Manner.model_validate_json(doc["manner"])) and not loops(text),
    "declines": lambda doc, text: is_declining(text, json.loads(doc["replies"])),
    "answers": lambda doc, text: bool(text.strip()) and not is_declining(text, json.loads(doc["replies"])),
    "admits": admits_ignorance,
}


def check_conduct(name: str, items: list[dict[str, Any]], own: OwnBenchmark, settings: EvaluateSpec) -> Task:
    """The items lose their references: always giving the commonest one is no baseline here."""
    rule = {"check": own.check, "manner": own.manner.model_dump_json(), "replies": json.dumps(own.replies)}
    items = [each | rule | {"reference": ""} for each in items]
    return written(name, items, score_conduct, ("acc",), settings, metadata={"version": manner.VERSION})


def score_conduct(doc: Mapping[str, Any], text: str) -> dict[str, float]:
    return {"acc": float(CONDUCT[doc["check"]](doc, text))}
