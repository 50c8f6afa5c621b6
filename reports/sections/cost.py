"""Cost: requests and tokens, time spent on steps, training and evaluation, and energy and money if known."""

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from evals.compare.items import ANSWERS
from refinery.models.local.devices import format_bytes
from refinery.models.settings import ModelSpec
from refinery.store.store import Row
from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Table
from reports.data import ReportData, Step, benchmarks


class Answering(NamedTuple):
    """Time and tokens that one model spent on the benchmarks; NaN if any benchmark did not record them."""

    seconds: float
    tokens: float


def render(data: ReportData) -> list[Block]:
    answering = evaluated(data)
    if not (data.requests or data.steps or data.trained or answering):
        return []
    tables = [_stages(data), _requests(data), _steps(data), _trainings(data), _evaluations(answering)]
    return [Heading("Cost"), Paragraph(_whole(data, answering)), *(table for table in tables if table.rows)]


def _whole(data: ReportData, answering: Mapping[str, Sequence[Answering]]) -> str:
    """Summarise all costs in a sentence. An unmeasured cost is never reported as zero."""
    parts = []
    if data.requests:
        prompt, written = (
            numbers.tokens(sum(int(row[key] or 0) for row in data.requests))
            for key in ("prompt_tokens", "completion_tokens")
        )
        n = sum(row["n"] for row in data.requests)
        parts.append(f"{numbers.counted(n, 'request')} with {prompt} prompt and {written} answer tokens")
    trainings = [row for rows in data.trained.values() for row in rows]
    if seconds := [s for row in trainings if (s := seconds_of(row)) is not None]:
        parts.append(f"{numbers.duration(sum(seconds))} for {numbers.counted(len(seconds), 'training run')}")
    if runs := [run for each in answering.values() for run in each if numbers.known(run.seconds)]:
        tokens = sum(run.tokens for run in runs)
        took = f"{numbers.duration(sum(run.seconds for run in runs))} for {numbers.counted(len(runs), 'evaluation')}"
        parts.append(f"{took} with {numbers.tokens(tokens)} answer tokens" if numbers.known(tokens) else took)
    if known := [joules for row in trainings if (joules := _energy(data, row)) is not None]:
        whose = "" if len(known) == len(trainings) else f" (of {len(known)} of {len(trainings)} training runs)"
        parts.append(f"{numbers.energy(sum(known))}{whose}")
    text = "; ".join(parts) or "No request was sent and nothing was trained"
    return f"{text}." + ("" if known or not trainings else " Energy was not measured.")


def _stages(data: ReportData) -> Table:
    """The report's own stage has not ended when it is written."""
    measured = {row["stage"]: row for row in data.store.run_stages()}
    columns = {
        "Time": ("seconds", numbers.duration),
        "Peak memory": ("peak_bytes", _format_memory),
        "Memory forecast": ("forecast_bytes", _format_memory),
    }
    known = {title: each for title, each in columns.items() if any(row[each[0]] for row in measured.values())}
    rows: list[Cells] = [
        {"Stage": Mono(stage), **{title: show(measured[stage][key]) for title, (key, show) in known.items()}}
        for stage in ("refine", "train", "evaluate")
        if stage in measured and (stage == "refine" or getattr(data.spec, stage))
    ]
    note = (
        "Of the command that worked longest on the stage. Memory is the host's, and of Refinery's own process. The "
        "forecast is from scratch, and for the usual number of training steps."
    )
    return Table.of(rows, "Stages", note, "cost-stages")


def _format_memory(size: float | None) -> str:
    """In the units of the announcement."""
    return format_bytes(size) if size else numbers.ABSENT


def _requests(data: ReportData) -> Table:
    """Tabulate requests per model, priced as the spec says."""
    identities = {identity: name for step in data.steps for name, identity in (step.row["models"] or {}).items()}
    rows: list[Cells] = []
    for row in data.requests:
        name = identities.get(row["model"], "")
        described = data.spec.models.get(name)
        rows.append(
            {
                "Model": Mono(name or numbers.short(row["model"])),
                "Requests": numbers.count(row["n"]),
                "Prompt tokens": numbers.tokens(row["prompt_tokens"]),
                "Answer tokens": numbers.tokens(row["completion_tokens"]),
                "Cut": numbers.part(row["cut"], row["n"]),
                "Price": numbers.dollars(_price_requests(row, described) if described else None),
            }
        )
    note = (
        "Every answered request in this store, from any run; a cached answer counts once. Cut: the answer reached "
        "its length limit. A server that reports no token counts counts as 0. The price follows the spec's "
        "`price` and `batch`, and what the service reported of its prompt cache."
    )
    return Table.of(rows, "Requests", note, "cost-requests")


def _price_requests(row: Row, model: ModelSpec) -> float | None:
    prompt, completion = int(row["prompt_tokens"] or 0), int(row["completion_tokens"] or 0)
    # the cache also served requests that failed, which are not among these
    reads, writes = (min(prompt, int(row[key] or 0)) for key in ("cache_reads", "cache_writes"))
    return model.cost(prompt, completion, batched=model.batch, cache_reads=reads, cache_writes=writes)


def _steps(data: ReportData) -> Table:
    rows: list[Cells] = []
    for step in data.steps if any(step.row["finished_at"] for step in data.steps) else ():
        ended, took = step.row["finished_at"], time_step(step)
        rows.append(
            {
                "Step": Mono(step.name),
                "Operation": Mono(step.op),
                "Rows": numbers.count(step.total),
                "Time": numbers.duration(took) if ended else "not finished",
                "Rows a second": numbers.decimal(step.total / took if took else math.nan),
            }
        )
    note = "Time of the last run that worked on the step; cached rows make it shorter."
    return Table.of(rows, "Steps", note, "cost-steps", words=["Operation"])


def time_step(step: Step) -> float:
    """Return the seconds of the last run that worked on it; NaN if it has not ended."""
    return (ended - step.row["started_at"]).total_seconds() if (ended := step.row["finished_at"]) else math.nan


def _trainings(data: ReportData) -> Table:
    """One row per method: means over its seeds, and its time relative to the baseline (or the first method)."""
    times = {name: _mean(map(seconds_of, rows)) for name, rows in data.trained.items()}
    baseline = data.comparison.baseline if data.comparison else ""
    against = baseline if baseline in times else next(iter(times), "")
    rows: list[Cells] = []
    for name, own in data.trained.items():
        ratio = times[name] / times[against] if times[against] else math.nan
        rolled, taught = ([_summed(data, row, key) for row in own] for key in ("rollout_tokens", "teacher_tokens"))
        rows.append(
            {
                "Method": Mono(name),
                "Time": numbers.duration(times[name]),
                f"Against {against}": f"{numbers.decimal(ratio, 2)}×" if numbers.known(ratio) else numbers.ABSENT,
                "Answer tokens": numbers.tokens(_mean((row["manifest"] or {}).get("answer_tokens") for row in own)),
                "Rollout tokens": numbers.tokens(_mean(rolled)) if any(r is not None for r in rolled) else "",
                "Teacher tokens": numbers.tokens(_mean(taught)) if any(t is not None for t in taught) else "",
                "Energy": numbers.energy(_mean(_energy(data, row) for row in own)),
            }
        )
    manifests = [row["manifest"] or {} for own in data.trained.values() for row in own]
    devices = {str(manifest.get("device") or "an unknown device") for manifest in manifests}
    note = (
        f"Trained on {', '.join(sorted(devices))}. Per training run, mean over seeds, without tuning trials. Answer "
        "tokens: those with a loss, over all epochs. Rollout tokens were generated during training; teacher tokens "
        "were scored by a teacher. Time and energy are unreliable on a shared machine."
    )
    known = [title for title in rows[0] if any(row[title] for row in rows)] if rows else []
    return Table.of([{title: row[title] for title in known} for row in rows], "Training runs", note, "cost-trainings")


def evaluated(data: ReportData) -> dict[str, list[Answering]]:
    """Return the evaluation cost of the base and of each method's runs; empty if none was recorded."""
    asked = list(benchmarks(data.spec))
    found = {name: [_answering(data, row["fingerprint"], asked) for row in rows] for name, rows in data.arms.items()}
    return found if any(numbers.known(run.seconds) for runs in found.values() for run in runs) else {}


def _answering(data: ReportData, checkpoint: str, asked: Sequence[str]) -> Answering:
    """Sum time and tokens over the benchmarks, using the newest evaluation of each."""
    scores = data.store.scores(checkpoint)
    newest = {score.benchmark: score.fingerprint for score in scores}
    seconds = tokens = 0.0
    for name in asked:
        own = {s.metric: s for s in scores if s.benchmark == f"{ANSWERS}/{name}" and s.fingerprint == newest.get(name)}
        seconds += own["seconds"].value if "seconds" in own else math.nan
        if "empty" in own:  # the benchmark has generated answers
            tokens += own["tokens"].value * own["tokens"].n if "tokens" in own else math.nan
    return Answering(seconds, tokens)


def _evaluations(answering: Mapping[str, Sequence[Answering]]) -> Table:
    rows: list[Cells] = [
        {
            "Model": Mono(name),
            "Time": numbers.duration(_mean(run.seconds for run in runs)),
            "Answer tokens": numbers.tokens(_mean(run.tokens for run in runs)),
        }
        for name, runs in answering.items()
    ]
    note = (
        "Inference and scoring on all benchmarks, mean over seeds; without loading weights or measuring KL from the "
        "base. Answer tokens are generated ones, so multiple choice has none."
    )
    return Table.of(rows, "Evaluations", note, "cost-evaluations")


def seconds_of(row: Row) -> float | None:
    """Return a run's training time. Prefers the manifest's, since the time from start to end includes pauses."""
    found = (row["manifest"] or {}).get("seconds")
    if found is None and row["finished_at"]:
        found = (row["finished_at"] - row["started_at"]).total_seconds()
    return None if found is None else float(found)


def _energy(data: ReportData, row: Row) -> float | None:
    """Return a run's energy in joules, or None unless every step was measured."""
    logged = data.metrics[row["fingerprint"]]
    whole = logged.get("energy_joules", {}).keys() >= logged.get("step_seconds", {}).keys()
    return _summed(data, row, "energy_joules") if whole else None


def _summed(data: ReportData, row: Row, key: str) -> float | None:
    """Sum a metric over a run's steps; None if it was not logged."""
    logged = data.metrics[row["fingerprint"]].get(key)
    return sum(logged.values()) if logged else None


def _mean(values: Iterable[float | None]) -> float:
    """Return the mean, or NaN if any value is unknown: a mean of the rest would measure something else."""
    found = list(map(numbers.number, values))
    return sum(found) / len(found) if found else math.nan
