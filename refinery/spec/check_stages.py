"""Cross-checks of training, evaluation and report: the steps, models, benchmarks and files they name exist, and the
methods accept the grid's values."""

from collections.abc import Iterator
from pathlib import Path

from pydantic import ValidationError

from refinery.data import files
from refinery.data.public.samples import draw_if_missing
from refinery.data.settings import SourceSpec
from refinery.errors import UserError, did_you_mean
from refinery.models.settings import ModelSpec
from refinery.models.weights import no_weights
from refinery.params import varied
from refinery.records import SOURCE
from refinery.spec import catalog, task_files
from refinery.spec.additions import Benchmark
from refinery.spec.check_rows import (
    EXAMPLE_FIELDS,
    Columns,
    check_params,
    check_template,
    unknown_model,
    unknown_rows,
)
from refinery.spec.draft import Draft
from refinery.spec.messages import explain
from refinery.spec.removed_keys import REMOVED_SECTIONS
from refinery.spec.sections import EvaluateSpec, MethodSpec
from refinery.spec.spec import Spec
from refinery.spec.words import hint, hint_addition, key_hint
from refinery.spec.yaml import KeyPath

SERVED = "models."
"""Prefix of a served model's name under `checkpoints`."""

HERE = ("transformers", "vllm")
"""The values of `evaluate.backend` that do not refer to an entry under `models`."""


def check(draft: Draft, columns: Columns) -> None:
    """Report every mistake in these sections to the draft."""
    _checkpoints(draft)
    _rewriters(draft, columns)
    if draft.spec.train:
        _train(draft, columns)
    if draft.spec.evaluate:
        _evaluate(draft)
    for place, message in _servers(draft.spec):
        draft.add(place, message)
    _report(draft)


def _checkpoints(draft: Draft) -> None:
    """Check the checkpoints trained elsewhere."""
    spec = draft.spec
    for name, paths in spec.checkpoints.items():
        if spec.train and name in spec.train.methods:
            draft.add(("checkpoints", name), f'"{name}" is already the name of a method', key=True)
        if not paths:
            draft.add(("checkpoints", name), "name at least one folder of weights")
        for number, path in enumerate(paths):
            if not path.startswith(SERVED) and (message := no_weights(path)):
                draft.add(("checkpoints", name, number), message)


def _rewriters(draft: Draft, columns: Columns) -> None:
    for name, rewriter in draft.spec.rewriters.items():
        path: KeyPath = ("rewriters", name)
        draft.check_name((*path, "data"), "step", rewriter.data, draft.rows)
        if draft.is_broken(*path, "method"):
            continue
        if not catalog.method(rewriter.method).REWRITES:
            draft.add((*path, "method"), f"{rewriter.method} trains the spec's model: put it under train.methods")
        if draft.spec.models[name].from_ is None:
            draft.add(
                path, f"models.{name} is another model: add `from: {name}` there, or rename this rewriter", key=True
            )
        _params(draft, path, rewriter, columns)


def _train(draft: Draft, columns: Columns) -> None:
    train = draft.spec.train
    assert train is not None
    draft.check_name(("train", "data"), "step", train.data, draft.rows)
    for name, method in train.methods.items():
        path: KeyPath = ("train", "methods", name)
        if method.data != train.data:
            draft.check_name((*path, "data"), "step", method.data, draft.rows)
        if not draft.is_broken(*path, "method"):
            if catalog.method(method.method).REWRITES:
                message = f"{method.method} trains a model that writes data: put it under rewriters"
                draft.add((*path, "method"), message)
            _params(draft, path, method, columns)
            if (init := getattr(method.params, "init", None)) and (wrong := no_weights(init)):
                draft.add((*path, "init"), wrong)
            teacher = getattr(getattr(method.params, "teacher", None), "model", None)
            server = draft.spec.served_teacher(teacher) if teacher else None
            if teacher and (wrong := method.params.untold(server) if server else no_weights(teacher)):  # type: ignore[attr-defined]
                draft.add((*path, "teacher", "model"), wrong)
    names: list[str] = []
    for number, stage in enumerate(train.stages):
        place: KeyPath = ("train", "stages", number)
        draft.check_name((*place, "data"), "step", stage.data, draft.rows)
        if stage.method is not None:
            draft.check_name((*place, "method"), "method", stage.method, draft.names("train", "methods"))
        if (called := stage.name or stage.data) in names:
            draft.add(place, f'a stage is called "{called}" already; give this one a name', key=True)
        names.append(called)
    if train.stages and train.tune:
        draft.add(("train", "tune"), "a grid and stages do not go together: tune on one stage first", key=True)
    adapters = filter(None, (getattr(method.params, "lora", None) for method in train.methods.values()))
    if train.stages and not all(lora.merge for lora in adapters):
        draft.add(("train", "stages"), "a stage starts from merged weights: leave `merge: false` out of lora", key=True)
    for number, seed in enumerate(train.seeds):
        if seed in train.seeds[:number]:
            draft.add(("train", "seeds", number), f"the seed {seed} is listed twice")
    if train.select.of:
        check_template(draft, ("train", "select", "of"), train.select.of, columns[SOURCE], EXAMPLE_FIELDS)
    if train.tune and draft.spec.source and _lacks_split(draft.spec.source, "validation"):
        draft.add(("train", "tune"), "tuning needs validation rows, but `source.split.validation` is 0", key=True)
    for number, name in enumerate(train.select.among):
        draft.check_name(("train", "select", "among", number), "method", name, draft.names("train", "methods"))
    if train.select.weigh and draft.is_resolved and not train.select.among:
        draft.add(("train", "select"), "weigh chooses one of `among`, in place of `keep`")
    if train.select.by == "judge" and not (draft.spec.evaluate and draft.spec.evaluate.judge):
        draft.add(("train", "select", "by"), "by: judge needs a model's name under evaluate.judge")
    general = draft.spec.evaluate.general if draft.spec.evaluate else []
    if train.select.sets_items_aside and not general and not draft.is_broken("evaluate"):
        key = "keep" if train.select.keep else "weigh"
        draft.add(("train", "select", key), "there are no general benchmarks under evaluate")
    for key in train.defaults:
        fields = {f for m in train.methods.values() for f in type(m.params).model_fields}
        if key not in fields and not any(
            draft.is_broken("train", "methods", m) for m in draft.names("train", "methods")
        ):
            draft.add(("train", "defaults", key), f'no method has "{key}"{hint(key, sorted(fields))}', key=True)
    for key, values in train.tune.items():
        _grid(draft, key, values)


def _lacks_split(source: SourceSpec, name: str) -> bool:
    return source.split.has_shares and getattr(source.split, name) == 0


def _params(draft: Draft, path: KeyPath, spec: MethodSpec, columns: Columns) -> None:
    variables = catalog.method(spec.method).VARIABLES
    check_params(draft, path, f"method {spec.method}", spec.params, columns.get(spec.data), variables)


def _grid(draft: Draft, key: str, values: list) -> None:
    """Check `train.tune`: every method must have the parameter and accept each value. Values are replaced by their
    parsed form."""
    train = draft.spec.train
    assert train is not None
    if not values:
        draft.add(("train", "tune", key), "must not be empty")
    for name, method in train.methods.items():
        params = type(method.params)
        if draft.is_broken("train", "methods", name, "method"):
            continue
        if key not in params.model_fields:
            message = f'method {name} ({method.method}) has no "{key}"{key_hint(key, params.model_fields)}'
            return draft.add(("train", "tune", key), message, key=True)
        for number, value in enumerate(values):
            try:
                point = varied(method.params, {key: value})
                values[number] = getattr(point, key)
                for where, wrong in unknown_rows(draft, point):
                    if where[0] == key:
                        draft.add(("train", "tune", key, number), wrong)
            except ValidationError as error:
                for _, message, _ in explain(error.errors(), {key: value}, params):
                    draft.add(("train", "tune", key, number), message)


def _evaluate(draft: Draft) -> None:
    evaluate = draft.spec.evaluate
    assert evaluate is not None
    is_known = draft.is_resolved or not draft.spec.train
    if is_known and not evaluate.domain and not evaluate.general and not draft.is_broken("evaluate"):
        if not any(path[0] == "evaluate" for path in draft.broken):
            draft.add(("evaluate",), "name at least one benchmark under domain or general", key=True)
    seen: set[str] = set()
    suites = _suites(evaluate)
    for part in ("domain", "general"):
        written = [(n, each) for n, name in enumerate(getattr(evaluate, part)) for each in suites.get(name, (name,))]
        for number, name in written:
            path: KeyPath = ("evaluate", part, number)
            if name in seen:
                draft.add(path, f'the benchmark "{name}" is listed twice')
            seen.add(name)
            if name.endswith((".yaml", ".yml")):
                for message in task_files.mistakes(Path(name), evaluate.allow_code) if draft.files else ():
                    draft.add(path, message)
            elif wrong := _benchmark(draft, name):
                draft.add(path, wrong)
        setattr(evaluate, part, [name for _, name in written])
    for number, name in enumerate(evaluate.other):
        draft.check_name(("evaluate", "other", number), "own benchmark", name, list(evaluate.own))
        if name in seen:
            draft.add(("evaluate", "other", number), f'the benchmark "{name}" is listed twice')
    _evaluate_options(draft, evaluate, seen | set(evaluate.other))


def _suites(evaluate: EvaluateSpec) -> dict[str, tuple[str, ...]]:
    suites = catalog.suites()
    if evaluate.skill_items == "staged":
        suites["skills"] = tuple(catalog.module(catalog.BENCHMARKS, "skill_suite").names())
    return suites


def _evaluate_options(draft: Draft, evaluate: EvaluateSpec, used: set[str]) -> None:
    """Check the other `evaluate` keys: their files must exist, and their names must be known or in use."""
    known = sorted({catalog.benchmark(file).DATA for file in catalog.names(catalog.BENCHMARKS)} - {""})
    for name in evaluate.data if isinstance(evaluate.data, dict) else ():
        draft.check_name(("evaluate", "data", name), "data set", name, known, key=True)
    for name, own in evaluate.own.items():
        if name in catalog.benchmarks() or name in _suites(evaluate):
            draft.add(("evaluate", "own", name), f'"{name}" is already a benchmark; choose another name', key=True)
        elif own.check == "judge" and evaluate.judge is None:
            draft.add(("evaluate", "own", name, "check"), "check: judge needs a model's name under evaluate.judge")
        elif own.step:
            steps = [*draft.spec.all_sources, *draft.spec.graph]
            draft.check_name(("evaluate", "own", name, "step"), "step", own.step, steps)
        elif draft.files and (message := files.unreadable(Path(own.path), Path(draft.document.file), own.layout)):
            draft.add(("evaluate", "own", name, "path"), message)
        elif draft.files and (message := catalog.module(catalog.BENCHMARKS, "own").mistake(name, own)):
            draft.add(("evaluate", "own", name), message)
        elif draft.files and name in used:  # now, not after the training
            try:
                catalog.module(catalog.BENCHMARKS, "own").items_of(name, own)
            except UserError as error:
                draft.add(("evaluate", "own", name), str(error).removeprefix(f"evaluate.own.{name}: "))
    for key in ("shots", "samples", "lengths", "limit"):
        value = getattr(evaluate, key)
        for name in value if isinstance(value, dict) else ():
            if name not in used:
                draft.add(("evaluate", key, name), f"there is no {name} among the benchmarks of this spec", key=True)
    if evaluate.judge is not None and (wrong := unknown_model(draft, evaluate.judge)):
        draft.add(("evaluate", "judge"), wrong)


def _benchmark(draft: Draft, name: str) -> str | None:
    """Return why the benchmark cannot be used, or None. A name outside the catalog may still be an lm-eval task."""
    evaluate, known = draft.spec.evaluate, catalog.benchmarks()
    assert evaluate is not None
    builtin = catalog.module(catalog.BENCHMARKS, "builtin")
    if name in evaluate.own:
        return None
    if name not in known and files.names_rows(name):
        return f"a file needs a name: write own: {{quiz: {{path: {name}}}}} under evaluate, and quiz here"
    if name not in known and (name.startswith(("lab_", "heldout")) or not builtin.exists(name)):
        return f'there is no benchmark "{name}"{hint_addition(name, [*known, *catalog.suites(), *evaluate.own])}'
    split = catalog.module(catalog.BENCHMARKS, "heldout").SPLITS.get(name)
    if split and (draft.spec.source is None or _lacks_split(draft.spec.source, split)):
        return "there are no held-out rows: " + (f"source.split.{split} is 0" if draft.spec.source else "no source")
    if name not in known:
        return None
    benchmark = catalog.benchmark(known[name])
    if benchmark.RUNS_CODE and not evaluate.run_code:
        return f"{name} runs code that the model writes; `evaluate.run_code: true` allows that, in a sandbox"
    if draft.files and (wrong := _files(evaluate, name, benchmark)):
        return wrong
    if name in benchmark.NEEDS_JUDGE and not evaluate.judge:
        return f"{name} is graded by a model: set `evaluate.judge` to a name under `models`"
    return None


def _files(evaluate: EvaluateSpec, name: str, benchmark: Benchmark) -> str | None:
    """Return what is wrong with the location of a benchmark's data files, or None."""
    if not benchmark.DATA:
        return None
    if isinstance(evaluate.data, str):
        draw_if_missing(Path(evaluate.data, benchmark.DATA))
    elif evaluate.data and benchmark.DATA in evaluate.data:
        draw_if_missing(Path(evaluate.data[benchmark.DATA]))
    try:
        place = catalog.module(catalog.BENCHMARKS, "_files").root(evaluate, benchmark.DATA)
    except UserError as error:
        return str(error)
    if place is None and benchmark.LOCAL_ONLY:
        return f"{name} reads local files: its data, {benchmark.DATA}, must be named under evaluate.data"
    return None


def _report(draft: Draft) -> None:
    report = draft.spec.report
    methods = [*draft.names("train", "methods"), *draft.names("checkpoints")]
    if report.baseline is not None:
        draft.check_name(("report", "baseline"), "method", report.baseline, methods)
    for number, pair in enumerate(report.comparisons):
        for side, name in enumerate(pair):
            draft.check_name(("report", "comparisons", number, side), "method", name, methods)
    if not report.sections:  # a project's own package `reports` then stands in nobody's way
        return
    known = catalog.names(catalog.SECTIONS)
    removed = REMOVED_SECTIONS.difference(known)  # a plug-in may take the name
    for number, section in enumerate(report.sections):
        if section in removed:
            draft.removed.append(("report", "sections", section))
        elif section not in known:
            draft.add(("report", "sections", number), f'there is no section "{section}"{hint_addition(section, known)}')
    report.sections[:] = [section for section in report.sections if section not in removed]  # for a stored run


# -- servers -----------------------------------------------------------------------------------------------------------


def through(spec: Spec) -> ModelSpec | None:
    """The entry under `models` that `evaluate.backend` names, if it names one."""
    name = spec.evaluate.backend if spec.evaluate else ""
    return None if name in HERE else spec.models.get(name)


def _servers(spec: Spec) -> Iterator[tuple[KeyPath, str]]:
    """Yield (key, message) for names that are not servers, weights that a server cannot run, and benchmarks that need
    likelihoods from a server not configured to return them."""
    if spec.evaluate and spec.evaluate.bits and spec.evaluate.backend != "transformers":
        yield ("evaluate", "bits"), "only backend transformers quantises weights as it loads them; leave `bits` out"
    listed = [(name, number, path) for name, paths in spec.checkpoints.items() for number, path in enumerate(paths)]
    asked = []
    for name, number, path in listed:
        if path.startswith(SERVED):
            asked.append(path.removeprefix(SERVED))
            yield from _no_server(spec, ("checkpoints", name, number), asked[-1])
    if spec.evaluate is None:
        return
    place: KeyPath = ("evaluate", "backend")
    if spec.evaluate.backend not in HERE:
        asked.append(spec.evaluate.backend)
        yield from _no_server(spec, place, asked[-1])
    here = [path for _, _, path in listed if not path.startswith(SERVED)]
    if (entry := through(spec)) is not None and entry.backend == "openai" and (spec.train or here):
        what = "what is trained here" if spec.train else f"the weights of {here[0]}"
        yield place, f"models.{spec.evaluate.backend} is a server with a model of its own: it cannot run {what}"
    silent = [name for name in asked if name in spec.models and not scores_prompts(spec.models[name])]
    benchmarks = [name for name in (*spec.evaluate.domain, *spec.evaluate.general) if ranks(spec.evaluate, name)]
    if silent and benchmarks:
        yield (
            ("models", silent[0]),
            f"{', '.join(benchmarks)} need likelihoods of a prompt: leave them out, or declare how this "
            "server returns them with `likelihood: prompt_logprobs` (vLLM) or `echo`",
        )


def scores_prompts(entry: ModelSpec) -> bool:
    """Whether the model can return prompt likelihoods. An adapter on vLLM can too, because it is merged first."""
    return entry.backend != "openai" or entry.likelihood is not None


def _no_server(spec: Spec, place: KeyPath, name: str) -> Iterator[tuple[KeyPath, str]]:
    entry = spec.models.get(name)
    if entry is None:
        known = [each for each in spec.models if spec.models[each].backend != "transformers"]
        there = did_you_mean(name, [*known, *HERE]) or f" (models has {', '.join(known) or 'no servers'})"
        yield place, f'there is no served model "{name}"{there}'
    elif entry.backend == "transformers" or entry.from_ is not None:
        yield place, f"models.{name} is no server: its backend must be openai or vllm"


def ranks(evaluate: EvaluateSpec, name: str) -> bool:
    """Whether a benchmark is known to use likelihoods. For lm-eval tasks and task files this shows only on loading."""
    if name in evaluate.own:
        own = evaluate.own[name]
        return own.check == "loss" or bool(catalog.module(catalog.BENCHMARKS, "own").ranks(own))
    known = catalog.benchmarks()
    return name in known and name in catalog.benchmark(known[name]).RANKED
