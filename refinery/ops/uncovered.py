"""Keep the passages with sentences that no question reaches, so that a second `questions` step can ask about those.

It reads two steps: the passages, and the pairs that were made from them and have passed a `support_filter`.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from refinery.checks.faithfulness import is_lead_in, split_statements
from refinery.ops._context import Context
from refinery.ops._table import Table, TableParams, dropped, kept
from refinery.records import Example, Outcome

VERSION = 1
READS = (2, 2)
PASSES_FIRST = True
KEEPS_TEXT = True


class Params(TableParams):
    """A passage is its row's answer."""


@dataclass(frozen=True)
class PassageCoverage:
    passage: Example
    sentences: int
    """Items, table rows and pieces of code too, but no line that only announces one."""
    unreached: list[str]


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """A passage that stays gets the column `uncovered`, with one sentence a line.

    scores: `sentences`, `unreached`. Reasons: ok, covered, and reference_set for the pairs.
    """
    passages, pairs = tables
    outcomes = {pair.id: dropped(pair, "reference_set") for pair in pairs}
    for each in measure_coverage(passages, pairs):
        row = replace(each.passage, meta={**each.passage.meta, "uncovered": "\n".join(each.unreached)})
        scores = {"sentences": each.sentences, "unreached": len(each.unreached)}
        outcomes[row.id] = kept(row, "ok", scores) if each.unreached else dropped(row, "covered", scores)
    return outcomes.values()


def measure_coverage(passages: Iterable[Example], pairs: Iterable[Example]) -> Iterator[PassageCoverage]:
    """A sentence is reached if it supports a pair of its passage, or of another passage with the same text."""
    rows, supports = list(passages), defaultdict(list)
    texts = {row.id: row.answer for row in rows}
    for pair in pairs:
        for parent in texts.keys() & pair.parents:
            supports[texts[parent]].append(f"\n{pair.meta.get('support')}\n")
    for row in rows:
        sentences = [each for each in dict.fromkeys(split_statements(row.answer)) if not is_lead_in(each)]
        reached = "".join(supports[row.answer])
        yield PassageCoverage(row, len(sentences), [each for each in sentences if f"\n{each}\n" not in reached])


def columns(params: Params) -> list[str]:
    """Return the columns that the step adds."""
    return ["uncovered"]
