"""Preference pairs of judged candidates: the best becomes the response, the worst goes into the column `rejected`.

It reads a step that judges (`judge`, `check_answer`, `select` by similarity, likelihood or judge, `fuse` with rule:
pick) and uses the judgements in its scores; no model is called. After check_answer, a right candidate is preferred to a
wrong one. `export` with `pairs: true` writes such rows in the format of TRL's DPOTrainer, and the method `dpo` trains
on them.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from pydantic import BaseModel, Field

from refinery.data.pairs import REJECTED, rejected
from refinery.errors import RowError, UserError
from refinery.ops._context import Context
from refinery.ops._review.applying import overrule, read_decided
from refinery.ops._row import candidates_of
from refinery.ops._table import Table, TableParams, changed, dropped, kept
from refinery.params import OpParams
from refinery.records import REVIEW, Example, Outcome
from refinery.spec import catalog
from refinery.store.store import Store

VERSION = 1

ROUNDING = 1e-9


class Params(TableParams):
    min_difference: float = Field(0.0, ge=0)
    """Minimum difference between the two judgements, on the judging step's scale; 0 means any difference. Right and
    wrong are 1 apart."""


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """scores: `chosen` and `rejected`, their judgements. Reasons of dropped rows: not_judged, if no candidate has a
    judgement; one_text, if all candidates are the same; no_difference, if none is worse than the best by
    `min_difference`."""
    (table,) = tables
    store, fingerprint = getattr(table, "store", None), getattr(table, "fingerprint", "")
    if store is None or store.step(fingerprint) is None:  # a plan has the rows but not their judgements
        raise RowError("not_judged", transient=True)
    return made(store, fingerprint, params.min_difference)


def columns(params: Params) -> list[str]:
    """Return the columns that the step adds."""
    return [REJECTED]


def unfit(op: str, params: BaseModel) -> str | None:
    """Return why `pairs` cannot read a step of this op, or None if it can."""
    if _judgements(op, params) is not None:
        return None
    judging = [name for name in catalog.names(catalog.OPS) if catalog.operation(name).judgements]
    how = ", with these parameters," if op in judging else ""
    return f"pairs are made of judged candidates, and op {op}{how} judges none; read one of {', '.join(judging)}"


def pairs_of(store: Store, fingerprint: str, min_difference: float = 0.0) -> Iterator[Outcome]:
    """Yield each of the step's rows as a pair, or the reason why it has none. Pairs are built from the step's
    judgements; if it judges nothing, they are read from its rows, and a `min_difference` raises UserError."""
    row = store.step(fingerprint)
    if row is not None and row["op"] == REVIEW:
        decided = read_decided(store, fingerprint)
        yield from overrule(pairs_of(store, row["upstream"][0], min_difference), decided, adds=False)
        return
    if row is not None and _judgements(row["op"], _stored(row)) is not None:
        yield from made(store, fingerprint, min_difference)
        return
    if min_difference:
        name = row["name"] if row else fingerprint
        raise UserError(f"`min_difference` needs judged candidates, and step {name} judges none")
    for _, outcome in store.stream(fingerprint):
        if outcome.example is not None:
            try:
                rejected(outcome.example)
            except RowError as error:
                yield dropped(outcome.example, error.reason, detail=error.detail)
            else:
                yield kept(outcome.example, scores=outcome.scores)


def noting(outcomes: Iterable[Outcome], without: dict[str, str]) -> Iterator[Outcome]:
    """Yield the outcomes unchanged, and record in `without` the id and reason of each row that has no pair."""
    for outcome in outcomes:
        if outcome.example is None:
            without[outcome.example_id] = outcome.reason
        yield outcome


def made(store: Store, fingerprint: str, min_difference: float) -> Iterator[Outcome]:
    """Build pairs from the judging step's input candidates, since its output has only those that passed."""
    row = store.step(fingerprint)
    assert row is not None
    read = _judgements(row["op"], _stored(row))
    if read is None:
        raise UserError(f"pairs: step {row['name']}: {unfit(row['op'], _stored(row))}")
    before = (outcome for _, outcome in store.stream(row["upstream"][0]))  # in the same order
    for _, judged in store.stream(fingerprint):
        if judged.example is not None:
            given = next(outcome.example for outcome in before if outcome.example_id == judged.example_id)
            assert given is not None
            yield _pair(given, read(judged.scores) if judged.scores else [], min_difference)


def _judgements(op: str, params: BaseModel) -> Any:
    """A function that reads the candidates' judgements from a step's scores; None if the step gives none."""
    judgements = catalog.operation(op).judgements if op in catalog.names(catalog.OPS) else None
    return judgements(params) if judgements else None


def _stored(row: dict[str, Any]) -> BaseModel:
    """A stored step's parameters."""
    if row["op"] not in catalog.names(catalog.OPS):
        return OpParams()
    return catalog.operation(row["op"]).Params.model_construct(**row["params"])


def _pair(example: Example, judgements: Sequence[float | None], min_difference: float) -> Outcome:
    judged = zip(candidates_of(example), judgements, strict=False)  # a judge may grade only the first few
    known = [(float(value), text) for text, value in judged if value is not None]
    if not known:
        return dropped(example, "not_judged")
    best, chosen = max(known, key=lambda each: each[0])
    others = [each for each in known if each[1].strip() != chosen.strip()]
    if not others:
        return dropped(example, "one_text")
    worst, other = min(others, key=lambda each: each[0])
    scores = {"chosen": best, "rejected": worst}
    if best - worst < max(min_difference - ROUNDING, ROUNDING):
        return dropped(example, "no_difference", scores)
    pair = replace(example, response=chosen, candidates=(), meta={**example.meta, REJECTED: other})
    return changed(pair, scores=scores)
