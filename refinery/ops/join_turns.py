"""Put the rows that `split_turns` made back into their dialogues, each response in the place of its turn.

A dialogue keeps its id. Its last answer is the response, as in any row, and its prompt has the new earlier turns.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from refinery.data.turns import has_words, replace_text
from refinery.ops._context import Context
from refinery.ops._table import Table, TableParams, changed, dropped, kept
from refinery.params import auto
from refinery.records import JOINED, SPLIT_TURNS, TURN, Example, Outcome

VERSION = 1


class Params(TableParams):
    all_or_none: bool = auto(False)
    """If one text of a dialogue fell back or was dropped, all keep their old words. Else only that one does.
    auto: true after a `rewrite` that may change the language, so that no row is half translated."""


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """scores of a dialogue: `texts`, how many were to be rewritten, and `passed`. Reasons: ok, incomplete for a
    dialogue that falls back under `all_or_none`, and joined for the rows of the turns, which end here."""
    return _join_rows(tables[0], params)


def _join_rows(table: Table, params: Params) -> Iterator[Outcome]:
    responses: dict[str, dict[int, str]] = defaultdict(dict)
    for row in table:
        if TURN in row.meta and not row.fell_back:
            responses[row.parents[0]][row.meta[TURN]] = row.response
    for row in table:
        if TURN in row.meta:
            yield dropped(row, JOINED)
        elif SPLIT_TURNS in row.meta:
            yield _join_dialogue(row, responses[row.id], params)
        else:
            yield kept(row)


def _join_dialogue(row: Example, responses: Mapping[int, str], params: Params) -> Outcome:
    """`responses`: of the turns that passed, by their index in the prompt."""
    texts, passed = len(row.meta[SPLIT_TURNS]), len(responses)
    if has_words(row.answer):
        texts += 1
        passed += not row.fell_back
    scores = {"texts": texts, "passed": passed}
    row = replace(row, meta={name: value for name, value in row.meta.items() if name != SPLIT_TURNS})
    if params.all_or_none and 0 < passed < texts:
        return Outcome(row.id, "fell_back", "incomplete", row.fall_back(), scores)
    prompt = list(row.prompt)
    for index, response in responses.items():
        prompt[index] = replace_text(prompt[index], response)
    if prompt == row.prompt:
        return kept(row, scores=scores)
    return changed(replace(row, prompt=prompt, fell_back=False), scores=scores)
