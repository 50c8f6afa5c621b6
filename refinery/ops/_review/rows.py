"""The rows that a person can decide on: those that a step passes on, and those that a check has left out before it."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from refinery.data.formats.decisions import Decision, Kind, TurnText
from refinery.records import SOURCE, TURN, Example, Message, find_question
from refinery.spec import catalog
from refinery.store import history
from refinery.store.outcomes import batches, outcome
from refinery.store.store import Row, Store
from refinery.templates import same

ID_COLUMNS = tuple(map(same, ("id", "uid", "uuid", "row_id", "example_id", "sample_id")))


@dataclass(slots=True)
class ReviewRow:
    example: Example
    """As the step passes it on; of a row that is left out, as the check saw it."""
    prompt: list[Message]
    """Before any of its turns was rewritten."""
    is_left_out: bool = False
    own_id: str | None = field(init=False)
    """The value of the user's id column. A row that a step made has its parent's columns, and so no id of its own."""
    question: str = field(init=False)

    def __post_init__(self) -> None:
        self.own_id = None if self.example.parents else read_own_id(self.example.meta)
        index = find_question(self.prompt)
        self.question = "" if index is None else self.prompt[index]["content"]

    def decide(self, kind: Kind, text: str | None = None, prompt: Sequence[Message] = (), **more: Any) -> Decision:
        """Return a decision on this row. `text`, `prompt`: the answer and the turns to deliver."""
        turns = tuple(
            TurnText(turn=index, reference=old["content"], text=new["content"])
            for index, (old, new) in enumerate(zip(self.prompt, prompt, strict=False))
            if new["content"] != old["content"]
        )
        return Decision(
            decision=kind,
            id=self.own_id,
            question=self.question,
            reference=self.example.answer,
            text=text,
            turns=turns,
            row=self.example.id,
            **more,
        )


def read_own_id(columns: dict[str, Any]) -> str | None:
    values = {same(name): value for name, value in columns.items() if isinstance(value, str | int)}
    return next((str(values[name]) for name in ID_COLUMNS if values.get(name, "") != ""), None)


def list_rows(store: Store, fingerprint: str) -> Iterator[ReviewRow]:
    """Yield the step's train rows in order, then those that were left out."""
    lineage = history.list_lineage(store, fingerprint)
    splitting = next((step for step in lineage if step["op"] == "split_turns"), None)
    seen = set()
    for batch in batches(store.stream(fingerprint, split="train")):
        rows = [each.example for _, each in batch if each.example]
        originals = read_examples(store, [splitting["fingerprint"]], [row.id for row in rows]) if splitting else {}
        for row in rows:
            seen.add(row.id)
            yield ReviewRow(row, originals.get(row.id, row).prompt)
    guarded = {each["fingerprint"] for step in filter(_is_guard, lineage) for each in _list_read(store, step)}
    for step in (step for step in lineage if step["fingerprint"] not in guarded):
        for row in read_examples(store, step["upstream"], _list_rejected(store, step)).values():
            if row.id not in seen and TURN not in row.meta:
                seen.add(row.id)
                yield ReviewRow(row, row.prompt, is_left_out=True)


def _is_guard(step: Row) -> bool:
    """Whether it may remove test items or private text. A row that was left out before it has not passed it."""
    is_plugin = step["op"] not in catalog.list_shipped(catalog.OPS)
    return bool(step["upstream"] and (is_plugin or step["op"] == "sql" or step["params"].get("against")))


def _list_read(store: Store, step: Row) -> list[Row]:
    return [each for upstream in step["upstream"] for each in history.list_lineage(store, upstream)]


def _list_rejected(store: Store, step: Row) -> list[str]:
    """A step on all rows has other reasons than a doubt, such as a test item or a query, which no review undoes. Only
    of two pairs that conflict may a person pick one."""
    if step["op"] == SOURCE or step["op"] not in catalog.names(catalog.OPS):
        return []
    sql = "SELECT example_id FROM outcomes WHERE step = ? AND action = 'dropped'"
    if catalog.operation(step["op"]).is_table:
        sql += " AND reason = 'conflict'"
    return [row["example_id"] for row in store.query(sql, [step["fingerprint"]])]


def read_examples(store: Store, steps: Sequence[str], ids: Sequence[str]) -> dict[str, Example]:
    where = "list_contains(?::VARCHAR[], step) AND body IS NOT NULL"
    rows = store.with_examples(store.picked("outcomes", "example_id", ids, where, list(steps)))
    examples = (outcome(row).example for row in sorted(rows, key=lambda row: row["position"]))
    return {example.id: example for example in examples if example}
