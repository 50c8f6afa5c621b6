"""Open batches of a Batch API, in a folder beside the store, so that a later run finds them and pays for none twice.

    NAME.json      the batch's record, written before the service is asked to create it
    NAME.jsonl     its requests, so that answers can be stored even if no row is waiting for them
    *.failed       requests that failed for good, which may be billed too; kept until their step ends

These are files, like the journal, because an id must be written at once, even while another process holds the store.
Only the holder of the run lock writes them.
"""

import os
import uuid
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import orjson

from refinery.errors import RowError, UserError
from refinery.files.atomic import writing_atomically


@dataclass(slots=True)
class BatchRecord:
    """One batch whose answers are not stored yet."""

    name: str
    identity: str
    """Of the model."""
    step: str
    requests: int
    reserved: float
    """USD that it can cost at most; 0 without a price."""
    file_id: str
    uploaded_at: int
    """Unix time, by the service's clock."""
    batch_id: str = ""
    """Empty until the service has confirmed the batch. It may exist all the same."""
    status: str = "submitting"
    """The service's status when it was last polled."""
    finished: int = 0
    """Requests that the service had finished by then."""


class OpenBatches:
    """The batch files of one store. The folder exists only while it holds any."""

    def __init__(self, store_path: Path):
        self.folder = store_path.with_name(f"{store_path.name}.batches")

    def read_records(self) -> list[BatchRecord]:
        """Oldest first."""
        records = []
        for path in self.folder.glob("*.json"):
            try:
                records.append(BatchRecord(**orjson.loads(path.read_bytes())))
            except FileNotFoundError:  # a run has just collected it
                continue
            except (ValueError, TypeError) as error:
                raise UserError(f"{path}: not the record of a batch; delete it to send its requests again") from error
        return sorted(records, key=lambda record: (record.uploaded_at, record.name))

    def read_requests(self, record: BatchRecord) -> list[dict[str, Any]]:
        with self.path_of(record, ".jsonl").open("rb") as file:
            return [orjson.loads(line) for line in file]

    def read_failures(self) -> dict[str, RowError]:
        """By request id."""
        files = (orjson.loads(path.read_bytes()) for path in self.folder.glob("*.failed"))
        return {request_id: RowError(*error) for each in files for request_id, error in each.items()}

    def add(self, record: BatchRecord, requests: Iterable[object]) -> None:
        self._write(self.path_of(record, ".jsonl"), (orjson.dumps(request) + b"\n" for request in requests))
        self.update(record)

    def update(self, record: BatchRecord) -> None:
        self._write(self.path_of(record), [orjson.dumps(record)])

    def add_failures(self, errors: Mapping[str, RowError]) -> None:
        """Keep the errors that would recur, by request id."""
        if final := {key: (error.reason, error.detail) for key, error in errors.items() if not error.transient}:
            self._write(self.folder / f"{uuid.uuid4().hex}.failed", [orjson.dumps(final)])

    def remove(self, record: BatchRecord) -> None:
        """Call once the batch's answers are stored, or it is known not to exist."""
        self.path_of(record).unlink(missing_ok=True)
        self.path_of(record, ".jsonl").unlink(missing_ok=True)

    def clean(self) -> None:
        """Delete all but the open batches: failures, and files that a killed run left half written."""
        names = {path.stem for path in self.folder.glob("*.json")}
        for path in self.folder.glob("*"):
            if path.stem not in names:
                path.unlink()
        with suppress(OSError):
            self.folder.rmdir()

    def path_of(self, record: BatchRecord, suffix: str = ".json") -> Path:
        return self.folder / f"{record.name}{suffix}"

    def _write(self, path: Path, chunks: Iterable[bytes]) -> None:
        """Replace the file atomically. It survives a power cut, unlike the journal's last rows."""
        with writing_atomically(path) as partial, partial.open("wb") as file:
            file.writelines(chunks)
            file.flush()
            os.fsync(file.fileno())
        descriptor = os.open(self.folder, os.O_RDONLY)
        try:
            with suppress(OSError):  # not every file system syncs folders
                os.fsync(descriptor)
        finally:
            os.close(descriptor)
