"""Describe what the file system refused, with the cure: a full disk is no bug, whichever library meets it."""

import errno
import os
import shutil
import tempfile
from contextlib import suppress

FULL = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
FREE_SPACE = "free some space and run the same command again; what is finished is kept"
LITTLE = 50_000_000
"""Free bytes below which a disk is taken for the one that filled up."""
CURES = {
    errno.EACCES: "change its permissions, or name another place",
    errno.EPERM: "change its permissions, or name another place",
    errno.EROFS: "name a place that can be written",
    errno.ENOTDIR: "a file is where a folder is needed; move it, or name another place",
    errno.EEXIST: "move it away, or name another place",
    errno.EISDIR: "name a file",
    errno.ENAMETOOLONG: "choose a shorter name",
    errno.ELOOP: "repair the link",
    errno.EIO: "check the disk",
    errno.ESTALE: "mount the file system again",
}


def full_disk_reason(error: BaseException) -> str:
    """Return the system's words if the error is about a full disk, else "". DuckDB, Arrow and safetensors pass those
    words on in errors of their own."""
    return next((os.strerror(code) for code in FULL if os.strerror(code) in str(error)), "")


def describe_disk_error(error: BaseException) -> str:
    """Return one line with place, cause and cure; "" if the error is not the file system's."""
    path = (error.filename2 or error.filename) if isinstance(error, OSError) else None
    if reason := full_disk_reason(error):
        return f"{path or _full_folder()}: cannot write ({reason}); {FREE_SPACE}"
    if isinstance(error, OSError) and path and error.errno in CURES:
        return f"{str(path)[:300]}: {os.strerror(error.errno).lower()}; {CURES[error.errno]}"
    if isinstance(error, FileNotFoundError) and "No usable temporary directory" in str(error):
        return "no temporary folder can be written; free some space, or name another in TMPDIR"
    return ""


def _full_folder() -> str:
    """A failed write names no file, so look for the disk without space."""
    with suppress(OSError):
        temporary = tempfile.gettempdir()
        if shutil.disk_usage(".").free < LITTLE:
            return "the disk of the current folder"
        if shutil.disk_usage(temporary).free < LITTLE:
            return f"the temporary folder {temporary} (TMPDIR names another)"
    return "the output, the run's folder or the temporary folder (TMPDIR)"
