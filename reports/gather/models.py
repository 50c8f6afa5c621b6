"""Reads a report's data on trained models from the store: checkpoints, scores, forgetting, tuning, stages."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from evals.compare.comparable import judge
from evals.compare.items import BASE, Panel, arm, read
from evals.compare.outcomes import ModelVerdict
from evals.compare.results import Comparison, Estimate
from evals.harness.parts import whole
from refinery.graph.steps import located
from refinery.records import Score
from refinery.spec.spec import Spec
from refinery.store.store import ELSEWHERE, Row, Store
from reports.data import VALIDATION, Choice, Staged, Trial, benchmarks, is_primary
from trainers.distill.teacher_check import LEFT_OUT
from trainers.named_paths import CHOSEN, read_delivered

if TYPE_CHECKING:
    from evals.measures.stages import Matrix


def checkpoints(store: Store, spec: Spec, notes: list[str]) -> tuple[Row | None, dict[str, list[Row]]]:
    """The base, and for every method of the spec its final checkpoint of each seed."""
    complete = [row for row in store.checkpoints() if row["status"] == "complete"]
    if spec.point.keys:  # other points of a matrix have the same method names and seeds
        own = {cell["checkpoint"] for cell in store.cells(spec.point.id)}
        complete = [r for r in complete if r["role"] == "base" or r["method"] == ELSEWHERE or r["fingerprint"] in own]
    cells = store.cells(spec.point.id)

    def names(row: Row) -> list[str]:
        """Methods with the same rows and settings share one checkpoint, which has the name of the first."""
        return [row["name"], *(cell["method"] for cell in cells if cell["checkpoint"] == row["fingerprint"])]

    found: dict[str, list[Row]] = {}
    lacking: dict[str, list[str]] = {}
    for name in sorted(spec.compared, key=lambda name: name != spec.report.baseline):
        by_seed = {row["seed"]: row for row in complete if row["role"] == "final" and name in names(row)}
        if name in spec.checkpoints:
            wanted = list(range(len(spec.checkpoints[name])))
        else:
            wanted = spec.train.seeds if spec.train else []
        rows = [by_seed[seed] for seed in wanted if seed in by_seed]
        errors = [cell["error"] for cell in cells if cell["method"] == name]
        if not rows and errors and errors[0].startswith(LEFT_OUT):
            notes.append(f"{name} is {errors[0]}.")
        elif missing := [str(seed) for seed in wanted if seed not in by_seed]:
            lacking.setdefault(", ".join(missing), []).append(name)
        if rows:
            found[name] = rows
    notes += [f"There is no finished training run of {', '.join(n)} with seed {which}." for which, n in lacking.items()]
    bases = {row["fingerprint"]: row for row in complete if row["role"] == "base"}
    used = next((row["base"] for rows in found.values() for row in rows if row["base"] in bases), None)
    return bases.get(used) if used else next(iter(reversed(bases.values())), None), found


def rewriters(store: Store, spec: Spec, steps: Mapping[str, str]) -> dict[str, tuple[Row, dict[str, dict[int, float]]]]:
    """Return the checkpoint and metrics of each trained rewriter. `steps` maps step names to fingerprints."""
    found = {}
    for model in located(spec, steps).values() if spec.rewriters else ():
        row = store.checkpoint(Path(model.model).name)
        if row is not None and row["role"] == "rewriter":
            found[row["name"]] = (row, metrics(store, [row["fingerprint"]])[row["fingerprint"]])
    return found


def metrics(store: Store, checkpoints: Sequence[str]) -> dict[str, dict[str, dict[int, float]]]:
    """Return each checkpoint's logged training metrics: name to optimizer step to value."""
    found: dict[str, dict[str, dict[int, float]]] = {checkpoint: {} for checkpoint in checkpoints}
    sql = "SELECT * FROM training_metrics WHERE list_contains(?::VARCHAR[], checkpoint) ORDER BY step, name"
    for row in store.query(sql, [checkpoints]):
        found[row["checkpoint"]].setdefault(row["name"], {})[row["step"]] = row["value"]
    return found


def comparison(
    store: Store, spec: Spec, base: Row | None, finals: Mapping[str, Sequence[Row]], notes: list[str]
) -> tuple[list[Panel], Comparison | None]:
    """Compare the methods, each with all its seeds; two methods are paired on the seeds they share."""
    if base is None or not finals or spec.evaluate is None:
        return [], None
    arms = [arm(store, name, rows) for name, rows in {BASE: [base], **finals}.items()]
    loaded = read(arms, benchmarks(spec) | dict.fromkeys(spec.evaluate.other, "other")).rising()
    if not any(set(panel.values) - {BASE} for panel in (*loaded.found, *loaded.beside)):
        notes += [f"{note.removesuffix('.')}." for note in loaded.notes]
        if loaded.untestable and not loaded.kinds:
            notes.append(
                "No skill is testable, since the base is near the floor on all; name benchmarks that it can do."
            )
        return [], None
    from evals.compare.forgetting import compare_panels

    baseline = spec.report.baseline or next(iter(finals))
    repairs = read_repairs(store, spec)
    return loaded.found, compare_panels(loaded, baseline=baseline, margin=spec.report.margin, repairs=repairs)


def read_repairs(store: Store, spec: Spec) -> dict[str, str]:
    """Map each method that repairs a tuned model to that model's name."""
    return {row["method"]: row["tuned"] for row in store.choices(spec.point.id) if row["tuned"]} or spec.repairs


def read_verdicts(store: Store, spec: Spec) -> dict[str, ModelVerdict]:
    """Return the verdict on each of the spec's methods that can be compared with the base."""
    compared = comparison(store, spec, *checkpoints(store, spec, []), [])[1]
    return compared.verdicts if compared else {}


def read_choice(store: Store, spec: Spec) -> Choice | None:
    """Return what `train.select.among` chose; None unless that is still one of the final checkpoints."""
    if spec.train is None or not spec.train.select.among:
        return None
    folder = spec.point_folder / CHOSEN
    exported = (read_delivered(folder) or {}).get("fingerprint")
    # a run from before the table `choices` has its winner in that folder alone
    winner = next((row["checkpoint"] for row in store.choices(spec.point.id) if row["chosen"]), exported)
    for name, rows in checkpoints(store, spec, [])[1].items():
        for row in rows:
            if row["fingerprint"] == winner:
                return Choice(name, folder if exported == winner else Path(row["path"]))
    return None


def trials(store: Store, spec: Spec, finals: Mapping[str, Sequence[Row]]) -> list[Trial]:
    """Return the grid points that have a validation score: the checkpoints that differ only in the tuned parameters
    from their method's final checkpoint of the same seed."""
    tuned = spec.train.tune if spec.train else {}
    found = []
    like: dict[str, Score] = {}
    for row in store.checkpoints() if tuned else []:
        final = next((each for each in finals.get(row["name"], []) if each["seed"] == row["seed"]), None)
        if final is None or row["role"] not in ("tuning", "final") or _without(row, tuned) != _without(final, tuned):
            continue
        scores = _alike(store.scores(checkpoint=row["fingerprint"]), like)
        if VALIDATION in scores:
            params = {key: row["params"].get(key) for key in tuned}
            found.append(Trial(row["name"], params, row["role"] == "final", scores))
    names = list(finals)
    return sorted(found, key=lambda trial: (names.index(trial.method), _place(trial.params, tuned)))


def _alike(scores: Sequence[Score], like: dict[str, Score]) -> dict[str, Score]:
    """Map benchmark to primary score, keeping only scores comparable with the first one seen (cached in `like`)."""
    kept = {}
    for score in filter(is_primary, reversed(scores)):
        verdict = judge(score, like.setdefault(score.benchmark, score))
        is_for_choosing = score.benchmark == VALIDATION or whole(score.benchmark) != score.benchmark
        if is_for_choosing:  # a point whose answers were cut off was asked again, with more room
            verdict = verdict.without(["max_tokens", "batch_size"])
        if not verdict.refused:
            kept[score.benchmark] = score
    return kept


def _place(params: Mapping[str, Any], tuned: Mapping[str, Sequence[Any]]) -> list[int]:
    """Return a point's indices in the grid, in spec order."""
    return [list(values).index(params[key]) if params[key] in values else len(values) for key, values in tuned.items()]


def _without(row: Row, tuned: Mapping[str, Any]) -> list[Any]:
    """Return what defines a checkpoint, excluding the tuned parameters."""
    params = {key: value for key, value in row["params"].items() if key not in tuned}
    return [row["method"], row["data_fingerprint"], row["base"], params]


# ---- stages


def stages(store: Store, spec: Spec, base: Row | None) -> list[Staged]:
    """Return each method's staged results, paired by item, if the base and at least one stage were scored."""
    if base is None or spec.train is None or not spec.train.stages:
        return []
    from evals.measures.stages import matrices

    found = matrices(spec, store, base["fingerprint"])
    return [_staged(spec, each) for each in found if any(value is not None for row in each.values[1:] for value in row)]


def _staged(spec: Spec, matrix: Matrix) -> Staged:
    from evals.compare.verdict import select_skills

    panels = {name: [matrix.panels[name]] if name in matrix.panels else [] for name in matrix.columns}
    domain = [name for name, kind in benchmarks(spec).items() if kind == "domain"]
    taught, last = dict(zip(domain, matrix.arms[1:-1], strict=False)), matrix.arms[-1]
    general = [panel for panel in matrix.panels.values() if panel.kind == "general"]
    if all(last in panel.values for panel in general):
        general = select_skills(general, last)
    return Staged(
        matrix,
        scores=[[_mean(own, arm) for own in panels.values()] for arm in matrix.arms],
        since_learnt=[_mean(own, last, taught[name]) if name in taught else None for name, own in panels.items()],
        general=_mean(general, last, BASE),
    )


def _mean(panels: Sequence[Panel], *arms: str) -> Estimate | None:
    """Estimate one arm's mean, or the first arm's minus the second's; None if an arm was not measured."""
    from evals.compare import estimates

    if not panels or any(arm not in panel.values for panel in panels for arm in arms):
        return None
    return estimates.mean(panels, arms, estimates.difference if len(arms) == 2 else lambda scores: scores, 0)
