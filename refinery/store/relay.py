"""Transfer parts (parts.py) through a bucket, between machines that share no folder and each work in their own.

.parts/RUN/FILE                  what workers know when they begin, and what they have spent
.parts/RUN/PART/PART.N.answers   a part's journal, piece by piece: objects cannot be appended to
.parts/RUN/PART/PART.zip         the finished part, in one object so that it is whole or absent
"""

import shutil
import threading
import uuid
from contextlib import suppress
from pathlib import Path

from refinery.store import parts
from refinery.store.bucket import Bucket
from refinery.store.store import Store

PARTS = ".parts"


class Relay:
    """One machine's end of the relay, for one run."""

    def __init__(self, bucket: Bucket, folder: Path):
        """`folder`: the run's local folder, named after the run id."""
        self.bucket, self.folder, self._run = bucket, folder, f"{PARTS}/{folder.name}"
        self._sent: dict[Path, int] = {}
        """Bytes of each journal already uploaded."""
        self._collecting = threading.Lock()
        folder.mkdir(parents=True, exist_ok=True)

    def send(self, file: Path) -> None:
        self.bucket.put(f"{self._run}/{file.name}", file)

    def fetch(self, file: Path) -> bool:
        return self.bucket.get(f"{self._run}/{file.name}", file)

    def unsent(self, part: str) -> dict[Path, bytes]:
        """Return the complete lines of a part's journals that are not uploaded yet; "*" means every part."""
        found = {}
        for path in self.folder.glob(f"{part}.*{parts.ANSWERS}"):
            with suppress(FileNotFoundError), path.open("rb") as file:  # its part was finished meanwhile
                file.seek(self._sent.get(path, 0))
                if end := (text := file.read()).rfind(b"\n") + 1:
                    found[path] = text[:end]
        return found

    def send_answers(self, part: str) -> bool:
        """Upload a part's new answers; return whether there were any."""
        for path, lines in (new := self.unsent(part)).items():
            self.bucket.put(f"{self._run}/{part}/{part}.{uuid.uuid4().hex}{parts.ANSWERS}", lines)
            self._sent[path] = self._sent.get(path, 0) + len(lines)
        return bool(new)

    def send_part(self, part: str) -> None:
        """Upload a finished part and delete the local copy."""
        packed = Path(shutil.make_archive(str(self.folder / part), "zip", self.folder / part))
        self.bucket.put(f"{self._run}/{part}/{packed.name}", packed)
        packed.unlink()
        shutil.rmtree(self.folder / part)
        for path in [path for path in list(self._sent) if path.name.startswith(part)]:
            del self._sent[path]

    def fetch_part(self, part: str) -> None:
        """Download the finished part or, if there is none, its journals."""
        packed, draft = self.folder / f"{part}.zip", self.folder / f"{part}.{uuid.uuid4().hex}{parts.UNDONE}"
        if (self.folder / part).exists():
            return
        if self.bucket.get(f"{self._run}/{part}/{packed.name}", packed):
            shutil.unpack_archive(packed, draft)
            draft.rename(self.folder / part)
            packed.unlink()
            return
        for name in self.bucket.names(f"{self._run}/{part}"):
            if name.endswith(parts.ANSWERS) and self.bucket.get(name, path := self.folder / Path(name).name):
                self._sent[path] = path.stat().st_size

    def collect(self, part: str) -> None:
        """Move a part to this machine."""
        with self._collecting:
            self.fetch_part(part)
        self.bucket.remove(f"{self._run}/{part}")

    def collect_all(self) -> None:
        """Move what is left of the run to this machine."""
        with self._collecting:  # a cancelled `collect` keeps running in its thread
            for part in {Path(name).parent.name for name in self.bucket.names(self._run)} - {self.folder.name}:
                self.fetch_part(part)
            self.bucket.remove(self._run)


def collect_left(store: Store, bucket: Bucket) -> None:
    """Download what this store's runs left in the bucket, for `parts.take_left`, and delete it there. Other stores may
    use the same bucket."""
    for run in {name.split("/")[1] for name in bucket.names(PARTS)} & {row["id"] for row in store.runs()}:
        Relay(bucket, parts.folder(store, run)).collect_all()
