"""Mix the rows of several steps in given proportions, to replay general data with domain data (share 0.2 is usual).

All rows of the first step are kept. Enough rows are taken from the others to make up `share` of the result. A digest of
the seed and the row's id selects them, so rows added later change few choices; `by` selects by a per-row number
instead. No row is taken twice unless `replacement` is set.
"""

import itertools
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Literal

from pydantic import Field, model_validator

from refinery.errors import RowError, UserError, did_you_mean
from refinery.ops._context import Context
from refinery.ops._draw import Column, numbers, uniform
from refinery.ops._table import Table, TableParams, created, derived, dropped, kept
from refinery.params import ModelName
from refinery.records import Outcome
from refinery.text.words import count

VERSION = 1
VARIABLES: tuple[str, ...] = ()
READS = (2, None)
PAGE = 1000
"""Rows counted together."""

Part = Annotated[float, Field(ge=0, lt=1)]


class Params(TableParams):
    share: Part | dict[str, Part] | None = None
    """The other steps' share of the result: one number for all of them (each in proportion to its size), or one per
    step, {general: 0.15, code: 0.05}. By default all rows of all steps are taken."""
    unit: Literal["rows", "words", "tokens"] = "rows"
    """What `share` counts. Words, in prompt and response, are counted as by length_filter."""
    model: ModelName | None = None
    """With unit tokens: the model whose tokenizer counts."""
    replacement: bool = False
    """Repeat rows if a step has too few; the copies are created rows that name their original."""
    by: Column | None = None
    """A column or template that gives each row a number: from the other steps, the rows with the lowest are taken
    instead of random ones. `cost`, in the file that `refinery attribute SPEC --rehearse STEP` writes, takes the rows
    that recover the most of what a training run has lost."""
    short: Literal["refuse", "take_all"] = "refuse"
    """Without replacement, if a step has too few rows: stop, or take all that it has."""

    @model_validator(mode="after")
    def _consistent(self) -> Params:
        self.refuse_unused(self.unit != "tokens", "without unit: tokens", "model")
        self.refuse_unused(self.share is None, "without share", "replacement", "by", "short")
        self.refuse_unused(self.replacement, "with replacement", "short")
        if self.unit == "tokens" and self.model is None:
            raise ValueError("`unit: tokens` needs `model`, whose tokenizer counts them")
        if isinstance(self.share, dict) and sum(self.share.values()) >= 1:
            raise ValueError("the shares leave nothing for the first step")
        return self


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """The first step's rows in their order, then the others', step by step.

    If several steps output the same id, the first version keeps it; other versions that are taken become created rows.
    scores: `from` (the step), `size` in `unit`, and for a sampled step `rank` (the smallest are taken), `wanted` and
    `reached` (shares of the result). Reasons: ok, repeated (a copy or a second version), not_taken; with `by` also
    not_a_number and template_error.
    """
    for _, message in mistakes(params, [table.name for table in tables], {}):
        raise UserError(f"mix: {message}")
    sizes = [await _sizes(table, params, ctx) for table in tables]
    failures: dict[str, RowError] = {}
    ranks = [_ranks(table, params, ctx.seed, failures) for table in tables[1:]]
    drawn, counts = _draw(tables, sizes, ranks, params)
    whole = sum(sizes[number][each] * times for number, taken in enumerate(counts) for each, times in taken.items())
    reached = [
        sum(sizes[number][each] * times for each, times in taken.items()) / whole if whole else 0.0
        for number, taken in enumerate(counts)
    ]
    there = {example_id for each in sizes for example_id in each}
    taken_at_all = {example_id for taken in counts for example_id in taken}

    def outcomes() -> Iterable[Outcome]:
        done: set[str] = set()
        for number, table in enumerate(tables):
            for example in table:
                scores: dict[str, Any] = {"from": table.name, "size": sizes[number][example.id], "unit": params.unit}
                if number and params.share is not None:
                    wanted = _wanted(table.name, params)
                    scores |= {"rank": ranks[number - 1].get(example.id), "reached": reached[number]}
                    scores |= {"wanted": drawn if wanted is None else wanted}
                for copy in range(counts[number].get(example.id, 0)):
                    if example.id not in done:
                        done.add(example.id)
                        yield kept(example, scores=scores)
                    else:
                        yield created(derived(example, "mix", number, copy, taken=there), "repeated", scores)
                if example.id not in taken_at_all and example.id not in done:
                    done.add(example.id)
                    failure = failures.get(example.id) or RowError("not_taken")
                    yield dropped(example, failure.reason, scores, failure.detail)

    return outcomes()


def mistakes(params: Params, reads: Sequence[str], models: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
    names = reads[1:]
    for name in params.share if isinstance(params.share, dict) else ():
        if name not in names:
            yield "share", f'`share` names "{name}"{did_you_mean(name, names)}; it draws from {", ".join(names)}'


def _wanted(name: str, params: Params) -> float | None:
    """Return the step's own share, or None if one share covers all steps."""
    return params.share.get(name, 0.0) if isinstance(params.share, dict) else None


def shortfall(names: Sequence[str], rows: Sequence[int], params: Params) -> str:
    """Return the error that a run would stop with if a step has too few rows for its share. `names` and `rows` list the
    first step, then the sampled ones. Return "" if there are enough, or if row counts cannot show it."""
    if params.unit != "rows" or params.share is None:
        return ""
    totals = [float(each) for each in rows]
    _, targets = _targets(list(names), totals, params)
    pairs = zip(names[1:], totals[1:], targets, strict=True)
    return next((said for name, available, target in pairs if (said := _too_few(name, available, target, params))), "")


def _draw(
    tables: Sequence[Table], sizes: list[dict[str, float]], ranks: Sequence[Mapping[str, float]], params: Params
) -> tuple[float | None, list[dict[str, int]]]:
    """Return (total share, how often each row of each table is taken). `ranks` covers all tables but the first."""
    if params.share is None:
        return None, [dict.fromkeys(each, 1) for each in sizes]
    names = [table.name for table in tables]
    ordered = [
        {each: own[each] for _, each in sorted((rank, each) for each, rank in ranked.items())}
        for own, ranked in zip(sizes[1:], ranks, strict=True)
    ]
    together, targets = _targets(names, [sum(each.values()) for each in (sizes[0], *ordered)], params)
    counts = [dict.fromkeys(sizes[0], 1)]
    for name, each, target in zip(names[1:], ordered, targets, strict=True):
        counts.append(_take(name, each, target, params))
    return together, counts


def _ranks(table: Table, params: Params, seed: int, failures: dict[str, RowError]) -> dict[str, float]:
    """Return each row's rank by id; the smallest are taken first. Rows that `by` fails on go into `failures`."""
    if params.by is None:
        return {each: uniform(seed, each) for each in table.ids}
    ranks, without = numbers(params.by, table)
    failures |= without
    return ranks


def _targets(names: Sequence[str], totals: Sequence[float], params: Params) -> tuple[float, list[float]]:
    """Return (total share, target amount for each step but the first), given how much each step has."""
    if isinstance(params.share, dict):
        together = sum(params.share.values())
        targets = [totals[0] / (1 - together) * (_wanted(name, params) or 0.0) for name in names[1:]]
    else:
        together = params.share or 0.0
        target, whole = totals[0] / (1 - together) * together, sum(totals[1:])
        targets = [target * total / whole if whole else target for total in totals[1:]]
    return together, _whole(targets) if params.unit == "rows" else targets


def _too_few(name: str, available: float, target: float, params: Params) -> str:
    if available >= target or params.replacement or params.short != "refuse":
        return ""
    return (
        f"mix: {name} has {available:g} {params.unit} and {target:g} are needed for the share: lower `share`, or set "
        "`short: take_all` or `replacement: true`"
    )


def _whole(targets: list[float]) -> list[float]:
    """Round to whole numbers whose sum is the rounded sum."""
    floors = [int(target) for target in targets]
    order = sorted(range(len(targets)), key=lambda i: floors[i] - targets[i])
    for i in order[: round(sum(targets)) - sum(floors)]:
        floors[i] += 1
    return [float(each) for each in floors]


def _take(name: str, sizes: dict[str, float], target: float, params: Params) -> dict[str, int]:
    """How often each row is taken: in the order of `sizes` until the sum is nearest to the target."""
    available = sum(sizes.values())
    if message := _too_few(name, available, target, params):
        raise UserError(message)
    counts: dict[str, int] = {}
    total = 0.0
    for example_id in itertools.cycle(sizes) if params.replacement and available > 0 else sizes:
        if total + sizes[example_id] / 2 > target:
            break
        counts[example_id] = counts.get(example_id, 0) + 1
        total += sizes[example_id]
    return counts


async def _sizes(table: Table, params: Params, ctx: Context) -> dict[str, float]:
    """Return each row's size in `unit`, by id."""
    if params.unit == "rows":
        return dict.fromkeys(table.ids, 1.0)
    sizes: dict[str, float] = {}
    rows = iter(table)
    while page := list(itertools.islice(rows, PAGE)):
        texts = [[*(turn["content"] for turn in example.prompt), example.response] for example in page]
        if params.model is None:
            counts = iter([count(text) for parts in texts for text in parts])
        else:
            counts = iter(await ctx.count_tokens(params.model, [text for parts in texts for text in parts]))
        for example, parts in zip(page, texts, strict=True):
            sizes[example.id] = float(sum(itertools.islice(counts, len(parts))))
    return sizes
