"""Fill in `evaluate`: which benchmarks test the source's rows, and how answers are marked."""

from functools import partial
from typing import Any

from refinery.records import SOURCE
from refinery.spec import catalog
from refinery.spec.auto import measures
from refinery.spec.auto.anchors import RECIPE
from refinery.spec.auto.resolver import Resolver
from refinery.spec.auto.survey import Survey
from refinery.spec.sections import HELDOUT, RECALL, REWORDED, EvaluateSpec, OwnBenchmark
from refinery.spec.spec import Spec

MAX_RECALLED = 500


def resolve_benchmarks(resolver: Resolver) -> None:
    if (evaluate := resolver.spec.evaluate) is None:
        return
    recall = resolver.choose(("evaluate", "own"), partial(_choose_recall, resolver, evaluate))
    for name, keys in recall.items():
        evaluate.own.setdefault(name, OwnBenchmark.model_validate(keys))
    named = resolver.choose(("evaluate", "benchmarks"), partial(_choose_names, resolver, evaluate, list(recall)))
    for part, names in named.items():
        setattr(evaluate, part, list(names))
    for name, own in evaluate.own.items():
        if name not in recall:
            resolver.fill(("evaluate", "own", name), own, partial(_choose_for_own, resolver, evaluate, own))


def resolve_scoring(resolver: Resolver) -> None:
    if evaluate := resolver.spec.evaluate:
        resolver.fill(("evaluate",), evaluate, partial(_choose_scoring, resolver, evaluate))


def _find_learnt_rows(resolver: Resolver) -> Survey | None:
    """None if the spec trains nothing, or its source has prompts alone."""
    rows = resolver.survey(SOURCE) if resolver.spec.train else None
    return rows if rows and not rows.source.shipped and len(rows.evidence.classes) > 1 else None


def _tests_general_alone(spec: Spec, evaluate: EvaluateSpec) -> bool:
    """The spec itself holds no row out and names what to test, and no delivery depends on a score for the task."""
    if spec.train is None or spec.source is None or not evaluate.general:
        return False
    is_split_chosen = "train" in spec.auto_values.get(f"{SOURCE}.split", {})
    if is_split_chosen or spec.source.split.train != 1:
        return False
    has_recipe = any(method.method == RECIPE for method in spec.train.methods.values())
    return not (has_recipe or spec.train.select.among)


def _is_domain_open(spec: Spec, evaluate: EvaluateSpec) -> bool:
    return "domain" in evaluate.list_open_keys() and not _tests_general_alone(spec, evaluate)


def _choose_recall(resolver: Resolver, evaluate: EvaluateSpec) -> dict[str, Any]:
    """Define the benchmarks for rows that are all learnt: a held-out wording of each, and the rows themselves."""
    is_open = _is_domain_open(resolver.spec, evaluate)
    named = [name for name in evaluate.domain if name.startswith((RECALL, REWORDED)) and name not in evaluate.own]
    rows = _find_learnt_rows(resolver) if is_open or named else None
    if rows is None or (is_open and rows.count_splits(rows.source.split)["test"]):
        return {}
    checks = measures.choose_measures(rows, has_judge=bool(evaluate.judge), asks_trained_facts=True)
    own = {}
    for name, step in resolver.spec.graph.items():
        if step.op == "reword" and getattr(step.params, "hold_out", False):
            own[REWORDED] = {"step": name, "check": next(iter(checks.values()))}
    asked = {"step": SOURCE, "split": "train", "limit": MAX_RECALLED, **measures.choose_items(rows)}
    if evaluate.references:
        asked["references"] = evaluate.references
    for ending, check in checks.items():
        own[RECALL + ending] = {"check": check, **asked}
    return {name: keys for name, keys in own.items() if is_open or name in named}


def _choose_names(resolver: Resolver, evaluate: EvaluateSpec, recall: list[str]) -> dict[str, Any]:
    chosen: dict[str, Any] = {}
    open_keys = evaluate.list_open_keys()
    if "domain" in open_keys and "general" in open_keys and resolver.spec.train:
        chosen["general"] = measures.list_general(is_lab_model=resolver.is_lab_model)
    if _is_domain_open(resolver.spec, evaluate) and (rows := _find_learnt_rows(resolver)):
        chosen["domain"] = recall or _list_heldout(resolver.spec, rows, evaluate)
    elif HELDOUT in evaluate.domain and (rows := resolver.survey(SOURCE)) and not rows.source.shipped:
        suited = _list_heldout(resolver.spec, rows, evaluate)
        if HELDOUT not in suited:  # no rule can mark these answers
            others = [name for name in evaluate.domain if name != HELDOUT and name not in suited]
            chosen["domain"] = [*suited, *others]
    return chosen


def _list_heldout(spec: Spec, rows: Survey, evaluate: EvaluateSpec) -> list[str]:
    if evaluate.check or (spec.train and spec.train.select.model_fields_set & {"check", "of"}):
        return [HELDOUT]
    checks = measures.choose_measures(rows, has_judge=bool(evaluate.judge), asks_trained_facts=False)
    server = spec.models.get(evaluate.backend)
    if server and not server.scores_text and len(checks) > 1:
        checks.pop("_loss")
    return [HELDOUT + ending for ending in checks]


def _choose_for_own(resolver: Resolver, evaluate: EvaluateSpec, own: OwnBenchmark) -> dict[str, Any]:
    benchmark = catalog.module(catalog.BENCHMARKS, "own")
    if benchmark.ranks(own):
        return {}
    rows = resolver.survey(own.step) if own.step else resolver.survey_source(benchmark.read_as_source(own))
    if rows is None or rows.source.shipped:
        return {}
    check = rows.answers.rule or ("judge" if evaluate.judge else "similarity")
    return {"check": check, **measures.choose_items(rows)}


def _choose_scoring(resolver: Resolver, evaluate: EvaluateSpec) -> dict[str, Any]:
    spec, chosen = resolver.spec, dict[str, Any]()
    select = spec.train.select if spec.train else None
    has_verdict = bool(select and select.among)
    if has_verdict or spec.report.comparisons:  # neither uses it, and on a CPU it takes minutes
        chosen["movement"] = 0
    has_suite = any(name.startswith("skills") for name in evaluate.general)
    if has_verdict and has_suite and evaluate.backend == "transformers":  # an engine would start anew for each stage
        chosen["skill_items"] = "staged"
    benchmarks = [*evaluate.domain, *evaluate.general]
    asks_rows = select or any(name.startswith(HELDOUT) for name in benchmarks)
    rows = resolver.survey(SOURCE) if asks_rows else None
    if rows is None or rows.source.shipped:
        return chosen
    if HELDOUT in benchmarks:
        has_rule = select is not None and "check" not in select.list_open_keys()
        chosen["check"] = select.check if select and has_rule else rows.find_rule(select.of if select else None)
    return chosen | measures.choose_items(rows) | {"max_tokens": measures.choose_answer_tokens(rows)}
