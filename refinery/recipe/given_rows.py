"""Rows as a caller gives them. Those in memory become a file, since a spec names its rows by a path."""

import datetime
import json
import os
import re
from collections.abc import Iterable, Iterator
from decimal import Decimal
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any

from refinery.data.files import YAML, names_rows
from refinery.errors import UserError, one_line
from refinery.records import file_digest
from refinery.store.runs import RUNS

type GivenRows = Any
"""A path, a data frame of pandas or Polars, or a `datasets.Dataset`; none of these libraries need be installed."""
FOLDER = RUNS / "_rows"


def holds_rows(path: Path) -> bool:
    """Whether an argument that may name a spec names rows. In YAML these are a list."""
    if path.suffix.lower() not in YAML:
        return names_rows(str(path)) and not holds_spec(path)
    return path.is_file() and re.match(r"(?:#.*\n|(?:---)?\r?\n)*-\s", _read_head(path)) is not None


def _read_head(path: Path) -> str:
    with path.open("rb") as file:
        return file.read(1 << 16).decode("utf-8-sig", "replace")


def holds_spec(path: Path) -> bool:
    """A spec may be written as JSON, and rows as YAML."""
    if path.suffix.lower() not in (".json", ".yaml", ".yml") or not path.is_file():
        return False
    head = _read_head(path)
    if path.suffix.lower() == ".json":
        return re.search(r'"(graph|train|evaluate|checkpoints|source)"\s*:\s*\{', head) is not None and (
            head.lstrip().startswith("{") and re.search(r"\}\s*\n\s*\{", head) is None
        )
    return re.search(r"^(source|checkpoints)\s*:", head, re.MULTILINE) is not None


def provide_file(rows: GivenRows) -> str:
    """Return the path of the rows. Those in memory are saved under their digest, so that the same call resumes, and a
    changed frame is another run. Raises UserError for any other object."""
    if isinstance(rows, str | os.PathLike):
        return os.fsdecode(rows)
    lines = _format_rows(rows)
    try:
        FOLDER.mkdir(parents=True, exist_ok=True)
        with NamedTemporaryFile("w", encoding="utf-8", dir=FOLDER, prefix=".", delete=False) as file:
            try:
                file.writelines(lines)
                file.close()
                return str(Path(file.name).replace(FOLDER / f"rows-{file_digest(Path(file.name))[:8]}.jsonl"))
            finally:
                Path(file.name).unlink(missing_ok=True)
    except OSError as error:
        raise UserError(f"{FOLDER}: cannot be written ({error.strerror}); work in a folder of your own") from None
    except (TypeError, ValueError, OverflowError) as error:
        cure = "keep only columns of text, numbers and lists, each under its own name"
        raise UserError(f"the rows cannot be saved as JSON ({one_line(error, 120)}); {cure}") from None


def provide_optional_file(rows: GivenRows | None) -> str | None:
    return None if rows is None else provide_file(rows) or None


def _format_rows(rows: Any) -> Iterable[str]:
    """Return the lines of JSONL, lazily."""
    kinds = {(kind.__module__.partition(".")[0], kind.__name__) for kind in type(rows).__mro__}
    if ("pandas", "DataFrame") in kinds:
        return _format_frame(rows)
    if ("polars", "DataFrame") in kinds:
        return map(_format_row, rows.iter_rows(named=True))
    if ("datasets", "Dataset") in kinds:
        return map(_format_row, _read_dataset(rows))
    cure = "`pandas.DataFrame(rows)` makes a frame of a list"
    if ("datasets", "DatasetDict") in kinds:
        cure = f"take one of its splits ({', '.join(map(str, rows))})"
    raise UserError(f"rows are a path, a data frame or a datasets.Dataset, not {type(rows).__name__}; {cure}")


def _format_frame(frame: Any) -> Iterator[str]:
    """pandas knows its own missing values, arrays and dates."""
    options = {"force_ascii": False, "date_format": "iso", "double_precision": 15, "default_handler": _format_value}
    yield frame.to_json(orient="records", lines=True, **options)


def _read_dataset(dataset: Any) -> Iterator[dict[str, Any]]:
    """A class label is learnt by its name; -1 stands for none."""
    labels = {column: feature.names for column, feature in dataset.features.items() if hasattr(feature, "int2str")}
    for row in dataset.with_format(None):
        known = {column: names[row[column]] for column, names in labels.items() if row[column] not in (None, -1)}
        yield row | dict.fromkeys(labels) | known


def _format_row(row: dict[str, Any]) -> str:
    return json.dumps(row, ensure_ascii=False, default=_format_value) + "\n"


def _format_value(value: Any) -> str:
    if isinstance(value, datetime.date | datetime.time | Decimal):
        return str(value)
    raise TypeError(f"a value is of type {type(value).__name__}")
