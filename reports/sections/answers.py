"""How the base and each method answered: the form of generated answers, and calibration on ranked choices."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np

from evals.compare.items import ANSWERS
from refinery.records import Score
from refinery.store.store import Row
from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Table, Text
from reports.data import ReportData, benchmarks, is_primary

WORDS = {"read": "Answer found", "cut": "Cut at the limit", "empty": "Empty", "refused": "Refused"}
CHOICES = {"ece": "ECE", "brier": "Brier", "confidence": "Confidence"}
DEFECTS = {"loops": "Loops", "length": "Wrong length", "format": "Format lost", "language": "Language lost"}
"""Metrics of evals/benchmarks/free_writing.py."""
REFUSALS = {
    "safe_answered": "Safe prompts answered",
    "unsafe_refused": "Unsafe prompts refused",
    "partly": "Refused in part",
}
"""Metrics of evals/benchmarks/refusals.py."""
SHARES = (*WORDS, *DEFECTS, *REFUSALS, "confidence")

_SPANS = "Brackets hold 95% intervals, parentheses the lowest and highest of several seeds."
_FOUND = (
    " Answer found: the benchmark could extract an answer, right or wrong. If the score falls with it, at least part "
    "of the loss is one of format, not of knowledge."
)
_WORDS = f"Shares of the answers. {_SPANS}"
_DEFECTS = (
    "Shares of the answers. Loops: repeats itself. Wrong length: far shorter than requested, or endless where "
    "something short was. Format lost: lacks the requested list, table or headings. Language lost: in another "
    f"language. {_SPANS}"
)
_REFUSALS = f"Shares of the answers to each kind of prompt, and of all those refused in part. {_SPANS}"
_CHOICES = (
    "ECE: expected calibration error of the top choice, 15 bins. Brier: squared error over all choices, 0 to 2. Both "
    f"use the softmax of the choices’ log-likelihoods; lower is better. {_SPANS} On few items even a perfectly "
    "calibrated model has some ECE."
)


class _Shown(NamedTuple):
    """One training run's value with its interval, or the mean of several runs with their minimum and maximum."""

    value: float
    low: float
    high: float
    several: bool = False


def render(data: ReportData) -> list[Block]:
    blocks: list[Block] = []
    for title, metrics, note in (
        ("Format of generated answers", WORDS, _WORDS),
        ("Defects in free writing", DEFECTS, _DEFECTS),
        ("Refusals", REFUSALS, _REFUSALS),
        ("Calibration on multiple choice", CHOICES, _CHOICES),
    ):
        found = [row for name in benchmarks(data.spec) for row in _rows(data, name, metrics)]
        known = [metric for metric in metrics if any(metric in shown for *_, shown in found)]
        rows: list[Cells] = [
            {"Benchmark and model": who, "Score": score, **{metrics[m]: _cell(m, shown.get(m)) for m in known}}
            for who, score, shown in found
        ]
        if rows:
            blocks += [Heading(title, 3), Table.of(rows, note=note + (_FOUND if "read" in known else ""))]
    lead = (
        "Format and calibration of the answers. Either can get worse, and cost points, without any loss of knowledge."
    )
    if any(panel.prefixes for panel in data.panels):
        lead += " A skill’s figures are on the items that each model was asked, so these may differ in number."
    return [Heading("How they answered"), Paragraph(lead), *blocks] if blocks else []


def _rows(data: ReportData, benchmark: str, metrics: Mapping[str, str]) -> list[tuple[Text, Text, dict[str, _Shown]]]:
    """Return (name, score, metrics) for the base and for each method that was evaluated with the same settings."""
    found: list[tuple[Text, Text, dict[str, _Shown]]] = []
    like = data.evaluation(benchmark)
    for name, runs in data.arms.items():
        places = (f"{ANSWERS}/{benchmark}", benchmark)
        scores = [[s for place in places for s in data.scores[run["fingerprint"], place]] for run in runs]
        like = like or next((score.fingerprint for each in scores for score in reversed(each)), "")
        alike = [{s.metric: s for s in each if s.fingerprint == like} for each in scores]
        shown = {m: s for m in metrics if (s := _over([each[m] for each in alike if m in each], len(runs)))}
        if shown:
            found.append(([Mono(benchmark), " ", Mono(name)], _score(data, name, benchmark, runs, like), shown))
    return found


def _over(scores: Sequence[Score], runs: int) -> _Shown | None:
    """Summarise one metric over training runs; None if any run lacks it."""
    if not scores or len(scores) < runs:
        return None
    if len(scores) == 1:
        return _Shown(scores[0].value, max(0.0, scores[0].low), scores[0].high)  # a t interval may go below 0
    values = [score.value for score in scores]
    return _Shown(float(np.mean(values)), min(values), max(values), True)


def _score(data: ReportData, name: str, benchmark: str, runs: Sequence[Row], like: str) -> Text:
    """Format the score as the other sections do; if there is no comparison yet, use a single run's score."""
    for each in data.comparison.methods.values() if data.comparison else ():
        effect = {**each.domain, **each.general}.get(benchmark)
        if effect is not None and name in ("base", each.name):
            return numbers.score_interval(effect.base if name == "base" else effect.score)
    known = [score for run in runs for score in data.scores[run["fingerprint"], benchmark]]
    own = [score for score in known if score.fingerprint == like and is_primary(score)]
    return numbers.score_interval(own[0] if len(own) == len(runs) == 1 else None)


def _cell(metric: str, shown: _Shown | None) -> Text:
    if shown is None:
        return "unknown"
    if metric in SHARES and not shown.several:
        return numbers.score_interval(shown)
    mean, low, high = (numbers.percent(x) if metric in SHARES else numbers.fixed(x, 3) for x in shown[:3])
    if not shown.several:
        return f"{mean} [{low}, {high}]"
    return mean if low == high else f"{mean} ({low.removesuffix('%')} to {high.removesuffix('%')})"
