"""How rewriters were trained: rewards, penalties and kept answers over optimizer steps, and their final values."""

from collections.abc import Mapping

from reports import numbers
from reports.blocks import Block, Cells, Figure, Heading, Mono, Paragraph, Table
from reports.charts import models as plots
from reports.data import ReportData

Values = Mapping[int, float]
"""Optimizer step to value."""

KEPT = "answer kept"
HELD_OUT = "answer kept, held-out rows"
MEASURES = {
    "reward": ("reward", False),
    "reward/gate": (KEPT, True),
    "reward/answer": (KEPT, True),
    "heldout/fidelity": (HELD_OUT, True),
    "reward/reason": ("reasoning not found wrong", True),
    "reward/feasible": ("passed the check", True),
    "reward/alignment": ("likelier than the original", False),
    "reward/learnability": ("help towards the answer", False),
    "reward/nll": ("NLL under the model, nats", False),
    "reward/dist": ("closeness to the model", False),
    "reward/div": ("difference from the others", False),
    "reward/leak": ("penalty: answer too early", True),
    "reward/length": ("penalty: length", True),
    "reward/repetition": ("penalty: repetition", True),
    "reward/copy": ("penalty: copied", True),
    "reward/meta": ("penalty: talk of the task", True),
    "reward/skip": ("penalty: numbers left out", True),
    "reward/easy": ("penalty: too easy", True),
    "reward/unknown": ("reward not known", True),
    "zero_variance": ("groups of equal rewards", True),
    "rollout_length": ("tokens of a rewrite", False),
    "reference_kl": ("divergence from the start", False),
}
"""The metrics to plot, if logged: (title, whether it is a share). Other reward parts follow under their own names."""
SHARES = {title for title, share in MEASURES.values() if share}

FIFTHS = "Means over the first and the last fifth of the steps."
SHORT = ("reward", "zero_variance", "rollout_length", "reference_kl")
"""The metrics shown in the table below the figure."""


def render(data: ReportData) -> list[Block]:
    if not data.rewriters:
        return []
    figure = _figure(data)
    return [Heading("Rewriters"), *_held_out(data), *([figure] if figure else []), _table(data)]


def _held_out(data: ReportData) -> list[Block]:
    """Report the main result: how often rewrites of held-out rows keep the answer."""
    found: list[Block] = []
    for name, (row, metrics) in data.rewriters.items():
        if values := metrics.get("heldout/fidelity"):
            before, after = (numbers.percent(values[step], 0) for step in (min(values), max(values)))
            rows = numbers.counted(row["manifest"]["heldout_rows"], "held-out row")
            words = f" kept the answer in {before} before its training and in {after} after it."
            found.append(Paragraph([f"Rewriting {rows}, ", Mono(name), words], "lead"))
    return found


def _figure(data: ReportData) -> Figure | None:
    logged = {name: _by_title(metrics) for name, (_, metrics) in data.rewriters.items()}
    there = sorted({title for found in logged.values() for title in found})
    titles = [title for title in dict.fromkeys([*(title for title, _ in MEASURES.values()), *there]) if title in there]
    if not titles:
        return None
    panels = []
    for title in titles:
        runs = {number: sorted(found[title].items()) for number, found in enumerate(logged.values()) if title in found}
        drawn = [plots.Curve(number, *zip(*run, strict=True)) for number, run in runs.items()]
        panels.append(plots.Panel(title, drawn, share=title in SHARES))
    rows: list[Cells] = [
        {"Measure": title, **{name: _ends(found.get(title, {})) for name, found in logged.items()}} for title in titles
    ]
    title = "Rewards, penalties and kept answers over training"
    description = f"Curves over optimizer steps, one panel each: {', '.join(titles)}."
    caption = "Means over the rewrites of a step. Penalties are from 0 to 1, before weighting."
    if HELD_OUT in titles:
        caption += " Held-out rows, which are not learnt from, are rewritten greedily."
    series = {name: number for number, name in enumerate(logged)}
    return Figure(title, description, plots.curves(panels, series), Table.of(rows, note=FIFTHS), caption)


def _by_title(metrics: Mapping[str, Values]) -> dict[str, Values]:
    """Return one training run's metrics, keyed by display title."""
    found = {title: metrics[name] for name, (title, _) in MEASURES.items() if name in metrics}
    others = [name for name in metrics if name.startswith("reward/") and name not in MEASURES]
    return {**found, **{name.removeprefix("reward/"): metrics[name] for name in others}}


def _table(data: ReportData) -> Table:
    """Compare the start and end of training: if the reward did not rise, training did not change the rewrites."""
    rows: list[Cells] = [
        {
            "Rewriter": Mono(name),
            "Recipe": Mono(row["method"]),
            "Learned from": Mono(data.spec.rewriters[name].data),
            "Steps": numbers.count(len(metrics.get("reward", {}))),
            **{MEASURES[metric][0].capitalize(): _ends(metrics.get(metric, {})) for metric in SHORT},
        }
        for name, (row, metrics) in data.rewriters.items()
    ]
    note = f"Models trained with RL to rewrite the data. {FIFTHS}"
    return Table.of(rows, note=note, words=["Recipe", "Learned from"])


def _ends(values: Values) -> str:
    steps = sorted(values)
    part = max(1, len(steps) // 5)
    ends = [[values[step] for step in some] for some in (steps[:part], steps[-part:])]
    return " → ".join(numbers.decimal(sum(some) / len(some)) for some in ends) if steps else "not logged"
