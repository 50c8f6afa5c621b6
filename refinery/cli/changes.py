"""`refinery diff`: what an edit changes in a spec, and in its rows."""

import json as json_
from collections.abc import Collection, Mapping
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.padding import Padding
from rich.text import Text

from refinery.cli.options import Json, Point
from refinery.cli.plan import STATES
from refinery.cli.printing import add, console, fields, print_json, table
from refinery.errors import UserError, check_known
from refinery.graph.points import match_points, points_of
from refinery.graph.row_totals import final_steps
from refinery.graph.steps import source_fingerprints, stands
from refinery.pipeline.stored_spec import stored_spec
from refinery.plan.changes import Change, Difference, Effect, difference, list_changes, rows_of
from refinery.records import SOURCE
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.store import history as looking
from refinery.store.graphs import list_versions
from refinery.store.store import Row, Store, looked_at

if TYPE_CHECKING:  # loads the measures, which comparing two specs does not need
    from reports.versions import RowsCompared, StepVersion

WIDE = 34
"""Characters to which an old or new value is cut."""


def diff(
    old: Annotated[Path, typer.Argument(help="A YAML spec; alone, it is compared with the last run in its store.")],
    new: Annotated[Path | None, typer.Argument(help="The YAML spec that it became.", show_default=False)] = None,
    set_: Annotated[
        list[str], typer.Option("--set", help="Override one key of the new spec (of the only one). May be given again.")
    ] = [],  # noqa: B006
    json: Json = False,
    step: Annotated[str, typer.Option("--step", help="The step whose rows are compared. Default: the last.")] = "",
    rows: Annotated[int, typer.Option("--rows", "-n", min=0, help="How many rows that differ are shown.")] = 3,
    against: Annotated[
        int | None, typer.Option("--against", help="Compare the rows with this version. Default: the one before.")
    ] = None,
    point: Point = "",
) -> None:
    """Reads any source that is not in the store yet."""
    whole = load_spec(new or old, set_)
    former = load_spec(old) if new else _last_spec(whole)
    chosen = match_points(points_of(whole), point, set_)[0]
    after = whole.points[chosen.number - 1].spec
    before = next((each for each in former.points if each.id == chosen.id), former.points[0]).spec
    with looked_at(former.store_path if new else whole.store_path) as store:
        known = rows_of(before, source_fingerprints(before, store)) if new else _last_steps(store, before)
    unfinished = [] if new else [name for name, row in known.items() if row["status"] != "complete"]
    with looked_at(after.store_path) as store:
        sources = source_fingerprints(after, store)
        found = difference(before, after, known, sources)
        coming = rows_of(after, sources)
        made = [name for name, row in coming.items() if new is None and stands(store, row["fingerprint"])]
    effects = [_as_stored(each, made, unfinished) for each in found.steps]
    found = replace(found, changes=list_changes(former.public(), whole.public()), steps=effects)
    title = f"{old} -> {new}" if new else f"{old} against the last run"
    title += f", at point {chosen.number} of {len(whole.points)}: {chosen.line}" if chosen.id else ""
    check_known("step", step or SOURCE, [SOURCE, *coming])
    name = step or next(reversed(final_steps(after) or list(coming)), SOURCE)
    now = _find_version("new", after.store_path, coming, name)
    then = _find_version("old", (before if new else after).store_path, known, name)
    versions = _pair_versions(then, now, chosen.id, against, is_alone=new is None)
    if json:
        return print_json(asdict(found) | ({"rows": asdict(_compare_rows(*versions, rows))} if versions else {}))
    _print_diff(found, title)
    if versions:
        _print_rows(_compare_rows(*versions, rows), with_edits=not found.changes or against is not None)
    elif then and not now:
        console().print(f"Once {name} has run, this command also compares its old and new rows.", style="dim")


def _find_version(label: str, path: Path, steps: Mapping[str, Row], name: str) -> "StepVersion | None":
    """Return the named one of these steps, if the store has it complete."""
    from reports.versions import StepVersion

    if not path.exists():
        return None
    store = Store(path, read_only=True)
    stored = [{**row, "name": each} for each, step in steps.items() if (row := store.step(step["fingerprint"]))]
    is_complete = any(row["name"] == name and row["status"] == "complete" for row in stored)
    return StepVersion(label, store, stored, name) if is_complete else None


def _pair_versions(
    then: "StepVersion | None", now: "StepVersion | None", point: str, against: int | None, *, is_alone: bool
) -> "tuple[StepVersion, StepVersion] | None":
    """Choose the rows to compare: those of the two sides if they differ; for one spec that has not changed since its
    last run, those before and after its last edit."""
    from reports.versions import find_step_version, list_step_versions

    if now is None:
        if against is not None:
            raise UserError(f"--against {against}: the spec's own rows are not made yet; `refinery run` makes them")
        return None
    stored = list_step_versions(now.store, point, now.name) if is_alone or against is not None else []
    fingerprint = now.step["fingerprint"]
    now = next((replace(now, label=each.label) for each in stored if each.step["fingerprint"] == fingerprint), now)
    if against is not None:
        return find_step_version(now.store, point, now.name, against), now
    sides = stored if is_alone and stored else [then] if then else []
    return next(((each, now) for each in sides if each.step["fingerprint"] != fingerprint), None)


def _compare_rows(old: "StepVersion", new: "StepVersion", rows: int) -> "RowsCompared":
    from reports.versions import compare_rows

    return compare_rows(old, new, rows)


def _print_rows(found: "RowsCompared", *, with_edits: bool) -> None:
    from refinery.cli.diagnose_headline import print_measures
    from reports import versions

    out = console()
    out.print(Text(f"\nrows of {found.step}: {found.old} -> {found.new}", style="bold"))
    for change in found.edits if with_edits else ():
        _print_change(out.print, change)
    out.print()
    print_measures(out, versions.tabulate_change(found.measures, [found.old, found.new]), labels=1)
    for line in (f"{versions.MEASURED} {versions.PAIRED}", *(f"note: {note}" for note in found.notes)):
        out.print(line, style="dim")
    out.print(f"\n{versions.word_kinds(found.counts)}")
    for row in found.shown:
        texts: list[tuple[str, str | None]] = [("question", row.question), ("reference", row.reference)]
        for label, side in ((found.old, row.old), (found.new, row.new)):
            texts.append((label, versions.word_result(side)))
            texts.append(("  rejected", side.rejected if side else None))
        out.print(Text(f"\n{row.id}", style="bold"))
        out.print(fields(texts))


def _as_stored(effect: Effect, made: Collection[str], unfinished: Collection[str]) -> Effect:
    """Correct an effect by what the store has: steps that the last run did not finish, and steps that an earlier run
    made."""
    if effect.what == "stands" and effect.name in unfinished:
        return replace(effect, what="runs", how="directly", why=["not finished"])
    if effect.what == "runs" and effect.name in made:
        return replace(effect, what="stands", how="", why=["made by an earlier run"])
    return effect


def _last_spec(spec: Spec) -> Spec:
    """The spec of the newest run."""
    store = Store(spec.store_path, read_only=True)
    run = next(
        iter(store.query("SELECT name, spec FROM runs WHERE name = ? ORDER BY started_at DESC", [spec.name])), None
    )
    if run is None:
        raise UserError(f"{store.path} holds no run of {spec.name} yet")
    return stored_spec(run)


def _last_steps(store: Store, spec: Spec) -> dict[str, Row]:
    """The steps of the spec's point by name, as they last ran."""
    versions = list_versions(store, spec.point.id) if spec.point.id else []
    return {step["name"]: step for step in (versions[0].steps if versions else looking.latest(store))}


def _print_diff(found: Difference, title: str) -> None:
    out = console()
    out.print(Text(title, style="bold"), soft_wrap=True)
    for change in found.changes:
        _print_change(out.print, change)
    if not found.changes:
        out.print("  nothing differs in what is written")
    out.print()
    effects = table("", "what", "why")
    for effect in [*found.steps, *found.methods]:
        what = f"runs again ({effect.how})" if effect.what == "runs" and effect.why != ["new"] else effect.what
        add(effects, effect.name, STATES.get(what, what), ", ".join(effect.why))
    out.print(effects)
    if any(effect.what == "runs" for effect in found.steps):
        out.print("Of a step that runs again, requests that did not change are answered from the store.", style="dim")


def _print_change(say: Any, change: Change) -> None:
    if change.lines:
        say(Text(f"  {change.key}:"))
        for line in change.lines:
            say(Padding(Text(line, style={"+": "green", "-": "red"}.get(line[:1], "dim")), (0, 0, 0, 4)))
    elif change.kind == "changed":
        say(Text(f"  {change.key}: {_short(change.old)} -> {_short(change.new)}"))
    else:
        value = _short(change.new if change.kind == "added" else change.old, 2 * WIDE)
        sign, style = ("+", "green") if change.kind == "added" else ("-", "red")
        say(Text(f"{sign} {change.key}: {value}", style=style))


def _short(value: Any, wide: int = WIDE) -> str:
    text = value if isinstance(value, str) else json_.dumps(value, ensure_ascii=False)
    text = " ".join(text.split())
    return text if len(text) <= wide else text[: wide - 4] + " ..."
