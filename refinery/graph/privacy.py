"""Keep a store as private as the files that its rows come from."""

import os
import stat
from contextlib import suppress
from pathlib import Path

from refinery.data import files
from refinery.spec.spec import Spec
from refinery.store.store import Store


def restrict_store(store: Store, spec: Spec) -> None:
    """Close the store to the group and to others unless they can read every source. Call it before rows are stored."""
    own = store.path.stat()
    closed = 0
    for path in _list_paths_to_sources(spec, store.path.resolve()):
        closed |= _find_closed_bits(path, own.st_gid)
    if not own.st_mode & closed:
        return
    for path in (store.path, *store.path.parent.glob(f"{store.path.name}.*")):  # with its log and journals
        with suppress(OSError):  # another user's, or a file system without modes
            path.chmod(stat.S_IMODE(path.stat().st_mode) & ~closed)


def _list_paths_to_sources(spec: Spec, store: Path) -> set[Path]:
    """Return the sources' files, and the folders above them that are not above the store too."""
    paths: set[Path] = set()
    for source in spec.all_sources.values():
        tables = source.sql.tables.values() if source.sql else ()
        for name in filter(None, (source.path, source.validation_path, *tables)):
            for file in files.files_of(Path(name), source.layout)[0] or [Path(name).expanduser()]:
                paths |= {file.resolve(), *file.resolve().parents}
    return set(filter(os.path.exists, paths)) - set(store.parents)


def _find_closed_bits(path: Path, group: int) -> int:
    """Return the mode bits of those who cannot get through `path`. `group`: the store's."""
    status = path.stat()
    for_group, for_others = (stat.S_IXGRP, stat.S_IXOTH) if path.is_dir() else (stat.S_IRGRP, stat.S_IROTH)
    if status.st_mode & for_others:
        return 0
    if status.st_mode & for_group and status.st_gid == group:
        return stat.S_IRWXO
    return stat.S_IRWXG | stat.S_IRWXO
