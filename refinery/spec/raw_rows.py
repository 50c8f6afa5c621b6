"""Steps on raw rows, whose response is still the reference because no step before them writes text.

A filter's defaults are made for rewrites: a text that fails gives way to the reference. On raw rows that would put back
the very text that failed, so there a filter drops the row. Keys that a spec sets are never changed.
"""

import re
from collections.abc import Collection, Mapping
from graphlib import CycleError, TopologicalSorter
from typing import Any

from pydantic import BaseModel

from refinery.params import varied
from refinery.spec import catalog
from refinery.spec.sections import StepSpec

FILTERS = ("length_filter", "lexical_filter", "language_filter", "semantic_filter", "check_answer", "judge")
KEEP_TEXT = (
    *(*FILTERS, "grounding_filter", "faithfulness_filter"),
    *("deduplicate", "drop_costly", "sample", "split", "mix", "export"),
)
"""Our ops that pass on the responses that they get; any other op says so with KEEPS_TEXT."""
ANSWER = "{{ answer }}"


def find_raw_steps(graph: Mapping[str, StepSpec], sources: Collection[str]) -> list[str]:
    """Return the steps that get only raw rows."""
    try:
        order = list(TopologicalSorter({name: step.upstream for name, step in graph.items()}).static_order())
    except CycleError:  # reported when the spec is checked
        return []
    raw, steps = set(sources), []
    for name in order:
        if name in graph and raw.issuperset(graph[name].upstream):
            steps.append(name)
            raw.update([name] if _keeps_text(graph[name]) else [])
    return steps


def _keeps_text(step: StepSpec) -> bool:
    if step.op == "sql":
        query = getattr(step.params, "query", "")
        named = {name.lower() for name in re.findall(r'(?i)\bAS\s+"?(answer|response|candidates)\b', query)}
        return all(re.search(rf'(?i)\(\s*(\w+\.)?"?{name}\b', query) for name in named)  # edited, not replaced
    if step.op == "generate":
        return getattr(step.params, "into", "response") != "response"
    return step.op in KEEP_TEXT or (step.op in catalog.names(catalog.OPS) and catalog.operation(step.op).KEEPS_TEXT)


def _compares_with_itself(op: str, params: Any) -> bool:
    """Whether the step measures a text against the reference, which for a raw row is that text."""
    if op == "check_answer":
        return params.of == ANSWER and params.kind not in ("json_schema", "regex") and params.prompt is None
    bounds = ("min_ratio", "max_ratio", "min_rouge_l", "max_rouge_l", "max_copied")
    measures = op == "semantic_filter" or any(getattr(params, name, None) is not None for name in bounds)
    return op in FILTERS and measures and params.against == ANSWER


def with_raw_defaults(step: StepSpec) -> BaseModel:
    """Return the parameters of a step on raw rows, with the defaults for those."""
    params: Any = step.params
    if step.op not in catalog.names(catalog.OPS):
        return step.params
    operation = catalog.operation(step.op)
    if not isinstance(params, operation.Params):
        return step.params
    defaults = dict(operation.raw_defaults(params)) if operation.raw_defaults else {}
    rejects = step.op in FILTERS and (step.op != "judge" or getattr(params, "min_score", None) is not None)
    if rejects and not _compares_with_itself(step.op, params):
        defaults["fallback"] = "drop"
    defaults = {key: value for key, value in defaults.items() if key not in params.model_fields_set}
    try:
        return varied(params, defaults) if defaults else step.params
    except ValueError:  # the parameters as written are wrong, which has been reported
        return step.params


def note_raw_step(step: StepSpec) -> list[str]:
    """Return what to know about a filter on raw rows."""
    params: Any = step.params
    if step.op not in FILTERS or (step.op == "judge" and params.min_score is None):
        return []
    notes = []
    if _compares_with_itself(step.op, params):
        key = "of" if step.op == "check_answer" else "against"
        notes.append(f"no step before it rewrites, so each answer is compared with itself; set `{key}` to a column")
    elif params.fallback == "answer":
        notes.append("no step before it rewrites, so a row that fails keeps its text; `fallback: drop` takes it out")
    if step.op == "lexical_filter" and params.unless_given and params.bans:
        notes.append("`unless_given` lets every raw row pass, since its reference is its text; set it to false")
    return notes
