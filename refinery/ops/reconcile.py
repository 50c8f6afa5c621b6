"""Of questions that were written from passages, drop the copies, and find those that two passages answer differently.

`deduplicate` would take "14 days" and "28 days" for near copies, and keep either. Here two questions are the same if
they differ only in endings, articles, auxiliaries and prepositions, and alike if their embeddings are near.

    the same; one answer says all that the other says                the later one is a copy
    the same, of two passages; other numbers, names, or yes for no   both are dropped as a conflict
    the same or alike, of two passages; other words                  both stay, as may_conflict
    alike, with one supporting sentence and one answer               the later one is a copy

Alike questions are not compared if each names something that the other's passage lacks.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import TYPE_CHECKING, Any

import numpy as np
from pydantic import Field

from refinery.ops._context import Context
from refinery.ops._table import Table, TableParams, dropped, kept
from refinery.params import EncoderName, auto
from refinery.records import Example, Outcome
from refinery.text import names
from refinery.text.grammar import list_words
from refinery.text.negation import is_negated
from refinery.text.numbers import with_digits
from refinery.text.stems import read_stems, stem_word
from refinery.text.words import words

if TYPE_CHECKING:
    from refinery.spec.auto.survey import Survey

VERSION = 1
READS = (1, None)
KEEPS_TEXT = True
THRESHOLDS = {"min_cosine": "which rows stay decides which others go"}
COMPARED = 8
"""Earlier rows that a row is compared with: as many of the same, and of those alike."""
BLOCK = 256
_JOINING = list_words("articles", "auxiliaries", "prepositions")


class Params(TableParams):
    min_cosine: float | None = Field(0.85, gt=0, le=1)
    """From this cosine on two questions are alike; null finds only the same ones, without an encoder."""
    encoder: EncoderName = auto("all-MiniLM-L6-v2")
    """auto: all-MiniLM-L6-v2 for English, else a multilingual one."""

    def choose_auto(self, rows: Survey) -> dict[str, Any]:
        if self.min_cosine is None:
            return {}
        # of documents, the source's questions are only headings
        return {"encoder": rows.encoder if rows.purpose == "documents" else rows.question_encoder}


@dataclass(frozen=True)
class _Pair:
    row: Example
    key: tuple[str, ...]
    asked: set[str]
    said: set[str]
    """The stems and digits that the answer adds to the question."""
    named: set[str]
    passage: set[str]
    """Its stems and digits, shared by the rows of one passage."""


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Rows stay in their order. A row's passage is its parent, with the text in the column `text`.

    scores: `other`, the id of the row that decided. Reasons: ok, copy, conflict, may_conflict.
    """
    stem_passage = cache(lambda text: read_stems(with_digits(text)))
    pairs = [_read_pair(row, stem_passage) for row in {row.id: row for table in tables for row in table}.values()]
    alike, same = await _find_alike(pairs, params, ctx), defaultdict[tuple[str, ...], list[int]](list)
    verdicts: dict[int, tuple[str, int]] = {}
    for index, pair in enumerate(pairs):
        earlier = [each for each in (*same[pair.key][:COMPARED], *alike[index]) if verdicts.get(each, "-")[0] != "copy"]
        found = {verdict: each for each in reversed(earlier) if (verdict := _compare(pair, pairs[each]))}
        verdict = next((each for each in ("copy", "conflict", "may_conflict") if each in found), None)
        if verdict:
            verdicts[index] = verdict, found[verdict]
        if verdict != "copy":
            same[pair.key].append(index)
            if verdict and verdicts.get(found[verdict], "-")[0] != "conflict":
                verdicts[found[verdict]] = verdict, index

    def decide(index: int) -> Outcome:
        if index not in verdicts:
            return kept(pairs[index].row)
        reason, other = verdicts[index][0], pairs[verdicts[index][1]].row
        outcome = (kept if reason == "may_conflict" else dropped)(pairs[index].row, reason, {"other": other.id})
        return replace(outcome, detail=f"{other.question} {other.response}")

    return map(decide, range(len(pairs)))


def _read_pair(row: Example, stem_passage: Callable[[str], set[str]]) -> _Pair:
    question, answer = with_digits(row.question), with_digits(row.response)
    key, asked = tuple(stem_word(word) for word in words(question) if word not in _JOINING), read_stems(question)
    said = read_stems(answer) - asked
    named = {stem_word(word) for name in names.read(answer) for word in words(" ".join(name))}
    return _Pair(row, key, asked, said, named & said, stem_passage(str(row.meta.get("text", ""))))


async def _find_alike(pairs: Sequence[_Pair], params: Params, ctx: Context) -> list[list[int]]:
    """Return for each row the nearest earlier ones."""
    if params.min_cosine is None or not pairs:
        return [[] for _ in pairs]
    vectors, alike = await ctx.embed(params.encoder, [pair.row.question for pair in pairs]), []
    for start in range(0, len(pairs), BLOCK):
        for index, cosines in enumerate(vectors[start : start + BLOCK] @ vectors[: start + BLOCK].T, start):
            near = np.flatnonzero(cosines[:index] >= params.min_cosine)
            alike.append(near[np.argsort(-cosines[near], kind="stable")][:COMPARED].tolist())
    return alike


def _compare(one: _Pair, other: _Pair) -> str | None:
    is_same, has_one_passage = one.key == other.key, one.row.parents == other.row.parents
    is_opposed = is_negated(one.row.response) != is_negated(other.row.response)
    numbers = [{stem for stem in pair.said if stem[0].isdigit()} for pair in (one, other)]
    has_other_facts = is_opposed or _diverge(*numbers) or _diverge(one.named, other.named)
    if is_same and has_one_passage:
        return "copy"
    if not is_opposed and not _diverge(one.said, other.said):
        has_one_support = one.row.meta.get("support") == other.row.meta.get("support") and one.said == other.said
        return "copy" if is_same or has_one_support else None
    if has_one_passage or (not is_same and _names_more(one, other) and _names_more(other, one)):
        return None
    return "conflict" if is_same and has_other_facts else "may_conflict"


def _diverge(first: set[str], second: set[str]) -> bool:
    return not (first <= second or second <= first)


def _names_more(one: _Pair, other: _Pair) -> bool:
    """Whether its question has a word of its own passage that the other's lacks."""
    return bool(one.asked & one.passage - other.passage - other.asked)
