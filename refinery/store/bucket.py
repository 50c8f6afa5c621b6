"""The spec's `output`: whole files in object storage or a folder, through Arrow's file systems.

On every machine, credentials come from each cloud's standard locations, never from the spec.
"""

import os
import shutil
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Any

from refinery.errors import UserError, one_line
from refinery.versions import needed_by

CHUNK = 1 << 23


class Bucket:
    """Files under one address. Every method raises a one-line UserError if the storage refuses."""

    def __init__(self, address: str):
        self.address = address.rstrip("/")
        with needed_by("output"), self._explained("open it"):
            self._files, self._root = _file_system(self.address)

    def put(self, name: str, content: Path | bytes) -> None:
        """Write a file atomically."""
        from pyarrow.fs import copy_files

        target = draft = f"{self._root}/{name}"
        with self._explained("write"):
            if self._files.type_name == "local":
                draft = f"{target}.{uuid.uuid4().hex}.tmp"
                Path(draft).parent.mkdir(parents=True, exist_ok=True)
            if isinstance(content, Path):  # in one call: Ctrl-C between two chunks would publish the first ones
                copy_files(str(content.absolute()), draft, destination_filesystem=self._files, chunk_size=CHUNK)
            else:
                with self._files.open_output_stream(draft, compression=None) as out:
                    out.write(content)
            if draft != target:
                self._files.move(draft, target)

    def get(self, name: str, path: Path) -> bool:
        """Copy a file to `path`; return False if it does not exist."""
        with self._explained("read"):
            if not self.has(name):
                return False
            source: IO[bytes] = self._files.open_input_stream(f"{self._root}/{name}", compression=None)
            with source, path.open("wb") as out:
                shutil.copyfileobj(source, out, CHUNK)
        return True

    def has(self, name: str) -> bool:
        with self._explained("read"):
            return bool(self._files.get_file_info(f"{self._root}/{name}").is_file)

    def names(self, folder: str) -> list[str]:
        """All files in a folder and below it."""
        from pyarrow.fs import FileSelector

        with self._explained("list its files"):
            below = FileSelector(f"{self._root}/{folder}", allow_not_found=True, recursive=True)
            found = self._files.get_file_info(below)
        return sorted(each.path[len(self._root) + 1 :] for each in found if each.is_file)

    def remove_file(self, name: str) -> None:
        with self._explained("delete"), suppress(FileNotFoundError):
            self._files.delete_file(f"{self._root}/{name}")

    def remove(self, folder: str) -> None:
        """Delete a folder and all its files."""
        with self._explained("delete"), suppress(FileNotFoundError):
            self._files.delete_dir(f"{self._root}/{folder}")

    @contextmanager
    def _explained(self, doing: str) -> Iterator[None]:
        try:
            yield
        except (OSError, ValueError) as error:
            why = one_line(Exception(str(error).rpartition(" operation: ")[2]))  # without the key and the request
            cure = "it must exist, and every machine must reach it and may read, write, list and delete there"
            raise UserError(f"output {self.address}: cannot {doing} ({why}); {cure}") from error


def _file_system(address: str) -> tuple[Any, str]:
    """Return the Arrow file system for `address`, and the path within it."""
    from pyarrow import fs

    if "://" not in address:
        return fs.LocalFileSystem(), str(Path(address).expanduser().absolute())
    endpoint = os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL")
    if address.startswith("s3://") and endpoint:  # do not ask AWS for the region of a non-AWS bucket
        region = os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION") or "us-east-1"
        return fs.S3FileSystem(endpoint_override=endpoint, region=region), address.removeprefix("s3://")
    return fs.FileSystem.from_uri(address)
