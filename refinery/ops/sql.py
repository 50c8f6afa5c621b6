"""Run a custom SELECT over the input steps as tables (refinery/data/sql.py sandboxes it).

A table has the columns id, question, answer, response, split and fell_back, the JSON columns prompt, candidates and
parents, then the rows' own columns (as JSON if they hold lists, objects or mixed types). A result row with a known id
updates that row. One without an id, or with an unknown id, creates a row. A row that is not in the result is dropped.
Without ORDER BY, rows come in DuckDB's order. Beside DuckDB's functions there is `whole_sentences(text)`, the text up
to the end of its last finished sentence.

`question` is the last turn that the user wrote, `prompt` has all turns. On rows that no step has rewritten, an edit of
`answer` or of the column that it was read from is one of `response` too, and what is cut from `response` is cut from
`answer`; a response that a join brings from another table is no edit. A text that is replaced by a placeholder such
as [mail] is replaced everywhere in its row. Columns that still hold removed text, or that a SELECT of question and
answer leaves out, stay for later steps but are not exported. A dataset's card hides the query's quoted texts.
"""

import asyncio
import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from refinery.data import sql
from refinery.data.sources import plain
from refinery.data.turns import walk_texts
from refinery.errors import RowError, UserError
from refinery.ops._context import Context
from refinery.ops._edits import is_cut, spread_edits
from refinery.ops._table import Table, TableParams, changed, created, derived_id, dropped, kept
from refinery.records import ONLY_READ, Example, Message, Outcome, digest, replace_question

VERSION = 5
READS = (1, None)

OWN = {
    "id": "VARCHAR",
    "question": "VARCHAR",
    "answer": "VARCHAR",
    "response": "VARCHAR",
    "split": "VARCHAR",
    "fell_back": "BOOLEAN",
    "prompt": "JSON",
    "candidates": "JSON",
    "parents": "JSON",
}
"""Built-in columns and their types. A row's own column with one of these names cannot be queried."""
SPLITS = ("train", "validation", "test")


class Params(TableParams):
    query: str
    """One SELECT (or WITH ... SELECT) over tables named after the steps in `from`; put a name in double quotes if it
    has a dash or is an SQL keyword."""


def mistakes(params: Params, reads: Sequence[str], models: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
    if message := sql.check_syntax(params.query):
        yield "query", message + _hint_keyword(message, reads)


def _hint_keyword(message: str, names: Iterable[str]) -> str:
    near = next((name for name in names if f'near "{name}"' in message), None)
    return f" ({near} is also an SQL keyword: write it in double quotes, or rename the step)" if near else ""


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """The result's rows in the query's order, then the dropped ones.

    If several result rows have the same known id, the first is that row and the others are created from it. Extra
    columns become the row's own columns. Reasons: ok, made, repeated, not_selected, only_read (of a
    table that gives the result no row); for edited rows also removed_text_remains, earlier_turns_unchanged,
    response_unchanged. Raises UserError with DuckDB's message, or naming the invalid result row.
    """
    found: dict[str, Example] = {}
    for table in tables:
        for example in table:
            found.setdefault(example.id, example)
    types = {table.name: _types(table) for table in tables}
    rows = {table.name: sql.Rows(_rows(table, types[table.name]), types[table.name]) for table in tables}
    try:
        result = await asyncio.to_thread(sql.query, params.query, rows)
    except UserError as error:
        hint = _hint_keyword(str(error), rows)
        raise UserError(f"sql: step {ctx.step}: {str(error).removeprefix('sql: ')}{hint}") from None
    as_json = {name for each in types.values() for name, kind in each.items() if kind == "JSON"} - OWN.keys()
    outcomes = list(_outcomes(result, found, as_json, _collect_texts(tables) if len(tables) > 1 else None))
    return _mark_lookups(outcomes, tables)


def _mark_lookups(outcomes: list[Outcome], tables: Sequence[Table]) -> list[Outcome]:
    """A table of which no row is in the result was only looked up, and its rows are no lost data."""
    passed = {each.example_id for each in outcomes if each.example}
    data = [table for table in tables if not passed.isdisjoint(table.ids)] or tables[:1]
    ids = {row_id for table in data for row_id in table.ids}
    return [
        each if each.example or each.example_id in ids else dropped(each.example_id, ONLY_READ) for each in outcomes
    ]


def _collect_texts(tables: Sequence[Table]) -> set[int]:
    """Return the hashes of all texts that a query can take from these tables."""
    values = ([row.answer, row.response, list(row.candidates), row.meta] for table in tables for row in table)
    return {hash(text.strip()) for value in values for text in walk_texts(value)}


def row_bytes(params: Params) -> int:
    return 2600  # all rows and the result are held in memory


def _types(table: Table) -> dict[str, str]:
    """Infer each column's type from its values. Left to itself, DuckDB would read "2024-01-01" as a date."""
    kinds: dict[str, set[type]] = {}
    for example in table:
        for name, value in example.meta.items():
            kinds.setdefault(name, set()).add(dict if type(value) is int and abs(value) >= 2**63 else type(value))
    types = dict(OWN)
    for name, found in kinds.items():
        if name.lower() not in {known.lower() for known in types}:  # DuckDB's names ignore case
            types[name] = _type(found)
    return types


def _type(found: set[type]) -> str:
    found = found - {type(None)}
    if found <= {str}:
        return "VARCHAR"
    if found == {bool}:
        return "BOOLEAN"
    if found <= {int, float}:
        return "BIGINT" if found == {int} else "DOUBLE"
    return "JSON"


def _rows(table: Table, types: dict[str, str]) -> Iterator[dict[str, Any]]:
    for example in table:
        own: dict[str, Any] = {"id": example.id, "question": example.question, "answer": example.answer}
        own |= {"response": example.response, "split": example.split, "fell_back": example.fell_back}
        own |= {"prompt": example.prompt, "candidates": list(example.candidates), "parents": list(example.parents)}
        yield {**{name: example.meta[name] for name in types if name in example.meta}, **own}


def _outcomes(
    result: list[dict[str, Any]], found: dict[str, Example], as_json: set[str], joined: set[int] | None
) -> Iterator[Outcome]:
    """`joined`: the result of `_collect_texts`, if the query reads several tables."""
    done: set[str] = set()
    copies: Counter[str] = Counter()
    for number, values in enumerate(result, 1):
        try:
            row = {name: plain(value) for name, value in values.items()}
            row_id = None if row.get("id") is None else str(row["id"])
            before = found.get(row_id) if row_id is not None else None
            after = _example(row, before, as_json)
        except (RowError, ValueError) as error:
            raise UserError(f"sql: row {number} of the result: {error}") from None
        reason, detail = "ok", ""
        if before is not None:
            text = after.response.strip()
            is_brought = joined is not None and (hash(text) in joined or not is_cut(before.response, text))
            after, reason, detail = spread_edits(before, after, {name.lower() for name in row}, is_brought=is_brought)
        if after.fell_back and after.response != after.answer:
            after = replace(after, fell_back=False)
        if before is not None and before.id not in done:
            done.add(before.id)
            yield kept(before) if after == before else replace(changed(after, reason), detail=detail)
            continue
        content = digest([row_id, after.prompt, after.answer, after.response, after.meta])
        copies[content] += 1
        while (made_id := derived_id("sql", content, copies[content])) in found:  # an earlier step made the same copy
            copies[content] += 1
        parents = (before.id,) if before is not None else after.parents
        made = replace(after, id=made_id, parents=parents)
        yield created(made, "repeated" if before is not None else "made")
    for example_id in found:
        if example_id not in done:
            yield dropped(example_id, "not_selected")


def _example(row: dict[str, Any], before: Example | None, as_json: set[str]) -> Example:
    """The row that a query returned. Columns that the query leaves out keep their values. Raises ValueError if it is
    not a valid row."""
    base = before or Example("", [], "", "")
    meta = dict(base.meta)
    for name, value in row.items():
        if name not in OWN and (value is not None or name in meta):
            meta[name] = _decoded(value) if name in as_json else value
    prompt = _prompt(row, base)
    answer, response = (row[name] if name in row else None for name in ("answer", "response"))
    if before is None:
        answer, response = (response if answer is None else answer), (answer if response is None else response)
    else:
        answer = answer if "answer" in row else base.answer
        response = response if "response" in row else base.response
    if not isinstance(answer, str) or not isinstance(response, str):
        raise ValueError("it has neither an answer nor a response" if before is None else "answer or response is null")
    split = row.get("split", base.split) or base.split
    if split not in SPLITS:
        raise ValueError(f'there is no split "{split}" (there are: {", ".join(SPLITS)})')
    fell_back = row.get("fell_back", base.fell_back)
    candidates = _list(row, "candidates", base.candidates if before and response == base.response else ())
    return Example(
        id=base.id,
        prompt=prompt,
        answer=answer,
        response=response,
        candidates=candidates,
        fell_back=bool(fell_back),
        split=split,
        parents=_list(row, "parents", base.parents),
        meta=meta,
    )


def _decoded(value: Any) -> Any:
    """The value of a JSON column. Text that is not JSON comes from the query itself and is returned unchanged."""
    try:
        return json.loads(value) if isinstance(value, str) else value
    except ValueError:
        return value


def _prompt(row: dict[str, Any], base: Example) -> list[Message]:
    """The turns of the chat. A `question` that the query changed replaces the last turn that the user wrote."""
    turns: Any = row.get("prompt")
    turns = json.loads(turns) if isinstance(turns, str) else turns
    turns = base.prompt if turns is None else turns
    if not isinstance(turns, list) or not all(_is_message(turn) for turn in turns):
        raise ValueError("prompt is not a list of turns with role and content")
    turns = [dict(turn) for turn in turns]
    question = row.get("question")
    if question is not None and not isinstance(question, str):
        raise ValueError("question is not text")
    if question is not None and (not base.id or question != base.question):
        turns = replace_question(turns, question)
    if not any(turn.get("role") == "user" and str(turn.get("content", "")).strip() for turn in turns):
        raise ValueError("it has no question")
    return turns


def _is_message(turn: Any) -> bool:
    return isinstance(turn, dict) and isinstance(turn.get("role"), str) and isinstance(turn.get("content"), str)


def _list(row: dict[str, Any], name: str, otherwise: tuple[str, ...]) -> tuple[str, ...]:
    value = row.get(name)
    if value is None:
        return otherwise
    value = json.loads(value) if isinstance(value, str) else value
    if not isinstance(value, list) or not all(isinstance(text, str) for text in value):
        raise ValueError(f"{name} is not a list of texts")
    return tuple(value)


def columns(params: Params) -> None:
    """Return None: only the database knows which columns the query adds."""
