"""Old signatures for parts of a report."""

import base64
import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from html import escape as _escape
from typing import NamedTuple

from evals.compare.comparable import judge
from evals.compare.items import Panel
from evals.compare.results import Comparison, Effect
from refinery.cli.diagnose_headline import Bounds
from refinery.store.store import Row, Store
from reports import numbers
from reports.blocks import Block, Explorer, Table, Text, clean
from reports.data import ItemShown, ReportData, is_primary
from reports.formats import html
from reports.formats.html import POLICY, _macros, script
from reports.gather import models
from reports.gather.items import forgotten
from reports.papers.tables import _headline


def policy() -> str:
    """Return the content security policy, which allows only the page's own script."""
    return POLICY.format(base64.b64encode(hashlib.sha256(script().encode()).digest()).decode())


def escape(text: str) -> str:
    return _escape(clean(text), quote=True)


def inline(text: Text) -> str:
    return str(_macros().text(text))


def table(one: Table) -> str:
    return str(_macros().table(one))


def explorer(one: Explorer) -> str:
    return str(_macros().explorer(one))


def items(
    store: Store, comparison: Comparison, panels: Sequence[Panel], base: Row | None, finals: Mapping[str, Sequence[Row]]
) -> list[ItemShown]:
    return [] if base is None else forgotten(store, comparison, panels, base, finals)


def shown(effect: Effect) -> list[str]:
    ratios = effect.relative_gain, effect.damage_recovered, effect.pooled_gain
    gain, recovered, pooled = (numbers.ratio_interval(r) if r.estimable else numbers.NOT_ESTIMABLE for r in ratios)
    return [gain, recovered, numbers.points_interval(effect.vs_baseline), pooled]


class Mean(NamedTuple):
    """A share with its interval."""

    value: float
    low: float
    high: float


def metrics(store: Store, checkpoint: str) -> dict[str, dict[int, float]]:
    return models.metrics(store, [checkpoint])[checkpoint]


class Page(html.Page):
    def contents(self) -> str:
        links = "".join(f'<li><a href="#{anchor}">{escape(text)}</a></li>' for anchor, text in self.chapters)
        return f'<nav aria-label="Contents"><ol>{links}</ol></nav>'

    def block(self, one: Block) -> str:
        return str(_macros().block(one, self))


@dataclass(frozen=True)
class Look:
    """Bounds, with the family of their measure."""

    family: str
    name: str
    bad: str
    good: str
    below: float | None = None
    above: float | None = None
    than: str = ""

    state = Bounds.state


def comparable(reports: Sequence[ReportData]) -> tuple[dict[str, list[Panel]], list[str]]:
    """Return each report's panels, without those whose settings differ from the first report's, and a note for each."""
    first: dict[str, tuple[str, Panel]] = {}
    panels: dict[str, list[Panel]] = {data.label: [] for data in reports}
    notes = []
    for label, panel in ((data.label, panel) for data in reports for panel in data.panels):
        other_label, other = first.setdefault(panel.benchmark, (label, panel))
        if panel.like and other.like and (refused := judge(panel.like, other.like).words):
            notes.append(f"{panel.benchmark} of {label} is not pooled with that of {other_label}: {refused}.")
        else:
            panels[label].append(panel)
    return panels, notes


def headline(rows: Sequence[Sequence[Text]]) -> list[Block]:
    heading, table = _headline([])
    assert isinstance(table, Table)
    return [heading, replace(table, rows=rows)]


def refused_settings(store: Store, base: Row, finals: Mapping[str, Sequence[Row]]) -> list[str]:
    """Return the settings in which any checkpoint's scores differ from the base's."""
    like = {score.benchmark: score for score in store.scores(base["fingerprint"]) if is_primary(score)}
    scores = [score for rows in finals.values() for row in rows for score in store.scores(row["fingerprint"])]
    verdicts = [
        judge(score, like[score.benchmark]) for score in scores if is_primary(score) and score.benchmark in like
    ]
    return list(dict.fromkeys(key for verdict in verdicts for key in verdict.refused))


def way_out(store: Store, differing: Sequence[str]) -> str:
    if not differing:
        return ""
    accepted = " ".join(f"--accept {key}" for key in differing)
    template = "; if the checkpoint only lost its chat template, copy the base's chat_template.jinja into its folder"
    return f"`refinery compare {store.path} {accepted}` compares anyway{template * ('chat_template' in differing)}"
