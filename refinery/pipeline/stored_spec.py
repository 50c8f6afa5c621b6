"""Resolve a spec, a run's folder, a run's name or a store to a store and its spec."""

import json
from collections.abc import Sequence
from contextlib import suppress
from os import PathLike
from pathlib import Path

from refinery.data.files import absent
from refinery.data.formats.decisions import name_decisions
from refinery.errors import UserError
from refinery.graph.stored_run import stored_spec
from refinery.spec.auto.review import recall_decisions
from refinery.spec.load import attach_decisions, checked, load_spec
from refinery.spec.spec import Spec
from refinery.spec.yaml import read
from refinery.store.graphs import list_reviews
from refinery.store.runs import RUNS, store_in
from refinery.store.store import Store

WRITTEN = "eval.yaml"
"""File name of the spec that `refinery eval` writes."""


def located(path: Path) -> Path:
    """Return the path of a spec or store unchanged; for a run's folder or name, return its store."""
    if not path.exists() and (RUNS / path).is_dir():
        path = RUNS / path
    return store_in(path) if path.is_dir() else path


def opened(path: Path, overrides: Sequence[str] = ()) -> tuple[Store, Spec | None]:
    """Return the store, read-only, and the spec if one was named. Reading works during a run."""
    place = located(path)
    if place.suffix == ".duckdb":
        if overrides:
            raise UserError(f"--set overrides a key of a spec, and {path} is a store")
        return Store(place, read_only=True), None
    spec = _load_for_reading(place, overrides, files=False)
    return Store(spec.store_path, read_only=True), spec


def _load_for_reading(path: Path, overrides: Sequence[str], *, files: bool) -> Spec:
    """Keys that the rows decide get the values of the last run if the rows are gone, or need a download. Decisions that
    were made since do not count."""
    spec = load_spec(path, overrides, files=files)
    if not spec.store_path.exists():
        return spec
    if _lacks_rows(spec):
        runs = (run for run in Store(spec.store_path, read_only=True).runs() if run["name"] == spec.name)
        if recorded := next((run["auto_values"] for run in runs if run["auto_values"]), None):
            spec = checked(read(path, overrides), path, overrides, files, recorded)
            attach_decisions(spec, name_decisions(path))
    if name_decisions(path).exists():
        keep_to_last_run(spec, Store(spec.store_path, read_only=True))
    return spec


def keep_to_last_run(spec: Spec, store: Store) -> None:
    """Give the spec the decisions that its stored rows have."""
    reviews = list_reviews(store, spec.points[0].id)
    recall_decisions(spec, reviews[0]["params"]["digest"] if reviews else "")


def find_spec(store: Store) -> Spec | None:
    """Return the spec of the store's last run, if its file is in the current folder under the run's name."""
    path = next((Path(f"{run['name']}.yaml") for run in store.runs()), None)
    if path is None or not path.is_file():
        return None
    with suppress(UserError):  # the store can be read without it
        spec = _load_for_reading(path, (), files=False)
        if spec.store_path.resolve() == store.path.resolve():
            return spec
    return None


def _lacks_rows(spec: Spec) -> bool:
    for source in spec.all_sources.values():
        tables = source.sql.tables.values() if source.sql else ()
        if source.hub or any(absent(Path(name)) for name in (source.path, *tables) if name):
            return True
    return False


def resolve_run(run: Store | Spec | Path | str, overrides: Sequence[str] = ()) -> tuple[Store, Spec | None]:
    """As `opened`, for whatever a Python caller names a run by."""
    if isinstance(run, str | PathLike):
        return opened(Path(run), overrides)
    if not isinstance(run, Store | Spec):
        raise UserError(f"a run is named by its path, spec or store, and this is of type {type(run).__name__}")
    if overrides:
        raise UserError("`overrides` go with the path of a spec; for a loaded one, give them to `refinery.load_spec`")
    return (run, None) if isinstance(run, Store) else (Store(run.store_path, read_only=True), run)


def open_store(path: Path | str) -> Store:
    """The store of a run: by its folder, its name in runs/, its .duckdb file or its spec."""
    return resolve_run(path)[0]


def spec_of(path: Path, overrides: Sequence[str] = ()) -> Spec:
    """The spec that is named. For a store, folder or run: the spec of its last run, set to use that store."""
    place = located(path)
    if place.suffix != ".duckdb":
        return _load_for_reading(place, overrides, files=True)
    here = [*overrides, f"store={json.dumps(str(place))}"]
    runs = Store(place, read_only=True).runs()
    if (written := place.parent / WRITTEN).exists():
        recorded = runs[0]["auto_values"] if runs else None
        return checked(read(written, here), written, here, files=False, recorded=recorded or {})
    if not runs:
        raise UserError(f"{place}: this store has no run; name the spec")
    return stored_spec(runs[0], here)
