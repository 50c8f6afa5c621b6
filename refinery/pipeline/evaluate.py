"""Evaluate what a spec compares: the base, trained checkpoints, external checkpoints and served models."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from evals.benchmarks.own import select_step_rows
from evals.compare.differences import Differences
from evals.compare.items import BASE, arm, read
from evals.compare.next_items import LATER_STAGES, find_budget
from evals.harness import judging
from evals.harness import models as subjects
from evals.harness import score as harness
from evals.harness.models import Shelf, Subject, Weights
from evals.harness.parts import FIRST_ITEMS, MEAN_ITEMS, STAGED
from evals.harness.prefixes import discard_answers_ahead
from evals.measures.movement import Movement
from evals.measures.stages import matrices
from evals.skills import SKILLS, without_untestable
from refinery.errors import UserError, one_line
from refinery.models import identity
from refinery.models.files.chat_template import switched, template_in, unknown
from refinery.models.files.gguf import stored_as
from refinery.models.files.pair import check_pair
from refinery.models.local.devices import describe_device, is_out_of_memory, release_memory
from refinery.models.settings import ModelSpec
from refinery.models.vllm import fits_in_float32, share_gpus
from refinery.models.weights import (
    broken,
    folder,
    folder_here,
    is_adapter,
    named_base,
    other_base,
    read_lossy_dtypes,
    resolve,
)
from refinery.pipeline.context import RunContext
from refinery.pipeline.evaluate_apart import Assignment, evaluate_assignments
from refinery.pipeline.progress import Progress
from refinery.records import Example, Score, digest
from refinery.spec import check_stages as served
from refinery.spec.check_stages import SERVED
from refinery.spec.spec import EvaluateSpec, Point, Spec
from refinery.store.store import ELSEWHERE, Row, Store
from refinery.versions import needed_by
from reports.gather.models import checkpoints

SCORED = "scored"
"""In the manifest of a served checkpoint: whether its evaluation has ended."""


def evaluate_final(point: Point, run: RunContext) -> list[str]:
    """Score the base, every final checkpoint of the point and its earlier stages on every benchmark, and measure how
    far they moved from the base. Existing scores are kept. Returns a line for each external checkpoint that could not
    be loaded. Raises UserError, before any request, if nothing can be scored or a server lacks what a benchmark
    needs."""
    spec, store, progress = point.spec, run.store, run.progress
    assert spec.evaluate is not None
    base = record_base(spec, store, run.id)
    rows, failed = _checkpoints(point, run, base)
    asked = Subjects(spec, spec.evaluate, rows, base)
    if asked.is_widened:
        run.note_once("note: all models are scored in float32, since 16 bits would round a checkpoint's update away")
    unloaded = _score_base_first(point, run, asked)
    failed += unloaded.values()
    for row in rows:
        if row["method"] == ELSEWHERE and "served" in row["params"]:
            store.finish_checkpoint(row["fingerprint"], row["params"] | {SCORED: True})
    _measure_movement(asked, store, base, [row for row in rows if row["fingerprint"] not in unloaded], progress)
    for matrix in matrices(spec, store, base) if not point.keys else ():
        for line in matrix.lines():
            progress.note(line)
    return failed


def _checkpoints(point: Point, run: RunContext, base: str) -> tuple[list[Row], list[str]]:
    """Return the checkpoints to score, and a line for each external checkpoint that cannot be loaded."""
    spec, store = point.spec, run.store
    elsewhere, failed = record_elsewhere(spec, run, base)
    if failed and not elsewhere and spec.train is None:
        raise UserError("\n".join(failed))
    for line in failed:
        run.progress.note(f"failed: {line}")
    rows = [row for row in store.checkpoints() if row["role"] in ("base", "final", "stage")]
    bases = {base, *(row["base"] for row in rows if row["role"] != "base")}  # the store keeps an earlier `model` too
    rows = [row for row in rows if row["role"] != "base" or row["fingerprint"] in bases]
    if point.keys:
        own = _own(point, rows, store) | {base, *elsewhere}
        rows = [row for row in rows if row["fingerprint"] in own]
    return [row for row in rows if row["status"] == "complete"], failed


def _score_base_first(point: Point, run: RunContext, asked: Subjects) -> dict[str, str]:
    """The base's scores on the suite of skills decide which of them the other models are asked."""
    settings, rows = asked.settings, run.read_test_rows(point.spec)
    domain = _without_empty([*settings.domain, *settings.other], settings, rows, run)
    general = _without_empty(settings.general, settings, rows, run)
    if SKILLS.keys().isdisjoint(general):
        return _score(point, run, asked, _assign(asked.rows, [*domain, *general], {}))
    base, others = (
        [row for row in asked.rows if (row["fingerprint"] == asked.base) == is_base] for is_base in (True, False)
    )
    first = dict.fromkeys(general, FIRST_ITEMS if others else MEAN_ITEMS)
    going_on = [row for rows in _group_methods(point.spec, run.store, others).values() for row in rows]
    _score(point, run, asked, _assign(base, [*domain, *general], first), "base", going_on=base if going_on else ())
    testable = without_untestable(general, {score.benchmark: score.value for score in run.store.scores(asked.base)})
    unloaded = _score(point, run, asked, _assign(others, [*domain, *testable], first), going_on=going_on)
    if asked.settings.skill_items == STAGED:
        unloaded |= _score_later_stages(
            point, run, asked, base[0], [r for r in others if r["fingerprint"] not in unloaded]
        )
        for row in others:  # weights may be trained again under one fingerprint; the base's serve the next point
            discard_answers_ahead(run.store, row["fingerprint"])
    return unloaded


def _score_later_stages(
    point: Point, run: RunContext, asked: Subjects, base: Row, others: Sequence[Row]
) -> dict[str, str]:
    """Ask more items of the methods whose verdict is open, all seeds alike, and of the base whatever any needs."""
    methods = _group_methods(point.spec, run.store, others)
    kinds, margin = dict.fromkeys(asked.settings.general, "general"), point.spec.report.margin
    scores = [each for each in run.store.scores(asked.base) if each.benchmark in kinds and each.settings.get(STAGED)]
    limits = {score.benchmark: score.settings["max_tokens"] for score in scores}
    unloaded: dict[str, str] = {}
    for number, plan in enumerate(LATER_STAGES if methods else (), 2):
        loaded = read([arm(run.store, name, rows) for name, rows in {BASE: [base], **methods}.items()], kinds)
        budget = find_budget(limits, loaded.untestable)
        plans = {name: plan(loaded, name, margin, Differences(), budget) for name in methods}
        methods = {name: rows for name, rows in methods.items() if plans[name]}
        if not methods:
            break
        of_base = {skill: size for sizes in plans.values() for skill, size in sizes.items()}
        work = _assign([base], list(of_base), of_base)
        work += [each for name, rows in methods.items() for each in _assign(rows, list(plans[name]), plans[name])]
        going_on = [] if plan is LATER_STAGES[-1] else [each.row for each in work]
        unloaded |= _score(point, run, asked, work, f"skills, stage {number}", going_on=going_on)
    return unloaded


def _is_control(spec: Spec, name: str) -> bool:
    """Whether it is a trained baseline that is only shown beside the methods that may be delivered."""
    if spec.train is None or not spec.train.select.among or name not in spec.train.methods:
        return False
    return name == (spec.report.baseline or spec.compared[0]) and name not in spec.train.select.among


def _group_methods(spec: Spec, store: Store, rows: Sequence[Row]) -> dict[str, list[Row]]:
    """Group the rows that may go on to a later stage as the verdict will: a method's seeds together, and any other
    checkpoint alone."""
    names = {row["fingerprint"]: name for name, seeds in checkpoints(store, spec, [])[1].items() for row in seeds}
    groups: dict[str, list[Row]] = {}
    for row in rows:
        groups.setdefault(names.get(row["fingerprint"]) or row["fingerprint"], []).append(row)
    return {name: seeds for name, seeds in groups.items() if not _is_control(spec, name)}


def _list_open_skills(base: str, scores: Sequence[Score]) -> list[str]:
    """Of one checkpoint's benchmarks, those that a later stage may extend. Only the base's scores rule one out."""
    of_base = {score.benchmark: score.value for score in scores if score.checkpoint == base}
    return without_untestable((score.benchmark for score in scores), of_base)


def _assign(rows: Sequence[Row], benchmarks: Sequence[str], sizes: Mapping[str, int]) -> list[Assignment]:
    return [Assignment(row, benchmarks, sizes) for row in rows]


def _without_empty(names: list[str], settings: EvaluateSpec, rows: Sequence[Example], run: RunContext) -> list[str]:
    """A step may leave no rows to ask."""
    empty = [name for name in names if settings.asks_step(name) and not select_step_rows(name, rows)]
    for name in empty:
        run.note_once(f"warning: {name} is not tested: step {settings.own[name].step} left no rows for it")
    return [name for name in names if name not in empty]


def _score(
    point: Point,
    run: RunContext,
    asked: Subjects,
    work: Sequence[Assignment],
    name: str = "checkpoints",
    *,
    going_on: Sequence[Row] = (),
) -> dict[str, str]:
    """Score the checkpoints, on the cluster if there is one. Returns the load errors of external checkpoints, by
    fingerprint. `name`: of the progress bar. `going_on`: those that a later stage may ask more."""
    spec, store, progress, settings = point.spec, run.store, run.progress, asked.settings
    heldout = run.read_test_rows(spec)
    select = spec.train.select if spec.train else None
    judge = judging.of(asked.spec, store)
    names = list(dict.fromkeys(benchmark for each in work for benchmark in each.benchmarks))
    for row in asked.rows:
        if asked.is_served(row):
            harness.check(names, asked.of(row), settings, heldout, select, judge)
    task = " ".join(filter(None, [name, point.label]))
    unloaded: dict[str, str] = {}
    warn = run.note_once

    def leave_out(row: Row, error: UserError) -> None:
        """Skip an external checkpoint that cannot be loaded; re-raise the error for any other."""
        if row["method"] != ELSEWHERE or asked.is_served(row):
            raise error
        if row["fingerprint"] not in unloaded:
            unloaded[row["fingerprint"]] = f"{_label(row)}: {error}"
            progress.note(f"failed: {unloaded[row['fingerprint']]}")

    apart = [each for each in work if run.cluster and not asked.at_server(each.row)]
    for row, found in evaluate_assignments(run, spec, asked.of, heldout, apart) if apart else ():
        for line in found.told:
            warn(line)
        if found.error:
            leave_out(row, UserError(found.error))
    here = [each for each in work if each not in apart]
    if not all(asked.is_served(each.row) for each in here):
        run.note_once(f"evaluating on {describe_device(dtype=settings.dtype)}")
    for number, (row, benchmarks, sizes) in enumerate(here):
        label = _label(row)
        progress.update(task, number, len(here), label)

        def answered(benchmark: str, done: int, total: int, number: int = number, label: str = label) -> None:
            progress.update(task, number, len(here), f"{label}: {benchmark} {done:,}/{total:,}")

        about: dict[str, Any] = {"heldout": heldout, "select": select, "judge": judge, "warn": warn, "sizes": sizes}
        about["list_open_skills"] = partial(_list_open_skills, asked.base) if row in going_on else None
        try:
            harness.evaluate(
                row["fingerprint"], asked.of(row), benchmarks, settings, store=store, progress=answered, **about
            )
        except UserError as error:
            leave_out(row, error)
    if here:
        progress.update(task, len(here), len(here))
    return unloaded


@dataclass
class Subjects:
    """Opens what is evaluated: a checkpoint's weights in this process, or a server."""

    spec: Spec
    settings: EvaluateSpec
    rows: Sequence[Row]
    base: str
    """The base's fingerprint."""

    def __post_init__(self) -> None:
        """Adapters share one base model, which is loaded once. A judge that vLLM serves shares the GPU."""
        self._base = next((row["path"] for row in self.rows if row["fingerprint"] == self.base and row["path"]), "")
        self._entry = served.through(self.spec) or ModelSpec(
            backend="vllm" if self.settings.backend == "vllm" else "transformers",
            model=self.spec.model,
            dtype=self.settings.dtype,
            trust_remote_code=self.spec.trust_remote_code,
            chat_template_kwargs=self.spec.chat_template_kwargs,
        )
        self.is_widened = self._keep_updates()
        if judge := self.settings.judge:
            pair = share_gpus({"": self._entry, judge: self.spec.models[judge]}, [["", judge]])
            self._entry = pair.pop("")
            self.spec = self.spec.model_copy(update={"models": {**self.spec.models, **pair}})
        adapters = [row for row in self.rows if is_adapter(Path(row["path"] or "."))]
        self._shelf = Shelf() if adapters else None

    def _keep_updates(self) -> bool:
        """Score all models in float32 if that takes it to keep a checkpoint's update, so that they stay comparable.
        Return whether it does."""
        paths = [row["path"] for row in self.rows if row["path"]]
        if self._entry.backend == "vllm":
            lossy = {dtype for path in paths for dtype in read_lossy_dtypes(folder_here(path))}
            if self._entry.dtype not in lossy and not (lossy and self._entry.dtype == "auto"):
                return False
            if self.settings.backend != "vllm" or fits_in_float32(folder_here(self._base)):
                self._entry = self._entry.model_copy(update={"dtype": "float32"})
                return True
            # In this process an adapter is not merged, and needs no float32.
            self.settings = self.settings.model_copy(update={"backend": "transformers"})
        elif self._entry.backend == "openai":
            return False
        before, self.settings = self.settings, subjects.widen_dtype(self.settings, paths, self._base or None)
        return self.settings is not before

    def is_served(self, row: Row) -> bool:
        return bool(row["params"].get("served")) or self.settings.backend != "transformers"

    def at_server(self, row: Row) -> bool:
        """Whether the checkpoint is evaluated through a server that is already running on its own machine."""
        name = row["params"].get("served")
        entry = self.spec.models[name] if name else served.through(self.spec)
        return entry is not None and entry.backend == "openai"

    def of(self, row: Row) -> Subject:
        subject = self._open(row)
        if self._base and (template := template_in(folder_here(self._base) or Path(self._base))):
            subject.base_template = switched(template, self.spec.chat_template_kwargs)
        return subject

    def _open(self, row: Row) -> Subject:
        if not self.is_served(row):
            return self.weights(row)
        with needed_by("evaluation"):
            from evals.harness.served_models import Served
        if name := row["params"].get("served"):
            entry = self.spec.models[name]
            return Served(entry.model_copy(update={"adapter": None}), name, entry.adapter)
        path, adapter = resolve(row["path"]), None
        if (place := folder_here(path)) and is_adapter(place):
            path, adapter = resolve(self._base or self.spec.model), str(place)
        entry = self._entry.model_copy(update={"model": path, "adapter": None})
        return Served(entry, self.settings.backend if served.through(self.spec) else "", adapter)

    def weights(self, row: Row) -> Weights:
        """Return the checkpoint's weights. An external adapter uses the spec's base: peft's path may not exist here."""
        model, base = self.spec.model_ref.at(row["path"]), self._base or self.spec.model
        return Weights(model, self.settings, base, self._shelf_for(row))

    def _shelf_for(self, row: Row) -> Shelf | None:
        """A GPU may hold one model only, so there the shared base goes before other weights are loaded."""
        if self._shelf is None or row["role"] == "base" or subjects.arithmetic(self.settings)["device"] == "cpu":
            return self._shelf
        place = Path(row["path"])
        if is_adapter(place) and subjects.beside(place):
            return self._shelf
        self._shelf = Shelf()
        release_memory()
        return None

    def stop_sharing(self) -> None:
        """On a GPU, drop the shared base: from now on each caller gets weights of its own."""
        if self._shelf is not None and subjects.arithmetic(self.settings)["device"] != "cpu":
            self._shelf = None
            release_memory()


def _measure_movement(asked: Subjects, store: Store, base: str, rows: list[Row], progress: Progress) -> None:
    """Measure the distance from the base of each checkpoint whose weights are here. Existing values are kept."""
    settings = asked.settings
    here = {row["fingerprint"]: row for row in rows if row["path"]}
    trained = [row for row in here.values() if row["fingerprint"] != base]
    if not settings.movement or not trained or base not in here:
        return
    asked.stop_sharing()
    moving = Movement(
        store,
        base,
        open_model=lambda name: asked.weights(here[name]).weights(),
        tokenizer=asked.weights(here[base]).tokenizer,
        benchmarks={"domain": settings.domain, "general": settings.general},
        prompts=settings.movement,
        about=subjects.arithmetic(settings),
    )
    for number, row in enumerate(trained):
        progress.update("distance from the base", number, len(trained), f"{row['name']} seed {row['seed']}")
        try:
            moving.measure(row["fingerprint"])
        except Exception as error:  # scoring is done, so do not lose the report over this
            why = one_line(error) if isinstance(error, UserError) else f"{type(error).__name__}: {one_line(error)}"
            why = "out of memory" if is_out_of_memory(error) else why
            progress.note(f"note: {_label(row)}: its distance from the base was not measured: {why}")
    progress.update("distance from the base", len(trained), len(trained))


def _label(row: Row) -> str:
    return str(row["name"]) if row["role"] == "base" else f"{row['name']} seed {row['seed']}"


def _own(point: Point, rows: list[Row], store: Store) -> set[str]:
    """Fingerprints of the point's checkpoints and of the stages before them."""
    bases = {row["fingerprint"]: str(row["base"]) for row in rows}
    found: set[str] = set()
    for cell in store.cells(point.id):
        name = cell["checkpoint"]
        while name in bases and name not in found:
            found.add(name)
            name = bases[name].removeprefix("checkpoint:")
    return found


# ---- checkpoints to score


def record_base(spec: Spec, store: Store, run_id: str) -> str:
    """Store the base model as a checkpoint, so that it is scored like any other. Returns its fingerprint."""
    entry = served.through(spec)
    if entry is not None and entry.backend == "openai":
        base, path, params = identity(entry), "", {"model": entry.model, "served": spec.evaluate.backend}  # type: ignore[union-attr]
    else:
        place = folder(spec.model, spec.revision, fetch=True)
        if place is not None and (wrong := broken(place) or _unknown(place, spec.chat_template_kwargs)):
            raise UserError(f"model {spec.model}: {wrong}")
        base = identity(ModelSpec(model=spec.model, revision=spec.revision), fetch=True)
        path, params = str(place if spec.revision and place else resolve(spec.model)), {"model": spec.model}
        params |= _stored(path)
    store.start_checkpoint(base, run_id, "base", "none", params, spec.seed, "", base, path, "base")
    store.finish_checkpoint(base, {"revision": spec.revision, **params})
    return base


def _unknown(place: Path, switches: dict[str, Any]) -> str | None:
    """Return the error for the first switch that the chat template does not know. Spec validation cannot check a hub
    model, which may have been downloaded only now."""
    return next(iter(unknown(template_in(place), switches).values()), None) if switches else None


def record_elsewhere(spec: Spec, run: RunContext, base: str) -> tuple[list[str], list[str]]:
    """Store what the section `checkpoints` names as final checkpoints; several of one name are its seeds. Returns their
    fingerprints, and a line for each that cannot be loaded."""
    found, failed = [], []
    for name, paths in spec.checkpoints.items():
        for seed, path in enumerate(paths):
            try:
                for warning in _check(spec, path):
                    run.progress.note(f"warning: {name}: {warning}")
                weights, where, params = _known(spec, path)
            except UserError as error:
                failed.append(f"{name}={path}: {error}")
                continue
            if named := params.get("trained_on"):
                run.progress.note(f"warning: {named_base(name, named, spec.model)}")
            called = digest([name, seed, weights])  # equal weights under two names are two rows of a table
            if path.startswith(SERVED) and spec.models[params["served"]].backend == "openai":
                called = _find_unfinished(run, name, seed, weights) or digest([called, run.id])
            run.store.start_checkpoint(called, run.id, name, ELSEWHERE, params, seed, "", base, where, "final")
            run.store.finish_checkpoint(called, (params | {SCORED: False}) if "served" in params else params)
            found.append(called)
    run.store.keep_elsewhere(found)
    return found, failed


def _find_unfinished(run: RunContext, name: str, seed: int, weights: str) -> str | None:
    """Return the fingerprint under which this run, or an interrupted one, began to score a served checkpoint. Other
    scores of it are not reused: new weights are served under the old name and address."""
    for row in run.store.checkpoints():
        is_same = (row["role"], row["name"], row["seed"], row["params"].get("weights")) == (
            "final",
            name,
            seed,
            weights,
        )
        if is_same and (row["run_id"] == run.id or (row["manifest"] or {}).get(SCORED) is False):
            return str(row["fingerprint"])
    return None


def _check(spec: Spec, path: str) -> list[str]:
    """Return the warnings on one entry of `checkpoints`. Raises UserError if it cannot be scored."""
    place = None if path.startswith(SERVED) else folder(path, fetch=True)
    return check_pair(place, spec.model_ref, "eval") if place else []


def _known(spec: Spec, path: str) -> tuple[str, str, Row]:
    """Return (identity, path, params) of one entry of `checkpoints`."""
    if path.startswith(SERVED):
        entry = spec.models[path.removeprefix(SERVED)]
        weights = identity(entry, fetch=True)
        return weights, "", {"model": entry.model, "weights": weights, "served": path.removeprefix(SERVED)}
    place = folder(path, fetch=True)
    weights = identity(ModelSpec(model=path), fetch=True)
    named = other_base(place, spec.model, spec.revision) if place is not None else ""
    where = resolve(path)
    params = {"model": path, "weights": weights, **_stored(where)} | ({"trained_on": named} if named else {})
    return weights, where, params


def _stored(path: str) -> Row:
    """How the GGUF file stored the weights, if they come from one."""
    stored = stored_as(Path(path))
    return {"stored": stored} if stored else {}
