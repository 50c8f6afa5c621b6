"""Write a finished step's rows as files for other tools: `refinery export` and `refinery.export`."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from refinery.data import export as exporting
from refinery.data.export import SPLITS
from refinery.data.formats.decisions import read_decisions
from refinery.data.sources import reading_key
from refinery.errors import UserError, check_known, did_you_mean
from refinery.graph.points import PointSteps, choose_point, read_points
from refinery.graph.steps import has_params
from refinery.ops._review.applying import decide_rows, overrule, read_decided
from refinery.ops._review.matching import describe_stale, match_decisions
from refinery.ops._review.rows import list_rows
from refinery.ops.pairs import noting, pairs_of
from refinery.pipeline.stored_spec import find_spec, resolve_run
from refinery.recipe.refine.edits import take_up_edits
from refinery.records import REVIEW, Outcome
from refinery.spec.auto.review import REVIEWED, list_delivered
from refinery.spec.spec import Spec
from refinery.store.history import skip_review
from refinery.store.store import Row, Store


@dataclass(frozen=True)
class Exported:
    path: Path
    counts: dict[str, int]
    """Rows that were written, by split."""
    left_out: Counter[str]
    """Rows that were not, by reason: they are cut off, or have no preference pair."""
    point: str
    """The title of the matrix's point, if one was named."""
    notes: list[str]


def export(
    run: Store | Spec | Path | str,
    step: str,
    to: Path | str,
    *,
    format: str = "",
    split: str = "",
    columns: Sequence[str] = (),
    pairs: bool = False,
    min_difference: float = 0.0,
    license: str = "",
    point: str = "",
    overrides: Sequence[str] = (),
    force: bool = False,
) -> Exported:
    """Write the rows of a run's finished step to a .jsonl or .parquet file, or to a Hugging Face dataset folder. The
    options are those of `refinery export`. Answers that the token limit cut off are left out, and counted."""
    to = Path(to)
    kind = choose_format(format, to)
    splits = _splits(split or ("all" if kind == "hf" else "train"))
    if min_difference and not pairs:
        raise UserError("export: --min-difference needs --pairs")
    store, spec = resolve_run(run, overrides)
    points = read_points(store, spec, point)
    owner, notes = spec or find_spec(store), list[str]()
    if owner:
        take_up_edits(owner, notes.append)
    if owner and step == REVIEWED and _awaits_review(owner, points):
        step = list_delivered(owner)[-1]
    chosen = choose_point(points, step)
    row = _step(store, chosen, step)
    decided = _decide(store, chosen, owner, row, notes)
    if decided is not None:  # the decisions may have changed since a review ran
        row = store.step(skip_review(row)) or row
    called = {each["fingerprint"]: each["name"] for each in chosen.steps}
    info = exporting.about(store, row["fingerprint"], {**called, row["fingerprint"]: step})
    left_out: dict[str, str] = {}
    if pairs:
        rows = noting(pairs_of(store, row["fingerprint"], min_difference), left_out)
    else:
        rows = (outcome for _, outcome in store.stream(row["fingerprint"]))
    rows = overrule(rows, decided or {}, adds=not pairs)
    info = replace(info, license=license or None)
    names = columns.replace(",", " ").split() if isinstance(columns, str) else columns
    counts = exporting.export(rows, to, kind, info, splits, pairs=pairs, columns=names, left_out=left_out, force=force)
    if info.hides_originals and not (names or pairs):
        notes.append("the references and the rows' columns of text are left out: they hold what your operation removed")
    return Exported(to, counts, Counter(left_out.values()), chosen.title if len(points) == 1 else "", notes)


def _awaits_review(spec: Spec, points: Sequence[PointSteps]) -> bool:
    """Whether no run has added the step REVIEWED yet, and the spec has no other of that name."""
    is_own = REVIEWED in spec.graph and spec.graph[REVIEWED].op != REVIEW
    return not is_own and all(step["name"] != REVIEWED for point in points for step in point.steps)


def _decide(
    store: Store, point: PointSteps, spec: Spec | None, step: Row, notes: list[str]
) -> dict[str, Outcome] | None:
    """Return the outcomes of the rows that a person has decided on. Without a spec, the decisions are those of the last
    run; None if the step has these already."""
    if spec is None or spec.decisions_file is None:
        if step["op"] == REVIEW:
            return None
        reviews = [each for each in point.steps if each["op"] == REVIEW and each["upstream"] == [step["fingerprint"]]]
        return read_decided(store, reviews[0]["fingerprint"]) if reviews else {}
    decisions, fingerprint = read_decisions(spec.decisions_file), skip_review(step)
    if not decisions:
        return {}
    matches = match_decisions(decisions, list_rows(store, fingerprint))
    decided = decide_rows(store, fingerprint, matches)
    notes.append(f"{len(decided):,} rows are as decided in {spec.decisions_file}")
    if step["op"] in (REVIEW, "export") or step["name"] in list_delivered(spec)[-1:]:  # an earlier step lacks some rows
        notes += describe_stale(matches, str(spec.decisions_file))
    return decided


def choose_format(given: str, to: Path) -> exporting.Format:
    """The format that was asked for, or else that of the file's extension."""
    kind = given or exporting.FORMATS.get(to.suffix, "")
    known: dict[str, exporting.Format] = {each: each for each in exporting.FORMATS.values()}
    if kind not in known:
        unknown = (
            f'no format "{given}"{did_you_mean(given, known)}'
            if given
            else f"{to}: its name ends in no format that can be exported"
        )
        raise UserError(f"export: {unknown}; --format is one of {', '.join(known)}")
    return known[kind]


def _splits(given: str) -> tuple[str, ...]:
    check_known("split", given, (*SPLITS, "all"))
    return SPLITS if given == "all" else (given,)


def _step(store: Store, point: PointSteps, name: str) -> Row:
    """Return the newest step of that name. Raises UserError if it is unfinished or out of date with the spec."""
    spec, steps = point.spec, {row["name"]: row for row in point.steps}
    if spec is not None and name not in (names := [*spec.all_sources, *spec.graph]):
        raise UserError(f'export: the spec has no step "{name}"{did_you_mean(name, names)}')
    if name not in steps:
        known = did_you_mean(name, steps) or (f" (there are: {', '.join(steps)})" if steps else "")
        raise UserError(f'export: no step "{name}" in {store.path.name} yet{known}; run `refinery run` first')
    waiting, done = [name], set()
    while waiting:
        current = waiting.pop()
        if current in done:
            continue
        done.add(current)
        row = steps.get(current)
        if (
            row is None
            or row["status"] != "complete"
            or (spec is not None and not _as_written(store, spec, steps, row))
        ):
            raise UserError(f"export: step {current} is out of date with the spec; `refinery run` updates it")
        waiting += spec.graph[current].upstream if spec is not None and current in spec.graph else []
    return steps[name]


def _as_written(store: Store, spec: Spec, steps: dict[str, Row], row: Row) -> bool:
    """Whether a stored step has the spec's parameters and inputs. Changes of data or models are not seen here:
    `refinery plan` shows them."""
    name = row["name"]
    if name not in spec.graph:
        source = spec.all_sources[name]  # one that was moved is still the stored step
        return has_params(row, source) or store.reading(reading_key(source) or "") == row["fingerprint"]
    step = spec.graph[name]
    reads = [steps[upstream]["fingerprint"] if upstream in steps else None for upstream in step.upstream]
    return bool(row["op"] == step.op and has_params(row, step.params) and row["upstream"] == reads)
