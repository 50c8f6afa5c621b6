"""Write the refined rows to the spec's `output`: one Parquet file for each step that no other step reads."""

import uuid
from collections.abc import Iterator, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory

from refinery.data.export import about, export
from refinery.records import REVIEW, UNFINISHED
from refinery.spec.spec import Point, list_steps_behind, unread_steps
from refinery.store.bucket import Bucket
from refinery.store.relay import PARTS, collect_left
from refinery.store.store import Store

WRITTEN = ".written"
"""Folder with an empty marker per output file, named after the checksum of its rows."""
_CHECKSUM = "SELECT bit_xor(hash(o)) AS sum, count(body) AS n FROM outcomes o WHERE step = ?"
_CUT_OFF = f"""SELECT count(*) AS n FROM outcomes JOIN examples USING (body)
    WHERE step = ? AND (meta -> '{UNFINISHED}')::VARCHAR = 'true'"""


def opened(address: str, store: Store) -> Bucket:
    """Open the bucket and test it before any paid request. Moves what killed runs left there to the store's folder."""
    bucket, trial = Bucket(address), f"{PARTS}/{uuid.uuid4().hex}"
    bucket.put(f"{trial}/trial", b"")
    bucket.remove(trial)
    collect_left(store, bucket)
    return bucket


def write(bucket: Bucket, store: Store, point: Point, fingerprints: Mapping[str, str]) -> Iterator[str]:
    """Write the files whose rows have changed. Yields a line for each step."""
    for step in unread_steps(point.spec) or point.spec.all_sources:
        node, fingerprint = point.spec.graph.get(step), fingerprints[step]
        stem = node.upstream[0] if node and node.op == REVIEW else step  # a review renews the same file
        name = f"{point.folder}/{stem}.parquet" if point.keys else f"{stem}.parquet"
        (found,) = store.query(_CHECKSUM, [fingerprint])
        cut_off = store.query(_CUT_OFF, [fingerprint])[0]["n"]
        left_out = f"; {cut_off:,} answers that are cut off at the token limit are left out" if cut_off else ""
        if found["n"] == cut_off:
            if bucket.names(f"{WRITTEN}/{name}"):  # else an earlier run's rows would look current
                bucket.remove_file(name)
                bucket.remove(f"{WRITTEN}/{name}")
            yield f"{step}: no row is left for {bucket.address}/{name}{left_out}"
            continue
        mark = f"{WRITTEN}/{name}/{found['sum']}"
        if not (bucket.has(mark) and bucket.has(name)):
            with TemporaryDirectory(dir=store.path.parent) as folder:
                rows, file = (outcome for _, outcome in store.stream(fingerprint)), Path(folder, "rows.parquet")
                ops = [each.op for each in list_steps_behind(point.spec, step) if each.op != REVIEW]
                pairs = ops[:1] == ["pairs"]
                export(rows, file, "parquet", about(store, fingerprint, {fingerprint: step}), pairs=pairs)
                bucket.remove(f"{WRITTEN}/{name}")
                bucket.put(name, file)
            bucket.put(mark, b"")
        yield f"{step}: {found['n'] - cut_off:,} rows in {bucket.address}/{name}{left_out}"
