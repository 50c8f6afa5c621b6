"""Write the rows to files for other tools (refinery/data/export.py) and pass every one of them on.

A file gets the train rows; a Hugging Face folder gets every split of the input step, one file each. The step reruns if
its output is gone, or was overwritten with other rows or licences. `refinery export` does the same for any step, after
a run.
"""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal

from pydantic import Field, model_validator

from refinery.data.export import SPLITS, About, about, export, holds, licensed, push, select_columns
from refinery.errors import UserError
from refinery.ops._context import Context
from refinery.ops._table import Table, TableParams, kept
from refinery.ops.pairs import noting, pairs_of
from refinery.records import REVIEW, Outcome, digest, file_digest

VERSION = 4


class Params(TableParams):
    to: str = Field(min_length=1)
    """The file, or for hf the folder, relative to the current folder. An earlier export is replaced; if it was edited,
    it is kept under another name."""
    format: Literal["jsonl", "parquet", "hf"] = "jsonl"
    """hf is a Hugging Face dataset folder: Parquet, a card, and what LLaMA-Factory, axolotl and ms-swift need."""
    pairs: bool = False
    """Write preference pairs (`prompt`, `chosen`, `rejected`): those of a `pairs` step or a source or, after a step
    that judges candidates, the pairs that `pairs` would make. Rows without a pair are passed on but not written."""
    min_difference: float = Field(0.0, ge=0)
    """With pairs made from judged candidates: as in `pairs`."""
    columns: tuple[str, ...] = ()
    """Write only these columns: [messages] for a service that refuses others. A hidden file beside the rows then
    records where they came from."""
    license: str | None = None
    """The exported dataset's licence, for the card; "unknown" by default."""
    source_licenses: dict[str, str] = Field(default_factory=dict)
    """Each source's licence by name, for the card."""
    push_to_hub: str | None = None
    """With hf: a dataset repository (org/name) that the folder is uploaded to. Nothing is uploaded without it."""
    private: bool = True
    """Whether a newly created repository is private."""

    @model_validator(mode="after")
    def _consistent(self) -> Params:
        self.refuse_unused(self.format != "hf", "without format: hf", "license", "source_licenses", "push_to_hub")
        self.refuse_unused(not self.push_to_hub, "without push_to_hub", "private")
        self.refuse_unused(not self.pairs, "without pairs", "min_difference")
        try:
            select_columns(self.columns, pairs=self.pairs)
        except UserError as error:
            raise ValueError(str(error)) from None
        return self


async def apply_all(tables: Sequence[Table], params: Params, ctx: Context) -> Iterable[Outcome]:
    """Every row is kept; scores: `written`, the format, or null for a row that is not, whose reason says why:
    unfinished (its answer is cut off), or one of `pairs`. Raises UserError if the files cannot be written."""
    (table,) = tables
    without = await asyncio.to_thread(_export, table, params)
    return (
        kept(example, without.get(example.id, "ok"), {"written": None if example.id in without else params.format})
        for example in table
    )


def _export(table: Table, params: Params) -> dict[str, str]:
    """Write the files. Returns the reason for each row that is cut off or has no preference pair, by id."""
    to, store = Path(params.to), getattr(table, "store", None)
    info = About(to.stem, table.name)
    if store is not None:
        info = about(store, table.fingerprint, _called(store, table, params))  # type: ignore[attr-defined]
    info = replace(info, license=params.license, source_licenses=params.source_licenses)
    without: dict[str, str] = {}
    if params.pairs:
        assert store is not None
        rows = noting(pairs_of(store, info.fingerprint, params.min_difference), without)
    else:
        rows = _rows(table, None if params.format == "hf" else "train")
    splits = SPLITS if params.format == "hf" else ("train",)
    export(rows, to, params.format, info, splits, pairs=params.pairs, columns=params.columns, left_out=without)
    _write_origin(params, info.fingerprint)
    if params.push_to_hub:
        push(to, params.push_to_hub, private=params.private)
    return without


def _rows_file(params: Params) -> Path:
    return Path(params.to) / "data" / "train.parquet" if params.format == "hf" else Path(params.to)


def _origin_file(params: Params) -> Path:
    file = _rows_file(params)
    return file.with_name(f".{file.name}.origin")


def _origin(params: Params, fingerprint: str) -> str:
    """A digest of the written file and of what it was written from."""
    return digest([fingerprint, params.columns, params.pairs, file_digest(_rows_file(params))])


def _write_origin(params: Params, fingerprint: str) -> None:
    """Rows without the provenance columns do not say which step they are from."""
    try:
        if params.columns and _rows_file(params).is_file():
            _origin_file(params).write_text(_origin(params, fingerprint), "utf-8")
        else:
            _origin_file(params).unlink(missing_ok=True)
    except OSError as error:
        raise UserError(f"export: cannot write {_origin_file(params)} ({error.strerror or error})") from None


def _is_current(params: Params, fingerprint: str) -> bool:
    origin = _origin_file(params)
    if params.columns or origin.is_file():
        return origin.is_file() and origin.read_text("utf-8", "replace") == _origin(params, fingerprint)
    return holds(_rows_file(params), "jsonl" if params.format == "jsonl" else "parquet") == fingerprint


def _called(store: Any, table: Table, params: Params) -> dict[str, str]:
    """Map fingerprints to names, for the input step and the sources listed in `source_licenses`."""
    known = {row["fingerprint"]: row["name"] for row in store.last_steps() if row["name"] in params.source_licenses}
    return {**known, table.fingerprint: table.name}  # type: ignore[attr-defined]


def _rows(table: Table, split: str | None) -> Iterator[Outcome]:
    """Yield the input step's outcomes, from the store if there is one, which also has scores and other splits."""
    store = getattr(table, "store", None)
    if store is None:
        yield from (kept(example) for example in table)
        return
    step = store.step(table.fingerprint)  # type: ignore[attr-defined]
    yield from (outcome for _, outcome in store.stream(step["fingerprint"], split=split))
    if split is None and step["op"] == REVIEW:  # it gets the train rows alone
        for held_out in SPLITS[1:]:
            yield from (outcome for _, outcome in store.stream(step["upstream"][0], split=held_out))


def missing(params: Params, reads: Sequence[str]) -> list[str]:
    """Return the reasons why the finished step must rerun. `reads` holds the input step's fingerprint."""
    to = Path(params.to)
    files = [to / "README.md", _rows_file(params)] if params.format == "hf" else [to]
    if gone := [f"{file} is gone" for file in files if not file.is_file()]:
        return gone
    if not _is_current(params, reads[0]):
        return [f"{files[-1]} holds other rows"]
    if params.format == "hf" and not licensed(to, params.license, params.source_licenses):
        return [f"{files[0]} says other licences"]
    return []


def notes(params: Params) -> list[str]:
    """Return notes for the user to read before running the step."""
    return [f"uploads to the hub as {params.push_to_hub}"] if params.push_to_hub else []
