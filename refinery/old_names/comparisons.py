"""Old signatures for showing comparisons in a terminal."""

import math
from collections.abc import Iterable, Sequence
from pathlib import Path
from statistics import fmean
from typing import Any

from rich.console import Console

from evals.compare import pairs
from evals.compare.gates import Gate
from refinery.cli.compare import _plain, import_
from refinery.cli.options import not_decided, verdict
from refinery.cli.printing import console, print_json
from refinery.cli.progress import _show_matrix
from refinery.pipeline.compare import Asked, compared
from refinery.pipeline.comparison_table import Compared
from refinery.pipeline.gates import Judged, NotDecided, judge, judge_run
from refinery.pipeline.report import MATRIX, _write_scores, cell_scores
from refinery.spec.spec import Spec
from refinery.store.store import Row, Store
from reports.formats import terminal


def import_results(path: Path, target: tuple[Path, Sequence[str]], name: str, seed: int | None, as_json: bool) -> None:
    import_(path, target[0], name, seed, [*target[1]], as_json)


def imported(wanted: Asked) -> set[str]:
    return set(wanted.imported)


def compare(wanted: Asked, accept: Sequence[str], gates: Sequence[Gate], as_json: bool) -> bool:
    """Print the comparison; return True if no gate fails."""
    found = compared(wanted, accept)
    judged, left_open = judge(gates, found, wanted.imported)
    if as_json:
        print_json({"comparisons": [_plain(each) for each in found], "gates": judged, "gates_not_decided": left_open})
    else:
        for each in found:
            show(console(), each, explained=each is found[-1])
        show_gates(console(), judged, left_open)
    return not any(each.failed for each in judged)


def show_gates(out: Console, judged: Sequence[Judged], left_open: Sequence[NotDecided]) -> None:
    for line in [*map(verdict, judged), *map(not_decided, left_open)]:
        out.print(line, soft_wrap=True)


def gate_run(spec: Spec, gates: Sequence[Gate], out: Console) -> bool:
    judged, left_open = judge_run(spec, gates)
    show_gates(out, judged, left_open)
    return not any(each.failed for each in judged)


def show(out: Console, found: pairs.Compared, explained: bool = True) -> None:
    terminal.draw(out, Compared(**vars(found)).blocks(explained))
    out.print()


def points(value: float) -> str:
    return f"{100 * value:+.1f}"


def interval(low: float, high: float, shares: bool) -> str:
    """Format the interval of a difference as the report does. With `shares`, clip it to ±100 points."""
    if not math.isfinite(high - low):
        return "unknown"
    return f"[{points(max(low, -1.0))}, {points(min(high, 1.0))}]" if shares else f"[{points(low)}, {points(high)}]"


def p_value(p: float) -> str:
    return "" if math.isnan(p) else "<0.001" if p < 0.001 else f"{p:.3f}" if p < 0.1 else f"{p:.2f}"


def means(rows: Iterable[Row]) -> list[tuple[dict[str, Any], str, dict[str, float]]]:
    """(keys, method, {benchmark: mean over seeds}), in the order of the rows."""
    groups: dict[str, tuple[dict[str, Any], str, dict[str, list[float]]]] = {}
    for row in rows:
        _, _, values = groups.setdefault(repr((row["keys"], row["method"])), (row["keys"], row["method"], {}))
        values.setdefault(row["benchmark"], []).append(row["value"])
    return [(k, method, {name: fmean(some) for name, some in values.items()}) for k, method, values in groups.values()]


def show_matrix(spec: Spec, store: Store, out: Console) -> None:
    _write_scores(spec.store_path.parent / MATRIX, spec, cell_scores(spec, store))
    _show_matrix(out, spec)
