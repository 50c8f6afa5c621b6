"""Whether a `rewrite` has a trial. It gets the settings of the steps that it names, so one edit of a filter is
enough."""

from collections.abc import Iterator
from typing import Any

from pydantic import BaseModel, SerializeAsAny

from refinery.spec import catalog
from refinery.spec.auto.survey import Survey
from refinery.spec.raw_rows import FILTERS
from refinery.spec.sections import StepSpec
from refinery.spec.spec import Spec, list_steps_behind
from refinery.spec.yaml import KeyPath

TRIED_OPS = (*FILTERS, "grounding_filter", "faithfulness_filter", "restore_sentences")
MAX_UNTRIED_ROWS = 100
"""A file of this size costs little more than its trial."""


class TrialFilter(BaseModel):
    """One of a trial's steps. Its name and its input are left out, so the rewrite's fingerprint has no cycle."""

    op: str
    version: int
    params: SerializeAsAny[BaseModel]


def choose_trial(spec: Spec, name: str, rows: Survey) -> dict[str, Any] | None:
    """Before training even a small file gets one: a writer that fails then leaves the answers, and the run goes on."""
    if not _list_following_filters(spec, name):
        return None
    is_split = any(step.op == "split_turns" for step in list_steps_behind(spec, name))
    count = rows.scan.answers if is_split else rows.count
    return {} if spec.train or count > MAX_UNTRIED_ROWS else None


def link_trials(spec: Spec) -> Iterator[tuple[KeyPath, str]]:
    """Change `spec` in place, once its `auto` keys are filled in. Yield the place and the message of each mistake."""
    for name, step in spec.graph.items():
        params: Any = step.params
        if step.op != "rewrite" or getattr(params, "trial", None) is None:
            continue
        names = params.trial.steps
        if names is None:
            names = _list_following_filters(spec, name)
        filters = []
        for each in filter(spec.graph.__contains__, names):  # an unknown name is reported with all others
            tried = spec.graph[each]
            if _judges_one_row(tried):
                version = catalog.version(tried.op, tried.params)
                filters.append(TrialFilter(op=tried.op, version=version, params=tried.params))
            else:
                message = f'a trial cannot run "{each}", which is no filter of single rows; leave it out'
                yield ("graph", name, "trial", "steps"), message
        params.trial = params.trial.model_copy(update={"filters": tuple(filters)})


def _list_following_filters(spec: Spec, name: str) -> list[str]:
    """Past a fork, a rewrite that fails on one branch may pass on the other."""
    chain = [name]
    while True:
        readers = [each for each, step in spec.graph.items() if chain[-1] in step.upstream]
        if len(readers) != 1 or readers[0] in chain:
            return chain[1:]
        reader = spec.graph[readers[0]]
        if reader.op not in TRIED_OPS or not _judges_one_row(reader):
            return chain[1:]
        chain += readers


def _judges_one_row(step: StepSpec) -> bool:
    if step.op not in catalog.names(catalog.OPS) or step.op == "rewrite":
        return False
    operation = catalog.operation(step.op)
    return isinstance(step.params, operation.Params) and not (operation.is_table or operation.needs_all(step.params))
