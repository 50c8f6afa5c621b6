"""Store a spec with its run, and read it back as it was run."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from refinery.errors import UserError
from refinery.records import digest
from refinery.spec.load import checked
from refinery.spec.problems import SpecErrors
from refinery.spec.spec import Spec
from refinery.spec.yaml import parse, read_text
from refinery.store.store import Row, Store
from refinery.versions import versions


def record_run(store: Store, spec: Spec) -> str:
    """Start a run of the spec, and return its id."""
    written = read_written(spec)
    auto_values = {point.id: point.spec.auto_values for point in spec.points}
    fingerprint = digest(spec.public())
    return store.start_run(spec.name, written["spec"], fingerprint, versions(), written["overrides"], auto_values)


def read_written(spec: Spec) -> Row:
    """Return a run's columns `spec` and `overrides`. They hold no API key: specs refer to keys as ${NAME}, overrides of
    `api_key` are left out, and the store masks other credentials."""
    if spec._file is None or not spec._file.exists():  # made in Python, or read from a store
        return {"spec": yaml.safe_dump(spec.public(), sort_keys=False), "overrides": []}
    return {"spec": read_text(spec._file), "overrides": [each for each in spec._overrides if "api_key" not in each]}


def stored_spec(run: Row, overrides: Sequence[str] = ()) -> Spec:
    """Return the spec of a row of the table `runs`, with that run's overrides and then `overrides`. Each `auto` has
    the value that it had then."""
    name = f"{run['name']}.yaml"
    given = [*run["overrides"], *overrides]
    try:
        document = parse(run["spec"], name, given)
        _replace_constraint(document.data)
        return checked(document, Path(name), given, False, run["auto_values"] or {})
    except SpecErrors as error:
        raise UserError(f"the spec of the last run cannot be read any more: {error.problems[0].message}") from error


def _replace_constraint(data: Any) -> None:
    """Release 0.4.0 stored runs with constrained decoding. Steps of the same shape keep their places in the graph, so
    that their stored rows are found."""
    for name, step in ((data or {}).get("graph") or {}).items():
        if step.get("op") == "revert_edits":
            data["graph"][name] = {"op": "restore_sentences", "from": step.get("from")}
        elif step.get("op") == "rewrite" and step.get("preset") == "constrained":
            step["preset"] = "closer"
