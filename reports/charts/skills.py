"""The chart that opens a report: a row for the task and for each skill, with each model's score and the outcome."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from reports import numbers
from reports.blocks import Drawing
from reports.charts.marks import color, marker, shown
from reports.charts.models import span
from reports.charts.svg import INK, NARROW, PAPER, QUIET, chart


@dataclass(frozen=True)
class SkillRow:
    title: str
    scores: Mapping[str, numbers.Interval]
    """By model."""
    outcome: str


def skill_dots(rows: Sequence[SkillRow], series: Mapping[str, int | None]) -> Drawing | None:
    """The base has no series. On a phone the outcome stands under the skill's name."""

    def draw(figure: Any, width: int) -> None:
        axes = figure.subplots()
        for index, (name, number) in enumerate(series.items()):
            scores = {place: span(row.scores[name]) for place, row in enumerate(rows) if name in row.scores}
            scores = {place: replace(score, low=max(score.low, 0.0)) for place, score in scores.items()}
            heights = [place + 0.24 * (index - (len(series) - 1) / 2) for place in scores]
            arms = [[score.arms[end][0] for score in scores.values()] for end in (0, 1)]
            style = (
                {"color": QUIET, "marker": "d"}
                if number is None
                else {"color": color(number), "marker": marker(number)}
            )
            values = [score.value for score in scores.values()]
            look = {"linestyle": "none", "markersize": 7, "elinewidth": 1.2, "markeredgecolor": PAPER, **style}
            axes.errorbar(values, heights, xerr=arms, label=shown(name, 20), markeredgewidth=0.6, clip_on=False, **look)
        for place in range(0, len(rows), 2):
            axes.axhspan(place - 0.5, place + 0.5, color=QUIET, alpha=0.08, linewidth=0)
        is_narrow = width <= NARROW
        titles = [shown(row.title, 28) + f"\n{row.outcome}" * is_narrow for row in rows]
        axes.set_yticks(range(len(rows)), titles, fontsize=10 if is_narrow else 12)
        axes.set(xlim=(0, 100), ylim=(len(rows) - 0.5, -0.5))
        axes.set_xticks([0, 50, 100], ["0", "50", "100%"])
        axes.tick_params(axis="y", length=0, pad=8)
        if not is_narrow:
            outcomes = axes.secondary_yaxis("right")
            outcomes.set_yticks(range(len(rows)), [row.outcome for row in rows], fontsize=12, color=INK)
            outcomes.tick_params(length=0, pad=10)
            outcomes.spines["right"].set_visible(False)
        figure.legend(loc="outside upper left", ncols=len(series), handletextpad=0.3, columnspacing=1.2)

    return chart(draw, (52 + 21 * len(rows), 60 + 36 * len(rows))) if rows else None
