"""Which stored steps a command means: those of the last run, at the point of the matrix that the user named."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from refinery import models
from refinery.errors import UserError
from refinery.graph.steps import has_params
from refinery.graph.stored_run import read_written, stored_spec
from refinery.records import REVIEW, SOURCE, canonical
from refinery.spec.spec import Spec, fingerprints, order, shown
from refinery.store.graphs import StoredPoint, list_points, list_reviews, list_versions, read_graph, set_points
from refinery.store.history import latest
from refinery.store.store import Row, Store

NO_MATRIX = StoredPoint("", 1, "", {})
LISTED = 12
"""Points that an error message lists."""


@dataclass(frozen=True)
class PointSteps:
    """The steps of one point, as they last ran."""

    point: StoredPoint
    spec: Spec | None
    """The point's own spec; None for a store alone."""
    steps: list[Row]
    """In dependency order."""

    @property
    def title(self) -> str:
        """ "point 2: graph.close.min_cosine=0.8"; empty without a matrix."""
        return f"point {self.point.number}: {self.point.line}" if self.point.id else ""

    def fingerprints(self, name: str = "") -> dict[str, str]:
        """Name to fingerprint, of the one step or of all."""
        return {step["name"]: step["fingerprint"] for step in self.steps if name in ("", step["name"])}


def points_of(spec: Spec) -> list[StoredPoint]:
    return [StoredPoint(each.id, number, each.label, each.keys) for number, each in enumerate(spec.points, 1)]


def record_points(store: Store, spec: Spec) -> None:
    set_points(store, points_of(spec))


def read_points(store: Store, spec: Spec | None, wanted: str = "") -> list[PointSteps]:
    """Return the points of the last run that `wanted` (see `match_points`) and the spec's overrides leave."""
    names = [*spec.all_sources, *spec.graph] if spec else []
    stored = list_points(store) or [NO_MATRIX]
    is_recorded = bool(stored[0].id)
    specs = {each.id: each.spec for each in spec.points} if spec else {}
    found = []
    for point in match_points(stored, wanted, spec._overrides if spec else ()):
        reviews = [step["name"] for step in list_reviews(store, point.id)]  # no spec names them
        shown_names = names and [*names, *reviews]
        if is_recorded:
            steps = next((each.steps for each in list_versions(store, point.id, shown_names)), [])
        else:
            steps = [step for step in latest(store, shown_names) if step["op"] != REVIEW or step["name"] in reviews]
        found.append(PointSteps(point, specs.get(point.id, spec), steps))
    return found


def find_fingerprints(store: Store, spec: Spec, notes: list[str]) -> dict[str, str]:
    """Map step name to fingerprint, sources first. A spec whose graph is that of the last run gets that run's steps,
    even if a release or a model has changed since."""
    remarks: list[str] = []
    current = _compute_fingerprints(store, spec, remarks)
    last = read_graph(store, spec.point.id)
    if last and (remarks or current != last.fingerprints) and _has_same_graph(store, spec, last.started_at):
        notes.append("The steps are shown as they last ran; `refinery plan` says why some would now run again.")
        names = (*spec.all_sources, *order(spec))
        return {name: last.fingerprints[name] for name in names if name in last.fingerprints}
    notes += remarks
    return current


def _has_same_graph(store: Store, spec: Spec, started_at: datetime) -> bool:
    """Whether the spec describes the same steps as that of the run which was under way at `started_at`."""
    run = next((run for run in store.runs() if run["started_at"] <= started_at), None)
    if run is None:
        return False

    def describe(stored: Row) -> list[list[object]]:
        return [_describe_graph(each.spec) for each in stored_spec(stored).points if each.id == spec.point.id]

    try:
        then = describe(run)
        if then == [_describe_graph(spec)]:
            return True
        # The run may have recorded no value for a key that is `auto` today, so read the spec as it would have.
        return bool(then) and then == describe(run | read_written(spec))
    except UserError:
        return False


def _describe_graph(spec: Spec) -> list[object]:
    public = spec.public()
    return [public.get(key) for key in ("seed", "model", "models", "source", "sources", "graph", "rewriters")]


def _compute_fingerprints(store: Store, spec: Spec, notes: list[str]) -> dict[str, str]:
    """Sources are not re-read: each uses the latest stored read with the spec's settings, or else the latest with its
    name."""
    source: dict[str, str] = {}
    stored = store.query("SELECT * FROM steps WHERE op = ? ORDER BY started_at DESC", [SOURCE])
    for name, described in spec.all_sources.items():
        rows = [row for row in [store.last_step(name)] if row] + stored
        same = [row for row in rows if has_params(row, described)]
        read = [row for row in rows if row["name"] == name] or same
        if not read:
            return {}
        if not same:
            which = "source" if name == SOURCE else f"source {name}"
            notes.append(
                f"The {which} has not been read as the spec now describes it: what is shown is from the last run."
            )
        source[name] = (same or read)[0]["fingerprint"]
    try:
        return fingerprints(spec, models.identity, source)
    except UserError as error:
        notes.append(f"Steps are shown as they last ran, since their models cannot be identified now: {error}")
        last = {name: store.last_step(name) for name in order(spec)}
        return {**source, **{name: row["fingerprint"] for name, row in last.items() if row}}


def have_same_rows(points: Sequence[PointSteps], step: str = "") -> bool:
    """Whether all points share this step, or all of their steps."""
    return all(each.fingerprints(step) == points[0].fingerprints(step) for each in points)


def choose_point(points: Sequence[PointSteps], step: str = "") -> PointSteps:
    """Return the one point, or the first of several that share the step (by default: all steps). Otherwise raise
    UserError, which lists them."""
    if not have_same_rows(points, step):
        what = f"the rows of {step} differ" if step else "the rows differ"
        listed = _list([each.point for each in points])
        raise UserError(f"{what} between {len(points)} points of the matrix; name one with --point N: {listed}")
    return points[0]


def match_points(points: Sequence[StoredPoint], wanted: str, overrides: Sequence[str] = ()) -> list[StoredPoint]:
    """Return the points that fit. `wanted`: a point's number or label, or KEY=VALUE pairs with commas between, where
    the end of a key will do. An override of a key that the matrix varies counts as such a pair. Raises UserError if no
    point fits."""
    varied = {_plain_key(key) for point in points for key in point.keys}
    if wanted and not varied:
        raise UserError(f"--point {wanted}: the last run had no matrix")
    pairs = [each for each in overrides if _plain_key(each.partition("=")[0]) in varied]
    found = [each for each in points if wanted in ("", str(each.number), each.label)]
    found = found or [each for each in points if all(_fits(each, pair) for pair in wanted.split(","))]
    found = [each for each in found if all(_fits(each, pair) for pair in pairs)]
    if not found:
        asked = " and ".join(filter(None, [wanted, *pairs]))
        raise UserError(f"no point of the matrix fits {asked}; --point takes one of: {_list(points)}")
    return found


def _fits(point: StoredPoint, pair: str) -> bool:
    key, _, text = (part.strip() for part in pair.partition("="))
    values = [value for name, value in point.keys.items() if f".{_plain_key(name)}".endswith(f".{_plain_key(key)}")]
    return any(_is_written_as(value, text) for value in values)


def _is_written_as(value: object, text: str) -> bool:
    try:
        if type(value) in (int, float):
            return float(text) == value
    except ValueError:
        return False
    return text in (str(value), shown(value), canonical(value).decode())


def _plain_key(key: str) -> str:
    return key.strip().removeprefix("train.")


def _list(points: Sequence[StoredPoint]) -> str:
    more = f"; and {len(points) - LISTED} more" if len(points) > LISTED else ""
    return "; ".join(f"{each.number} ({each.line})" for each in points[:LISTED]) + more
