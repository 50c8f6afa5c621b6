"""Send each checkpoint's benchmark scores, their changes and the report to the trackers of `report_to`."""

import math
import re
from collections.abc import Callable, Mapping
from pathlib import Path

from evals.compare.outcomes import ModelVerdict, SkillResult
from refinery.spec.spec import list_trackers
from reports.data import ReportData
from reports.gather.models import comparison
from reports.verdict_table import Row, list_rows
from trainers.watch.trackers import Results, locate_run, send_results


def track_results(data: ReportData, files: Mapping[str, Path], say: Callable[[str], None]) -> None:
    """`files`: the report, by format. Each seed is compared with the base alone."""
    for name, runs in data.checkpoints.items():
        trackers = list_trackers(data.spec, name)
        for row in runs if trackers else ():
            _, compared = comparison(data.store, data.spec, data.base, {name: [row]}, [])
            if compared is None:
                continue
            step = (row["manifest"] or {}).get("steps") or 0
            results = Results(list_scores(compared.verdicts[name]), step, files["markdown"], files["html"])
            run = locate_run(data.spec.weights_folder, name, row["seed"], row["fingerprint"])
            for tracker in trackers:
                send_results(tracker, run, results, say)


def list_scores(verdict: ModelVerdict) -> dict[str, float]:
    """Return fractions under keys such as "change/gsm8k", which trackers group by their first part."""
    scores: dict[str, float] = {}
    for row in list_rows(verdict).values():
        figures = {
            "score": row.result.after,
            "base_score": row.result.before,
            "change": row.result.after - row.result.before,
            "change_low": row.result.low,
            "change_high": row.result.high,
        }
        scores |= {f"{key}/{_name_row(row)}": float(value) for key, value in figures.items() if math.isfinite(value)}
    return scores


def _name_row(row: Row) -> str:
    """MLflow takes few other characters, and a task's name may be a path."""
    if isinstance(row.result, SkillResult):
        name = row.result.name or "general_mean"
    else:
        name = row.benchmark or "domain_mean"
    return re.sub(r"[^\w-]+", "_", name)
