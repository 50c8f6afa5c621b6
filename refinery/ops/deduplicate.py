"""Drop duplicate and near-duplicate rows, and rows too similar to the items of a benchmark.

It drops rows whose texts are equal apart from case and spacing. With `min_cosine` it then drops rows with similar
embeddings (refinery/ops/_vectors.py), which may differ in a number or a name.
Rows are scanned in order of preference, and a row is dropped if its cosine to a kept row
reaches `min_cosine`. So every dropped row is near a kept one, and a chain of small steps does not merge two distant
rows.

A row's `question` is its whole conversation. Rows that are near because they share a passage, a system prompt or
earlier turns are compared again without that text (refinery/ops/_shared_text.py).

With `against`, one input step holds what must not be learned (test items). Rows that are near one of these items, have
a user turn that is, or contain one (refinery/ops/_containment.py) are dropped first, each naming its item; the items
themselves are dropped too.
"""

import re
import unicodedata
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

import numpy as np
from pydantic import Field, model_validator

from refinery.errors import RowError, UserError, did_you_mean
from refinery.ops import _vectors as neighbours
from refinery.ops._containment import SHORTEST, ItemIndex
from refinery.ops._context import Context
from refinery.ops._cosines import UNREAD, refuse_unread, unread
from refinery.ops._draw import number
from refinery.ops._shared_text import without_shared
from refinery.ops._table import Table, TableParams, dropped, kept
from refinery.params import EncoderName, Template, auto
from refinery.records import Example, Outcome, is_question
from refinery.templates import render, variables
from refinery.text.words import count

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 3
READS = (1, None)
VARIABLES = ("last_turn",)
"""`last_turn` is the last turn that the user wrote; `question` is the whole conversation."""
THRESHOLDS = {"min_cosine": "which rows stay decides which others go"}
BATCH = 1024
"""Texts sent to the encoder together."""
SHARED = "shared_text"
NOTHING = "(nothing else)"
"""Embedded for a row that has only shared text, so that such rows are near each other."""
SHOWN = 200
"""Characters of a benchmark's item that are stored with a row that was dropped for it."""


class Params(TableParams):
    of: Template | None = None
    """What is compared. Default: a copy has the same question and answer, and the cosines are of the question."""
    min_cosine: float | None = Field(None, gt=0, le=1)
    """At or above this cosine, such as 0.95, two texts are near-duplicates. Default: only equal texts are found."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """auto: all-MiniLM-L6-v2 for English, else a multilingual one."""
    keep: Literal["first", "longest", "best"] = "first"
    """Which duplicate is kept: the first, the one with the longest text, or the one with the highest `score`."""
    score: Template | None = None
    """With keep: best, a number for each row."""
    against: str | None = None
    """The step in `from` (or a name under `sources:`) whose rows must not be in the result."""
    against_of: Template | None = None
    """What is compared in the rows of `against`; defaults to `of`."""
    min_item_cosine: float | None = Field(0.95, gt=0, le=1)
    """With `against`: at or above this cosine a row is near an item. It follows `min_cosine` if the step sets that;
    null needs no encoder."""
    min_contained: float | None = Field(0.7, gt=0, le=1)
    """With `against`: a row that has this share of an item's eight-word sequences contains the item. With the default
    `of`, answers are searched too. null turns the search off."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        return {"encoder": rows.question_encoder} if self.embeds else {}

    @property
    def compared(self) -> str:
        return self.of or "{{ question }}"

    @property
    def embeds(self) -> bool:
        return self.min_cosine is not None or (self.against is not None and self.min_item_cosine is not None)

    @model_validator(mode="before")
    @classmethod
    def _one_cosine(cls, data: Any) -> Any:
        if isinstance(data, dict) and data.get("against") and "min_cosine" in data:
            return {"min_item_cosine": data["min_cosine"], **data}
        return data

    @model_validator(mode="after")
    def _consistent(self) -> Params:
        self.refuse_unused(self.keep != "best", "without keep: best", "score")
        self.refuse_unused(not self.embeds, "without min_cosine", "encoder")
        self.refuse_unused(self.against is None, "without against", "against_of", "min_item_cosine", "min_contained")
        if self.keep == "best" and self.score is None:
            raise ValueError("`keep: best` needs `score`, a number for each row")
        return self


@dataclass(slots=True)
class _Rows:
    """Rows with their texts, each id once."""

    ids: list[str] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)
    """Normalized, but with their line breaks."""
    answers: list[int] = field(default_factory=list)
    """Hashes, in which copies must agree too. 0 if the step has its own `of`."""
    turn_counts: list[int] = field(default_factory=list)
    """Turns that the text holds: conversations of different lengths are not near-duplicates."""
    turns: dict[int, list[str]] = field(default_factory=dict)
    """With `against`: for a row of several turns, by its index, the texts of single user turns."""
    contained: dict[int, tuple[int, float]] = field(default_factory=dict)
    """For a row that contains an item, by its index: (the item's index, the share of its n-grams)."""
    lengths: list[int] = field(default_factory=list)
    scores: list[float] = field(default_factory=list)
    failures: dict[str, RowError] = field(default_factory=dict)


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Rows stay in their order.

    scores: `match` ("exact", "near", "contained", or null), `group` (the id of the kept row; its own id if this row is
    kept), `nearest` (the nearest kept row that was preferred to it) and its `cosine`, `size` (rows that this one
    represents, itself included), `min_cosine`; for a contaminated row `item`, `item_text` and the cosine to it, or the
    share `contained`. Reasons: ok, duplicate, near_duplicate, contaminated, reference_set (the items), shared_text
    (kept: near another row only through text that they share), nothing_to_compare (kept: an empty text),
    unknown_to_encoder (kept: compared only as text), template_error, not_a_number. Raises UserError if the encoder does
    not know the script of over a tenth of the texts.
    """
    references, rest = _apart(tables, params)
    items = _read_items(references, params.against_of or params.compared)
    rows = _read_rows(rest, params, items)
    if items.failures and not items.ids:
        raise UserError(f"deduplicate: {params.against}: {next(iter(items.failures.values()))} (set `against_of`)")
    found: dict[str, tuple[str, dict[str, Any]]] = {}
    vectors = await _embed(rows.texts, params, ctx)
    item_vectors = await _embed(items.texts, params, ctx)
    for texts, found_vectors in ((rows.texts, vectors), (items.texts, item_vectors)):
        if found_vectors is not None:
            refuse_unread("deduplicate", params.encoder, texts, found_vectors)
    if items.ids:
        await _contaminated(rows, items, vectors, item_vectors, params, ctx, found)
    _exact(rows, params, found)
    if vectors is not None and params.min_cosine is not None:
        await _near(rows, vectors, params, ctx, found)
    return _outcomes(references, rest, rows, found)


def row_bytes(params: Params) -> int:
    return 5300 if params.embeds else 500  # with a vector and its entry in the index


def libraries(params: Params) -> list[str]:
    return ["faiss"] if params.embeds else []


def mistakes(params: Params, reads: Sequence[str], models: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    if params.against is not None and params.against not in reads:
        hint = did_you_mean(params.against, reads)
        yield "against", f'`against` names "{params.against}"{hint}; it reads {", ".join(reads)}'
    elif list(reads) == [params.against]:
        yield "against", f"it reads only {params.against}; add the step to deduplicate to `from`"


def _apart(tables: Sequence[Table], params: Params) -> tuple[list[Table], list[Table]]:
    """(items of the reference set, rows to compare)."""
    for _, message in mistakes(params, [table.name for table in tables], {}):
        raise UserError(f"deduplicate: {message}")
    rest = [table for table in tables if table.name != params.against]
    return [table for table in tables if table.name == params.against], rest


def normal(text: str) -> str:
    """Fold case and collapse white space."""
    return re.sub(r"\s+", " ", unicodedata.normalize("NFC", text).casefold()).strip()


def _normal_lines(text: str) -> str:
    return "\n".join(filter(None, map(normal, text.split("\n"))))


def _flat(text: str) -> str:
    return text.replace("\n", " ")


def _render(of: str, example: Example, turn: str | None = None) -> str:
    """Render the compared text for the whole conversation, or for one of its turns."""
    question = "\n".join(each["content"] for each in example.prompt) if turn is None else turn
    return _normal_lines(render(of, {"last_turn": example.question, **example.fields(), "question": question}))


def _user_turns(example: Example) -> list[str]:
    return [turn["content"] for turn in example.prompt if is_question(turn)]


def _distinct(examples: Iterable[Example]) -> Iterator[Example]:
    seen: set[str] = set()
    for example in examples:
        if example.id not in seen:
            seen.add(example.id)
            yield example


def _all_splits(table: Table) -> Iterable[Example]:
    """A table has only train rows, but an item is an item in whichever split its source put it."""
    store = getattr(table, "store", None)
    if store is None:
        return table
    outcomes = store.stream(table.fingerprint)  # type: ignore[attr-defined]
    return (outcome.example for _, outcome in outcomes if outcome.example is not None)


def _read_items(tables: Sequence[Table], of: str) -> _Rows:
    """An item of several turns is there twice: whole, and as its first question, unless that is only a greeting."""
    items = _Rows()
    for example in _distinct(example for table in tables for example in _all_splits(table)):
        asked = _user_turns(example) if len(example.prompt) > 1 else []
        turns = [turn for turn in asked if len(asked) == 1 or count(turn) >= SHORTEST][:1]
        try:
            texts = [_render(of, example, turn) for turn in (None, *turns)]
        except RowError as error:
            items.failures[example.id] = error
            continue
        for text in filter(None, dict.fromkeys(texts)):
            items.ids.append(example.id)
            items.texts.append(text)
    return items


def _read_rows(tables: Sequence[Table], params: Params, items: _Rows) -> _Rows:
    rows = _Rows()
    index = ItemIndex(items.texts) if items.ids and params.min_contained else None
    has_turns = "question" in variables(params.compared)
    for example in _distinct(example for table in tables for example in table):
        asked = _user_turns(example) if items.ids and has_turns and len(example.prompt) > 1 else []
        try:
            text = _render(params.compared, example)
            turns = [_render(params.compared, example, turn) for turn in asked]
            value = number(params.score, example) if params.score else 0.0
        except RowError as error:
            rows.failures[example.id] = error
            continue
        if not text:
            continue
        if any(turns):
            rows.turns[len(rows.ids)] = list(filter(None, turns))
        if index is not None:
            answers = dict.fromkeys([example.answer, example.response]) if params.of is None else ()
            best = index.find("\n".join([text, *map(normal, answers)]))
            if best and best[1] >= (params.min_contained or 1):
                rows.contained[len(rows.ids)] = best
        rows.ids.append(example.id)
        rows.texts.append(text)
        rows.answers.append(0 if params.of else hash(normal(example.answer)))
        rows.turn_counts.append(len(example.prompt) if has_turns else 1)
        rows.lengths.append(len(text))
        rows.scores.append(value)
    return rows


async def _embed(texts: list[str], params: Params, ctx: Context) -> np.ndarray | None:
    """(n, d) float32 unit vectors, equal texts embedded once; None without a cosine to reach or without a text."""
    if not (params.embeds and texts):
        return None
    texts = list(map(_flat, texts))
    places = {text: place for place, text in enumerate(dict.fromkeys(texts))}
    distinct = list(places)
    vectors: np.ndarray | None = None
    for start in range(0, len(distinct), BATCH):
        part = await ctx.embed(params.encoder, distinct[start : start + BATCH])
        if vectors is None:
            vectors = np.empty((len(distinct), part.shape[1]), dtype=np.float32)
        vectors[start : start + len(part)] = part
    assert vectors is not None
    return vectors if len(distinct) == len(texts) else vectors[[places[text] for text in texts]]


async def _contaminated(
    rows: _Rows,
    items: _Rows,
    vectors: np.ndarray | None,
    item_vectors: np.ndarray | None,
    params: Params,
    ctx: Context,
    found: dict[str, tuple[str, dict[str, Any]]],
) -> None:
    texts = {_flat(text): place for place, text in reversed(list(enumerate(items.texts)))}
    near: dict[int, tuple[float, int]] = {}
    if vectors is not None and item_vectors is not None:
        owners = [place for place, turns in rows.turns.items() for _ in turns]
        turn_vectors = await _embed([turn for turns in rows.turns.values() for turn in turns], params, ctx)
        for places, queries in ((range(len(rows.ids)), vectors), (owners, turn_vectors)):
            nearest, cosines = ((), ()) if queries is None else neighbours.nearest(queries, item_vectors, seed=ctx.seed)
            for place, item, value in zip(places, nearest, cosines, strict=True):
                if item >= 0 and (cosine := round(float(value), 6)) >= (params.min_item_cosine or 1):
                    near[place] = max(near.get(place, (cosine, int(item))), (cosine, int(item)))
    for place, example_id in enumerate(rows.ids):
        text = rows.texts[place]
        lines = [line for line in text.split("\n") if params.min_contained and count(line) > 2]
        same = [texts[each] for each in map(_flat, (text, *rows.turns.get(place, ()), *lines)) if each in texts]
        scores: dict[str, Any]
        if same:
            item, scores = same[0], {"match": "exact", "cosine": 1.0}
        elif place in near:
            item, scores = near[place][1], {"match": "near", "cosine": near[place][0]}
        elif place in rows.contained:
            item, share = rows.contained[place]
            scores = {"match": "contained", "contained": round(share, 6), "cosine": None}
        else:
            continue
        scores |= {"item": items.ids[item], "item_text": _flat(items.texts[item])[:SHOWN]}
        found[example_id] = ("contaminated", {**scores, "min_cosine": params.min_item_cosine})


def _preferred(rows: _Rows, params: Params, found: dict[str, tuple[str, dict[str, Any]]]) -> list[int]:
    """Return the indices of the remaining rows, preferred ones first; ties keep their order."""
    by = {"first": lambda i: 0, "longest": lambda i: -rows.lengths[i], "best": lambda i: -rows.scores[i]}[params.keep]
    return sorted((i for i, example_id in enumerate(rows.ids) if example_id not in found), key=lambda i: (by(i), i))


def _exact(rows: _Rows, params: Params, found: dict[str, tuple[str, dict[str, Any]]]) -> None:
    first: dict[tuple[int, str, int], str] = {}
    for place in _preferred(rows, params, found):
        example_id = rows.ids[place]
        stays = first.setdefault((rows.turn_counts[place], _flat(rows.texts[place]), rows.answers[place]), example_id)
        if stays != example_id:
            scores = {"match": "exact", "group": stays, "nearest": stays, "cosine": 1.0}
            found[example_id] = ("duplicate", {**scores, "min_cosine": params.min_cosine})


async def _near(
    rows: _Rows, vectors: np.ndarray, params: Params, ctx: Context, found: dict[str, tuple[str, dict[str, Any]]]
) -> None:
    by_turns: dict[int, list[int]] = {}
    for place in _preferred(rows, params, found):
        by_turns.setdefault(rows.turn_counts[place], []).append(place)
    groups: list[list[int]] = []
    for order in by_turns.values():
        moved = order != list(range(len(vectors)))
        groups += _group_rows(rows, order, vectors[order] if moved else vectors, "ok", params, ctx.seed, found)
    left: dict[int, str] = {}
    while groups:  # each round takes text away: first a system prompt, say, then a passage
        again = []
        for group in groups:
            if rests := without_shared([left.get(place, rows.texts[place]) for place in group]):
                left |= dict(zip(group, rests, strict=True))
                again.append(group)
        rest_vectors = await _embed([left[place] or NOTHING for group in again for place in group], params, ctx)
        groups, start = [], 0
        for group in again:
            assert rest_vectors is not None
            own, start = rest_vectors[start : start + len(group)], start + len(group)
            of_leader = found[rows.ids[group[0]]]  # it stays, as it did in the first round
            groups += _group_rows(rows, group, own, SHARED, params, ctx.seed, found)
            found[rows.ids[group[0]]] = of_leader
    for example_id in (rows.ids[place] for place in unread(rows.texts, vectors)):
        reason, scores = found[example_id]
        found[example_id] = (UNREAD if reason == "ok" else reason, scores)
    for reason, scores in found.values():
        if reason == "duplicate":  # its twin may be a near-duplicate of another row
            scores["group"] = found[scores["nearest"]][1]["group"]


def _group_rows(
    rows: _Rows,
    order: list[int],
    vectors: np.ndarray,
    reason: str,
    params: Params,
    seed: int,
    found: dict[str, tuple[str, dict[str, Any]]],
) -> list[list[int]]:
    """Decide on the rows at the indices `order`, which have these vectors; those that stay get `reason`. Return the
    groups of near-duplicates, each beginning with the row that stays."""
    assert params.min_cosine is not None
    result = neighbours.leaders(vectors, params.min_cosine, seed=seed)
    groups: dict[int, list[int]] = {}
    for rank, place in enumerate(order):
        leader, other = int(result.leader[rank]), int(result.nearest[rank])
        scores: dict[str, Any] = {
            "match": None if leader == rank else "near",
            "group": rows.ids[order[leader]],
            "nearest": rows.ids[order[other]] if other >= 0 else None,
            "cosine": round(float(result.cosine[rank]), 6) if other >= 0 else None,
            "min_cosine": params.min_cosine,
        }
        found[rows.ids[place]] = (reason if leader == rank else "near_duplicate", scores)
        if leader != rank:
            groups.setdefault(leader, [order[leader]]).append(place)
    return list(groups.values())


def _outcomes(
    references: Sequence[Table], rest: Sequence[Table], rows: _Rows, found: dict[str, tuple[str, dict[str, Any]]]
) -> Iterator[Outcome]:
    sizes: dict[str, int] = {}
    for reason, scores in found.values():
        if reason in ("duplicate", "near_duplicate"):
            sizes[scores["group"]] = sizes.get(scores["group"], 1) + 1
    compared, done = set(rows.ids), set()
    for table in rest:
        for example in table:
            if example.id in done:
                continue
            done.add(example.id)
            if failure := rows.failures.get(example.id):
                yield dropped(example, failure.reason, detail=failure.detail)
            elif example.id not in compared:
                yield kept(example, "nothing_to_compare")
            else:
                reason, scores = found.get(example.id, ("ok", {"match": None, "group": example.id}))
                if reason in ("ok", UNREAD, SHARED):
                    yield kept(example, reason, {**scores, "size": sizes.get(example.id, 1)})
                else:
                    yield dropped(example, reason, scores)
    for table in references:
        for example_id in table.ids:
            if example_id not in done:
                done.add(example_id)
                yield dropped(example_id, "reference_set")
