"""Blind preferences between references and responses: the order is hidden and swapped, and ties are allowed.

Human and model judgements are never pooled.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from refinery.diagnostics._numbers import Interval, Meanings, Row, row, wilson
from refinery.diagnostics._pairs import Pairs
from refinery.records import digest

VERSION = 1
NEEDS, USES, LIBRARIES = ("labels",), (), ()

CHOICES = ("raw", "refined", "tie")
DRAWS = 1000

MEANINGS: Meanings = {
    f"{kind}_{name}": (f"{what} ({words})", read)
    for kind, words in (("human", "people"), ("model", "judge models"))
    for name, what, read in (
        ("wins", "response preferred, of rows decided", "0.5 no preference; the interval must clear it."),
        ("ties", "rows judged a tie", "Undecided rows, those judged differently when swapped included."),
        ("consistency", "judgements unchanged when swapped", "Low: the order decides, not the answers."),
        ("kappa", "agreement of raters beyond chance", "1 full, 0 chance; below 0.4 preferences are shaky."),
    )
}


def texts_digest(raw: str, refined: str) -> str:
    """Digest of the judged texts, so that a judgement is ignored once they change."""
    return digest([raw, refined])


class Labels:
    """Judgements as the store has them (`Store.preferences`)."""

    def __init__(self, rows: Sequence[Mapping[str, Any]]):
        self.rows = rows
        keys = ("example_id", "rater", "kind", "first", "choice", "texts", "model")
        self.identity = digest([[row[key] for key in keys] for row in rows])


def measure(pairs: Pairs, *, labels: Labels) -> list[Row]:
    """Rows of the family "preference": human_... and model_..., each if there are such judgements.

    A rater's verdict on a row is the choice that both orders agree on, a tie if they differ, or the single choice if
    only one order was judged. The row's verdict is the raters' majority. wins: the share of decided rows won by
    refined, Wilson interval. ties: share of rows. consistency: the share judged alike among rows that a rater judged in
    both orders. kappa: Cohen's for two raters, Fleiss's for more, on the rows that all of them judged; bootstrap
    interval.
    """
    wanted = {label["example_id"] for label in labels.rows}
    texts = {pair.id: texts_digest(pair.raw, pair.refined) for pair in pairs if pair.id in wanted}
    rows = []
    for kind in ("human", "model"):
        own = [r for r in labels.rows if r["kind"] == kind and texts.get(r["example_id"]) == r["texts"]]
        if own:
            rows += _kind_rows(kind, own)
    return rows


def _kind_rows(kind: str, labels: Sequence[Mapping[str, Any]]) -> list[Row]:
    orders: dict[tuple[str, str], dict[str, str]] = defaultdict(dict)
    for label in labels:
        orders[label["example_id"], label["rater"]][label["first"]] = label["choice"]
    verdicts: dict[str, dict[str, str]] = defaultdict(dict)
    for (example_id, rater), by_order in orders.items():
        told = set(by_order.values())
        verdicts[example_id][rater] = told.pop() if len(told) == 1 else "tie"
    raters = sorted({label["rater"] for label in labels})
    models = sorted({label["model"] for label in labels if label["model"]})
    by_row = Counter(majority(list(each.values())) for each in verdicts.values())
    decided, n = by_row["raw"] + by_row["refined"], len(verdicts)
    detail = {"raters": raters, "models": models, **{choice: by_row[choice] for choice in CHOICES}}
    twice = [set(by_order.values()) for by_order in orders.values() if len(by_order) == 2]
    same = sum(len(told) == 1 for told in twice)
    return [
        row("preference", f"{kind}_wins", by_row["refined"] / decided if decided else None, decided,
            wilson(by_row["refined"], decided), **detail),
        row("preference", f"{kind}_ties", by_row["tie"] / n, n, wilson(by_row["tie"], n)),
        row("preference", f"{kind}_consistency", same / len(twice) if twice else None, len(twice),
            wilson(same, len(twice))),
        _kappa_row(kind, verdicts, raters),
    ]  # fmt: skip


def majority(verdicts: Sequence[str]) -> str:
    """Return the side with more votes, or a tie if the votes are equal."""
    votes = Counter(verdicts)
    if votes["raw"] == votes["refined"]:
        return "tie"
    return "raw" if votes["raw"] > votes["refined"] else "refined"


def _kappa_row(kind: str, verdicts: Mapping[str, Mapping[str, str]], raters: Sequence[str]) -> Row:
    name = f"{kind}_kappa"
    if len(raters) < 2:
        return row("preference", name, None, 0, note="needs two raters")
    full = [[each[rater] for rater in raters] for each in verdicts.values() if len(each) == len(raters)]
    table = np.array([[CHOICES.index(choice) for choice in each] for each in full], dtype=int).reshape(-1, len(raters))
    value = kappa(table)
    if value is None:
        return row("preference", name, None, len(table), note="the raters used one answer only, or share no row")
    return row("preference", name, value, len(table), _bootstrap(table), kind="Cohen" if len(raters) == 2 else "Fleiss")


def kappa(table: np.ndarray) -> float | None:
    """Kappa of a (rows, raters) table of choice indices: Cohen's (1960) for two raters, Fleiss's (1971) for more. None
    if chance agreement is 1 or there are no rows."""
    from statsmodels.stats import inter_rater  # commands that measure nothing start without it

    if len(np.unique(table)) < 2:
        return None
    if table.shape[1] == 2:
        return float(inter_rater.cohens_kappa(inter_rater.to_table(table)[0], return_results=False))
    return float(inter_rater.fleiss_kappa(inter_rater.aggregate_raters(table)[0]))


def _bootstrap(table: np.ndarray) -> Interval:
    rng = np.random.default_rng(0)
    drawn = (kappa(table[rng.integers(0, len(table), len(table))]) for _ in range(DRAWS))
    known = [value for value in drawn if value is not None]
    if len(table) < 2 or not known:
        return None, None
    low, high = np.quantile(known, [0.025, 0.975])
    return float(low), float(high)
