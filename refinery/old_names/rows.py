"""Old signatures for reading rows, comparing texts and laying out a store."""

import asyncio
import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from threading import Event
from typing import TYPE_CHECKING, Any

import numpy as np

from refinery.checks import formats
from refinery.data import Raw, json_rows, tables
from refinery.data.columns import ANSWERS, CHAT_COLUMNS, PROMPTS, shape
from refinery.data.content import Content, look, readable
from refinery.data.sources import Reading, read_source
from refinery.errors import UserError, one_line
from refinery.graph import load_sources
from refinery.models.replies import without_thinking
from refinery.old_names import Alike
from refinery.ops import _judges
from refinery.records import Example, Outcome
from refinery.spec.spec import Spec
from refinery.store import migrations
from refinery.store.database import quoted
from refinery.store.migrations import MIGRATIONS
from refinery.text.words import repeated

if TYPE_CHECKING:
    from refinery.models.encoder import Encoder


def read_jsonl(path: Path) -> Iterator[Raw]:
    yield from json_rows.read_lines(look(path))


def read_json(path: Path, head: int | None = None) -> Iterator[Raw]:
    """`head` has no effect: the file is read lazily, as rows are consumed."""
    with readable(path):
        yield from json_rows.read_values(look(path))


def read_csv(path: Path) -> Iterator[Raw]:
    with readable(path):
        yield from tables.separated(look(path), "\t" if path.suffix.lower() == ".tsv" else ",")


def find_separator(content: Content, usual: str) -> str:
    return tables.open_delimited(content, usual)[1]


def replace_columns(path: Path, values: Path, names: Sequence[str], to: Path) -> None:
    """Copy a Parquet file with the columns `names` from the JSON lines `values`, row for row. Every column keeps its
    type, and a new one is text. Raises UserError on failure."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    try:
        table, rows = pq.read_table(path), [json.loads(line) for line in values.read_bytes().splitlines()]
        for name in names:
            index, cells = table.schema.get_field_index(name), [row.get(name) for row in rows]
            if index < 0:
                table = table.append_column(name, pa.array(cells, pa.string()))
            else:
                table = table.set_column(index, table.field(index), pa.array(cells).cast(table.field(index).type))
        pq.write_table(table, to, compression="zstd")
    except (pa.ArrowException, OSError, ValueError) as error:
        raise UserError(f"{path}: {one_line(error)}") from None


def load(spec: Spec) -> list[Outcome]:
    """Every row of the main source: see `Reading`."""
    assert spec.source is not None
    return read_source(spec.source)


def pair(columns: Sequence[str]) -> tuple[str | None, str | None]:
    found = shape(tuple(name for name in columns if name in (*PROMPTS, *ANSWERS)))
    return found.prompt, found.answer


def chat_column(columns: Sequence[str]) -> str | None:
    return next((column for column in CHAT_COLUMNS if column in columns), None)


def parse(text: str) -> bool | None:
    """True for YES, False for NO as the whole reply, None for anything else. Accepts any case, emphasis, a full stop, a
    label ("Verdict: YES") and a reasoning block in front."""
    bare = without_thinking(text).strip().strip("*`\"'").strip()
    match = re.fullmatch(r"(?:(?:answer|verdict)\s*:\s*)?\**(yes|no)\**[.!]?", bare, re.IGNORECASE)
    return match[1].lower() == "yes" if match else None


def repetition(words: Sequence[str]) -> float | None:
    return round(repeated(list(words), 4), 6) if len(words) >= 4 else None


class Remembering:
    """An encoder that caches each text's vector, since the steps of a graph share most of their texts."""

    def __init__(self, encoder: "Encoder"):
        self.identity = encoder.identity
        self._encoder = encoder
        self._vectors: dict[str, np.ndarray] = {}

    def encode(self, texts: Sequence[str]) -> np.ndarray:
        """As Encoder.encode."""
        new = [t for t in dict.fromkeys(texts) if t not in self._vectors]
        self._vectors.update(zip(new, self._encoder.encode(new), strict=True))
        return np.array([self._vectors[t] for t in texts])


def each(find: Callable[[Sequence[str]], Mapping[str, Any]]) -> Callable[[list[str]], list[Any]]:
    return lambda names: list(map(find(names).get, names))


def settle(future: asyncio.Future[Any], result: Any) -> None:
    if not future.done():
        (future.set_exception if isinstance(result, Exception) else future.set_result)(result)


def create(connection: Any, table: str, meaning: str, columns: Sequence[tuple[str, str, str]]) -> None:
    """Create a table and comment on it and on each of its columns."""
    connection.execute(f"CREATE TABLE {table} ({', '.join(f'{name} {kind}' for name, kind, _ in columns)})")
    connection.execute(f"COMMENT ON TABLE {table} IS {quoted(meaning)}")
    for name, _, words in columns:
        connection.execute(f"COMMENT ON COLUMN {table}.{name} IS {quoted(words)}")


def _migrate(name: str, connection: Any) -> None:
    connection.execute(MIGRATIONS[name])


initial, readings, preferences, embeddings, cells, names, passed = (partial(_migrate, n) for n in [*MIGRATIONS][:7])


async def judge_all(judges: Any, example: Example, candidate: str, rule: Any, ctx: Any) -> _judges.Verdict:
    return await _judges.judge_all(judges, example, candidate, ctx, rule)


def pending(connection: Any) -> list[Callable[[Any], None]]:
    return [partial(_migrate, name) for name in migrations.pending(connection)]


def check_schema(schema: dict[str, Any]) -> dict[str, Any]:
    return formats.check_schema(schema)


class Arrival(load_sources.Arrival, metaclass=Alike):
    def __init__(self, reading: Reading, written: Future[None], begin: Event):
        super().__init__(reading, begin)
        self.written = written
