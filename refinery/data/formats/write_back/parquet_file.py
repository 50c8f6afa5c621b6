"""Parquet, copied by pyarrow a batch at a time. Only the strings that change pass through Python."""

from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from refinery.data import files
from refinery.data.content import Content
from refinery.data.formats.write_back.editor import APART, Editor
from refinery.data.formats.write_back.json_text import patch_json
from refinery.errors import UserError, list_some, one_line
from refinery.records import Spool

BATCH = 10_000
"""Rows. A larger row group is split, since it would be held whole."""
ADDED = -1
"""The index of the column APART, if the file lacks it."""
ARROW_SCHEMA = b"ARROW:schema"
CODECS = {"UNCOMPRESSED": "NONE", "LZ4_RAW": "LZ4"}
"""Where a footer's name is not the writer's."""


def write_parquet(content: Content, editor: Editor, to: Path) -> list[str]:
    changed: set[int] = set()
    with Spool() as edits:  # the schema is written first, and only the last row tells whether it gains a column
        for raw in files.opened(content.path).rows:
            changes, names = editor.edit_row(raw), list(raw.values or ())
            # by position, since DuckDB renames a column that differs from another only by case
            by_index = {names.index(name) if name in names else ADDED: change for name, change in changes.items()}
            edits.add(None if editor.is_removed else by_index)
            changed.update(by_index)
        try:
            return _copy_file(content.path, iter(edits), changed, to)
        except pa.ArrowException as error:
            cure = "save its rows as JSON lines, or take the answers with `refinery export`"
            raise UserError(f"{content.path}: pyarrow cannot copy it ({one_line(error)}); {cure}") from None


def _copy_file(path: Path, edits: Iterator[dict[int, Any] | None], changed: set[int], to: Path) -> list[str]:
    """`edits`: of each row its changes by column, or None to remove it."""
    footer = pq.read_metadata(path)
    metadata = dict(footer.metadata or {})
    is_from_arrow = metadata.pop(ARROW_SCHEMA, None) is not None
    unit = None if is_from_arrow else "us"  # Spark's years 1 and 9999 overflow in nanoseconds
    with pq.ParquetFile(path, buffer_size=1 << 20, pre_buffer=False, coerce_int96_timestamp_unit=unit) as old:
        schema = _extend_schema(old.schema_arrow, changed, footer.num_rows)
        with pq.ParquetWriter(to, schema, store_schema=is_from_arrow, **_choose_options(footer)) as writer:
            for group in range(old.num_row_groups):
                for batch in old.iter_batches(BATCH, [group], use_threads=False):
                    arrays = batch.columns + [pa.nulls(len(batch), pa.string())] * (ADDED in changed)
                    given = list(islice(edits, len(batch)))
                    rows = {row: changes for row, changes in enumerate(given) if changes is not None}
                    for index in changed:
                        arrays[index] = _replace_texts(arrays[index], _select_changes(rows, index))
                    new = pa.RecordBatch.from_arrays(arrays, schema=schema)
                    writer.write_batch(new.take(pa.array(list(rows), pa.int64())) if len(rows) < len(given) else new)
            if metadata:
                writer.add_key_value_metadata(metadata)
    pairs = zip(_list_leaves(footer), _list_leaves(pq.read_metadata(to)), strict=False)
    retyped = [old.path for old, new in pairs if _describe_type(old) != _describe_type(new)]
    return [f"pyarrow writes the columns {list_some(retyped)} of {path} with another type"] if retyped else []


def _extend_schema(schema: pa.Schema, changed: set[int], rows: int) -> pa.Schema:
    """Make room for the new texts: answers that shared a category may now all differ."""
    for index in changed - {ADDED}:
        kind = schema.field(index).type
        if pa.types.is_dictionary(kind) and rows >= 2 ** (kind.index_type.bit_width - 1):
            wider = pa.dictionary(pa.int32(), kind.value_type, kind.ordered)
            schema = schema.set(index, schema.field(index).with_type(wider))
    return schema.append(pa.field(APART, pa.string())) if ADDED in changed else schema


def _describe_type(leaf: Any) -> tuple[str, bool]:
    """Writers differ in whether they mark a plain integer as one."""
    return leaf.logical_type.type.replace("INT", "NONE"), "isAdjustedToUTC=true" in str(leaf.logical_type)


def _list_leaves(footer: pq.FileMetaData) -> list[Any]:
    return [footer.schema.column(index) for index in range(footer.num_columns)]


def _choose_options(footer: pq.FileMetaData) -> dict[str, Any]:
    """Return the writer's options that store values as this file does."""
    leaves = _list_leaves(footer)
    codec = footer.row_group(0).column(0).compression if footer.num_row_groups else "SNAPPY"
    return {
        "compression": CODECS.get(codec, codec),
        "use_deprecated_int96_timestamps": any(leaf.physical_type == "INT96" for leaf in leaves),
        "store_decimal_as_integer": any(
            leaf.logical_type.type == "DECIMAL" and leaf.physical_type.startswith("INT") for leaf in leaves
        ),
        "use_compliant_nested_type": not any(".list.item" in leaf.path for leaf in leaves),
    }


def _select_changes(rows: dict[int, Any], key: str | int) -> dict[int, Any]:
    return {row: changes[key] for row, changes in rows.items() if key in changes}


def _replace_texts(array: Any, rows: dict[int, Any]) -> Any:
    """Return an array of the same type with the changes of these rows."""
    kind = array.type
    if not rows:
        return array
    if isinstance(kind, pa.BaseExtensionType):
        return kind.wrap_array(_replace_texts(array.storage, rows))
    if pa.types.is_struct(kind):
        if unknown := {key for changes in rows.values() for key in changes} - {field.name for field in kind}:
            raise pa.ArrowInvalid(f"no field {unknown.pop()}")
        children = [_replace_texts(array.field(at), _select_changes(rows, field.name)) for at, field in enumerate(kind)]
        return pa.StructArray.from_arrays(children, fields=list(kind), mask=array.is_null())
    if pa.types.is_nested(kind):
        values = _replace_texts(array.values, dict(_locate_items(array, rows)))
        buffers = array.buffers()[: kind.num_buffers]
        return pa.Array.from_buffers(kind, len(array), buffers, offset=array.offset, children=[values])
    texts = array.to_pylist()
    for row, change in rows.items():
        texts[row] = change if isinstance(change, str) else patch_json(texts[row], change)  # a column of type JSON
    return pa.array(texts, kind)


def _locate_items(array: Any, rows: dict[int, Any]) -> Iterable[tuple[int, Any]]:
    """Yield (index in the values of all lists or maps, change)."""
    kind = array.type
    offsets = [] if pa.types.is_fixed_size_list(kind) else array.offsets.to_pylist()
    for row, changes in rows.items():
        start = offsets[row] if offsets else (array.offset + row) * kind.list_size
        if pa.types.is_map(kind):
            keys = [str(key) for key in array.keys[start : offsets[row + 1]].to_pylist()]
            yield from ((start + keys.index(key), {kind.item_field.name: each}) for key, each in changes.items())
        else:
            yield from ((start + index, each) for index, each in changes.items())
