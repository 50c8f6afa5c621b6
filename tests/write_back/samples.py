"""Random rows, and for each format a writer and a reader that are not Refinery's."""

import csv
import datetime
import gzip
import io
import json
import random
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import yaml

Rows = list[dict[str, Any]]
PIECES = [*"oar sail Tide 4 007 1.10 no null é ß 海 🌊".split(), *" ,;\t|\"'\\#:&<>[]{}=-\n\r\u2028\x85", "\r\n", "\\n"]
SCALARS = [None, True, 0, -3, 2**70, 1.5, 1e-320, float("inf"), float("nan"), "", "=A1", "1.10", [1, {"a": []}], {}]


def draw_text(chance: random.Random) -> str:
    """It begins and ends with a letter, so that no guard against formulas applies."""
    return f"a{''.join(chance.choices(PIECES, k=chance.randint(0, 12)))}{chance.randrange(10**6)}z"


def draw_rows(seed: int, *, are_typed: bool) -> Rows:
    chance = random.Random(seed)
    names = chance.sample(["question", "answer", "note", "tag"], 4)
    rows = [{name: draw_text(chance) for name in names} for _ in range(chance.randint(3, 9))]
    return [row | {"tag": chance.choice(SCALARS)} for row in rows] if are_typed else rows


@dataclass(frozen=True)
class Format:
    suffix: str
    write: Callable[[Path, Rows, random.Random], Any]
    read: Callable[[Path], Any]
    """Returns all that a user could notice."""
    are_typed: bool = False
    whole: bool = False
    is_text: bool = True


def encode(text: str, chance: random.Random) -> bytes:
    marked = [("\ufeff", codec) for codec in ("utf-8", "utf-16-le", "utf-16-be", "utf-32-le")]
    mark, codec = chance.choice([("", "utf-8"), ("", "utf-8"), *marked])
    return (mark + text).encode(codec)


def decode(path: Path) -> tuple[bytes, str]:
    """Return the mark and the text."""
    data = gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()
    for codec in ("utf-32-le", "utf-16-le", "utf-16-be", "utf-8"):
        if data.startswith(mark := "\ufeff".encode(codec)):
            return mark, data.decode(codec)[1:]
    return b"", data.decode()


def dump(value: Any, chance: random.Random, indents: tuple = (None,)) -> str:
    separators = chance.choice([None, (",", ":")])
    return json.dumps(value, ensure_ascii=chance.random() < 0.5, indent=chance.choice(indents), separators=separators)


def write_lines(path: Path, rows: Rows, chance: random.Random) -> None:
    ending = chance.choice(["\n", "\r\n", "\n\n"])
    data = encode(ending.join(dump(row, chance) for row in rows) + chance.choice(["", ending]), chance)
    path.write_bytes(gzip.compress(data) if path.suffix == ".gz" else data)


def read_lines(path: Path) -> Any:
    mark, text = decode(path)
    return mark, [(line.strip() and json.loads(line), line.endswith("\r")) for line in text.split("\n")]


def as_json(shape: Callable[[Rows], Any], *, whole: bool = False, are_typed: bool = True) -> Format:
    def write(path: Path, rows: Rows, chance: random.Random) -> None:
        path.write_bytes(encode(dump(shape(rows), chance, (None, 2, "\t")), chance))

    return Format(".json", write, lambda path: (decode(path)[0], json.loads(decode(path)[1])), are_typed, whole)


def as_table(suffix: str, separator: str) -> Format:
    def write(path: Path, rows: Rows, chance: random.Random) -> None:
        text, ending = io.StringIO(newline=""), chance.choice(["\n", "\r\n", "\r"])
        quoting = chance.choice([csv.QUOTE_ALL, csv.QUOTE_MINIMAL]) if ending == "\r\n" else csv.QUOTE_ALL
        writer = csv.writer(text, delimiter=separator, lineterminator=ending, quoting=quoting)
        writer.writerows([list(rows[0]), *(row.values() for row in rows), *[[]] * chance.randint(0, 1)])
        path.write_bytes(encode(text.getvalue(), chance))

    def read(path: Path) -> Any:
        mark, text = decode(path)
        return mark, list(csv.reader(io.StringIO(text, newline=""), delimiter=separator, strict=True))

    return Format(suffix, write, read)


def write_yaml(path: Path, rows: Rows, chance: random.Random) -> None:
    options = {"default_style": chance.choice([None, "|", ">", '"']), "default_flow_style": chance.random() < 0.3}
    text = yaml.safe_dump(rows, sort_keys=False, width=30, line_break=chance.choice(["\n", "\r\n"]), **options)
    path.write_bytes(encode(f"# tides\n{text}", chance))


def write_parquet(path: Path, rows: Rows, chance: random.Random) -> None:
    texts = chance.choice([pa.string(), pa.large_string(), pa.string_view(), pa.dictionary(pa.int32(), pa.string())])
    others = {
        "at": (pa.timestamp("us", "Europe/Oslo"), datetime.datetime(2024, 3, 31, 1, tzinfo=datetime.UTC)),
        "fare": (pa.decimal128(5, 2), Decimal("1.10")),
        "place": (pa.list_(pa.float32(), 2), [0.5, float("nan")]),
        "picture": (pa.binary(), b"\xff\x00"),
    }
    fields = [pa.field(name, texts, metadata={"unit": name}) for name in rows[0]]
    schema = pa.schema([*fields, *((name, kind) for name, (kind, _) in others.items())], {"licence": "ours"})
    table = pa.Table.from_pylist([row | {name: value for name, (_, value) in others.items()} for row in rows], schema)
    pq.write_table(table, path, row_group_size=chance.randint(1, 9), compression=chance.choice(["zstd", "none", "lz4"]))


def read_parquet(path: Path) -> Any:
    table, footer = pq.read_table(path), pq.read_metadata(path)
    groups = [footer.row_group(index) for index in range(footer.num_row_groups)]
    stored = [(group.num_rows, group.column(0).compression) for group in groups], str(footer.schema).split("\n")[1:]
    return table.to_pylist(), table.schema.to_string(truncate_metadata=False), stored


def write_workbook(path: Path, rows: Rows, chance: random.Random) -> None:
    book = openpyxl.Workbook()
    for row in [["Tides"], []] * chance.randint(0, 1) + [list(rows[0]), *(list(row.values()) for row in rows)]:
        book.active.append(row)
    for row in book.active:
        for cell in row:
            cell.font = openpyxl.styles.Font(bold=chance.random() < 0.5)
    book.create_sheet("Sums").append([1.5, "=A1*2", datetime.date(2024, 3, 31)])
    book.save(path)


def unify_line_ends(text: str) -> str:
    """Without lxml, openpyxl writes a carriage return bare, which XML reads as a line feed."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def read_workbook(path: Path) -> Any:
    def describe(cell: Any) -> Any:
        return unify_line_ends(str(cell.value)), cell.data_type, cell.font.bold

    return [(sheet.title, [list(map(describe, row)) for row in sheet]) for sheet in openpyxl.load_workbook(path)]


def as_columns(rows: Rows) -> dict[str, list[Any]]:
    return {name: [row[name] for row in rows] for name in rows[0]}


OBJECTS: dict[str, Callable[[Rows], Any]] = {
    "records": lambda rows: {"version": 1.10, "data": rows, "licence": {"name": "ours"}},
    "index": lambda rows: {f"r{number}": row for number, row in enumerate(rows)},
    "split": lambda rows: {"columns": list(rows[0]), "data": [list(row.values()) for row in rows], "index": [7]},
    "lists": as_columns,
    "columns": lambda rows: {name: dict(enumerate(cells)) for name, cells in as_columns(rows).items()},
}
FORMATS = {
    "jsonl": Format(".jsonl", write_lines, read_lines, are_typed=True),
    "jsonl.gz": Format(".jsonl.gz", write_lines, read_lines, are_typed=True, is_text=False),
    "array": as_json(list),
    **{name: as_json(shape, whole=True, are_typed=name in ("index", "split")) for name, shape in OBJECTS.items()},
    "csv": as_table(".csv", ","),
    "semicolons": as_table(".csv", ";"),
    "tsv": as_table(".tsv", "\t"),
    "yaml": Format(".yaml", write_yaml, lambda path: yaml.safe_load(decode(path)[1]), are_typed=True),
    "parquet": Format(".parquet", write_parquet, read_parquet, is_text=False),
    "xlsx": Format(".xlsx", write_workbook, read_workbook, whole=True, is_text=False),
}
