"""Old signatures for parts of a report."""

import base64
import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from html import escape as _escape
from typing import NamedTuple

from evals.compare.items import Panel
from evals.compare.results import Comparison, Effect
from refinery.cli.diagnose_headline import Bounds
from refinery.store.store import Row, Store
from reports import numbers
from reports.blocks import Block, Explorer, Table, Text, clean
from reports.data import ItemShown
from reports.formats import html
from reports.formats.html import POLICY, _macros, script
from reports.gather import models
from reports.gather.items import forgotten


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
