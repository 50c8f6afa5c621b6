"""Drift from the base model, in divergence, answers and weights (evals/measures/movement.py)."""

from collections.abc import Sequence

import numpy as np

from evals.compare.items import MOVEMENT
from refinery.store.store import Row
from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Table, Text
from reports.data import ReportData

METRICS = {
    "forward_kl": "KL from base, its answers",
    "reverse_kl": "KL from base, own answers",
    "base_nll": "NLL of base's answers",
    "entropy": "Entropy",
    "words": "Words",
    "refused": "Refused",
}
NOTE = (
    "Divergences, likelihoods and entropies are in nats per token, over the whole vocabulary, along answers to {n} "
    "items ({seeds}); brackets hold 95% intervals. Along the base's answers the divergence is the forward KL, along "
    "the trained model's own the reverse."
)


def render(data: ReportData) -> list[Block]:
    if not data.checkpoints:
        return []
    blocks: list[Block] = []
    silent: list[str] = []
    for kind, title in (("domain", "On the domain's prompts"), ("general", "On general prompts")):
        found = {name: _measured(data, runs, f"{MOVEMENT}/{kind}") for name, runs in data.checkpoints.items()}
        found = {name: measured for name, measured in found.items() if measured}
        if found:
            rows: list[Cells] = [
                {"Method": Mono(name), **{METRICS[metric]: _cell(measured.get(metric), metric) for metric in METRICS}}
                for name, measured in found.items()
            ]
            shapes = [next(iter(measured.values())).shape for measured in found.values()]
            items = " or ".join(dict.fromkeys(str(n) for _, n in shapes))
            seeds = " or ".join(dict.fromkeys(numbers.counted(n, "seed") for n, _ in shapes))
            blocks += [Heading(title, 3), Table.of(rows, note=NOTE.format(n=items, seeds=seeds))]
        elif data.spec.evaluate:
            silent += getattr(data.spec.evaluate, kind)
    weights = _weights(data)
    if weights.rows:
        blocks += [Paragraph(_SILENT.format(", ".join(silent)))] if silent else []
        blocks += [Heading("Of the weights", 3), weights]
    return [Heading("Drift from the base model"), *blocks, Paragraph(_READ, "note")] if blocks else []


_SILENT = "No divergence is known on {}: it is measured along generated answers, and these tasks have none."

_READ = (
    "Across methods and learning rates, forward KL on the new task has been found to predict forgetting better than "
    "the change of weights (arXiv:2509.04259)."
)


def _measured(data: ReportData, runs: Sequence[Row], benchmark: str) -> dict[str, np.ndarray]:
    """Map metric to a (seeds, items) array of the items all seeds share, if all seeds were measured alike."""
    sql = """SELECT metric, item, checkpoint, value FROM samples
             WHERE benchmark = ? AND list_contains(?::VARCHAR[], checkpoint) AND fingerprint =
                 (SELECT fingerprint FROM scores WHERE benchmark = ? AND checkpoint = ? ORDER BY rowid DESC LIMIT 1)"""
    names = [row["fingerprint"] for row in runs]
    found: dict[str, dict[str, dict[str, float]]] = {}
    for row in data.store.query(sql, [benchmark, names, benchmark, names[0]]):
        found.setdefault(row["metric"], {}).setdefault(row["checkpoint"], {})[row["item"]] = row["value"]
    arrays = {}
    for metric, by_run in found.items():
        if len(by_run) == len(names):
            items = sorted(set.intersection(*(set(each) for each in by_run.values())))
            arrays[metric] = np.array([[by_run[name][item] for item in items] for name in names])
    return arrays


def _cell(values: np.ndarray | None, metric: str) -> Text:
    if values is None or not values.size:
        return "unknown"
    from evals import stats

    mean = stats.crossed([stats.Block(values)]) if len(values) > 1 else stats.t_mean(values[0])
    if metric == "refused":
        return numbers.score_interval(mean)
    return numbers.decimal_interval(mean.value, max(0.0, mean.low), mean.high)


def _weights(data: ReportData) -> Table:
    rows: list[Cells] = []
    for name, runs in data.checkpoints.items():
        scores = [data.store.scores(row["fingerprint"], f"{MOVEMENT}/weights")[-1:] for row in runs]
        if found := [score for each in scores for score in each]:
            layers = found[0].settings["layers"]
            most = max(layers, key=layers.get)
            values = [score.value for score in found]
            span = numbers.percent(float(np.mean(values)), 2)
            span += (
                f" ({numbers.percent(min(values), 2)} to {numbers.percent(max(values), 2)})" if len(values) > 1 else ""
            )
            by = numbers.percent(layers[most], 2)
            rows.append({"Method": Mono(name), "|θ − θ0| / |θ0|": span, "Moved most": Mono(most), "By": by})
    note = "Mean and range over seeds; the layer that changed most is that of the first seed."
    return Table.of(rows, note=note, words=["Moved most"])
