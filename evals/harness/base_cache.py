"""A base model's answers to general benchmarks, shared by the specs of a machine that evaluate alike.

The cache holds the answers as evals/harness/resume.py saves them, not the scores: each store still gets its own rows,
scored by the current code. A file is named by the digest of the weights and of the evaluation's fingerprint. It lives
in the user's cache folder (XDG_CACHE_HOME), which may be deleted at any time.
"""

import shutil
from contextlib import suppress
from pathlib import Path

from refinery.files.atomic import writing_atomically
from refinery.files.outputs import cache_folder


def restore_answers(saved: Path) -> None:
    """Begin the resume file `saved` with the cached answers, unless it has more: a later stage's."""
    with suppress(OSError):
        if _cached(saved).stat().st_size > (saved.stat().st_size if saved.exists() else 0):
            _copy(_cached(saved), saved)


def share_answers(saved: Path) -> None:
    """Put the answers of a finished benchmark into the cache; without a writable cache, do nothing."""
    with suppress(OSError):
        _copy(saved, _cached(saved))


def _cached(saved: Path) -> Path:
    return cache_folder() / "base_answers" / saved.name


def _copy(source: Path, target: Path) -> None:
    with writing_atomically(target, concurrent=True) as partial:
        shutil.copyfile(source, partial)
