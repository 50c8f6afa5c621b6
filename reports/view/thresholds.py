"""A graph's thresholds: how many rows would pass at another value, which ones, and the spec line that sets it."""

import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from refinery.diagnostics._gates import Bounds, Gate, bounds_of, deciding, described, texts_of, thresholds_of
from refinery.errors import UserError
from refinery.spec.yaml import parse
from refinery.store.history import named
from refinery.store.store import Row, Store
from reports.view.rows import GLIMPSE, whole

STOPS = 160
"""Approximate number of values that a threshold can be moved to."""
NEAR = 4
"""Rows shown on either side."""


def thresholds(store: Store, steps: Sequence[Row]) -> list[dict[str, Any]]:
    """Return {step, op, param, at} for every threshold that is set, can be moved, and applies to some rows."""
    sql = "SELECT 1 AS one FROM outcomes WHERE step = ? AND json_extract(scores, ?) IS NOT NULL LIMIT 1"
    return [
        {"step": step["name"], "op": step["op"], "param": param, "at": at}
        for step in steps
        for param, (at, own) in bounds_of(store, step).items()
        if store.query(sql, [step["fingerprint"], own.scores])
    ]


def _bounds(store: Store, steps: Sequence[Row], name: str, param: str) -> tuple[Row, Bounds]:
    step = named(steps, name)
    bounds = bounds_of(store, step)
    if param not in bounds:
        raise UserError(f'{name} has no threshold "{param}" that can be varied')
    return step, bounds


def threshold(store: Store, steps: Sequence[Row], name: str, param: str) -> dict[str, Any]:
    """Return {at, score, rows, stops}. `rows` counts the rows that the threshold applies to; each of `stops` is a value
    and how many of them pass at it."""
    step, bounds = _bounds(store, steps, name, param)
    at, own = bounds[param]
    sql, params = deciding(step["fingerprint"], param, bounds)
    (ends,) = store.query(f"SELECT min(value) AS low, max(value) AS high, count(*) AS n FROM ({sql})", params)
    found = {"at": at, "score": own.scores.rpartition(".")[2].removesuffix("s"), "rows": ends["n"], "stops": []}
    if not ends["n"]:
        return found
    sign = 1 if param.startswith("max") else -1
    values = stops(ends["low"], ends["high"], at, whole_numbers=isinstance(step["params"].get(param), int))
    counted = f"SELECT histogram({sign} * value, ?::DOUBLE[]) AS bins FROM ({sql})"
    ordered = sorted(sign * value for value in values)
    (row,) = store.query(counted, [ordered, *params])
    passed = 0
    for value in ordered:  # a bin covers (previous value, value]
        passed += row["bins"].get(value, 0)
        found["stops"].append([sign * value, passed])
    found["stops"].sort()
    return found


def stops(low: float, high: float, at: float, *, whole_numbers: bool = False) -> list[float]:
    """Return rounded, evenly spaced values from `low` to `high`, plus `at`."""
    low, high = min(low, at), max(high, at)
    rough = (high - low) / STOPS or 1e-3
    power = 10 ** math.floor(math.log10(rough))
    width = next(each * power for each in (1, 2, 5, 10) if each * power >= rough * (1 - 1e-9))
    places = max(0, -math.floor(math.log10(width) + 1e-9))
    if whole_numbers:
        width, places = max(1, width), 0
    first, last = math.floor(low / width + 1e-9), math.ceil(high / width - 1e-9)
    return sorted({round(number * width, places) for number in range(first, last + 1)} | {at})


def beside(store: Store, steps: Sequence[Row], name: str, param: str, at: float) -> dict[str, Any]:
    """Return {passed, refused}: the rows nearest to `at` on each side, nearest first."""
    step, bounds = _bounds(store, steps, name, param)
    own = bounds[param][1]
    sql, params = deciding(step["fingerprint"], param, bounds)
    reads = texts_of(store, step, bounds) or step["fingerprint"]
    gate = Gate(name, step["op"], step["fingerprint"], reads, param, own.scores, at, [])
    passes, misses = ("<=", ">") if param.startswith("max") else (">=", "<")
    pair = "{'value': value, 'id': example_id}"
    sides = [
        f"{'max' if sign[0] == '<' else 'min'}({pair}, {NEAR}) FILTER (value {sign} ?) AS {side}"
        for side, sign in (("passed", passes), ("refused", misses))
    ]
    (row,) = store.query(f"SELECT {', '.join(sides)} FROM ({sql})", [at, at, *params])
    near = {side: [(each["value"], each["id"]) for each in row[side] or ()] for side in ("passed", "refused")}
    return {side: [_short(row) for row in described(store, gate, rows)] for side, rows in near.items()}


def _short(row: Row) -> Row:
    texts = {name: whole(row[name][: 4 * GLIMPSE]) for name in ("question", "reference", "candidate")}
    return {"id": row["id"], "score": row["score"], **texts}


# ---- the line


def setting(text: str, file: str, step: Row, param: str, value: str) -> dict[str, Any]:
    """Return {file, line, text, instead}: the spec line that sets `value`, and any parameter to remove for it."""
    path = ("graph", step["name"], param)
    nodes = parse(text, file, environment=False).nodes
    known = thresholds_of(step)
    others = [other for other, why in known.items() if isinstance(why, str) and f"sets {param}," in why]
    found: dict[str, Any] = {"instead": next((o for o in others if step["params"].get(o) is not None), None)}
    if (varied := nodes.get(("matrix", ".".join(path)))) is not None:  # it overrules the step's own line
        place = varied.start_mark
        return found | {"file": Path(file).name, "line": place.line, "text": f"{'.'.join(path)}: [{value}]"}
    if (node := nodes.get(path)) is not None and isinstance(node, yaml.ScalarNode):
        start, end = node.start_mark, node.end_mark
        if start.line == end.line:
            line = start.text[: start.column - 1] + value + start.text[end.column - 1 :]
            return found | {"file": Path(file).name, "line": start.line, "text": line.strip()}
    written = nodes.get(path[:2])
    if written is None:  # the step comes from another spec, or from a matrix point
        return found | {"file": "", "line": 0, "text": f"{step['name']}: {{..., {param}: {value}}}"}
    place = written.start_mark
    if isinstance(written, yaml.MappingNode) and written.flow_style and written.end_mark.line == place.line:
        end = written.end_mark.column - 2  # before the closing brace
        line = f"{place.text[:end].rstrip()}, {param}: {value}{place.text[end:]}"
        return found | {"file": Path(file).name, "line": place.line, "text": line.strip()}
    return found | {"file": Path(file).name, "line": place.line, "text": f"{param}: {value}"}
