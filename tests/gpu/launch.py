"""Run Python on the stand-in GPU of tests/gpu/stand_in/, which patches torch for good and so needs its own process."""

import os
import subprocess
import sys
from pathlib import Path

STAND_IN = Path(__file__).parent / "stand_in"
ROOT = Path(__file__).parents[2]


def stand_in_environment(kind: str = "cuda", capacity: int | None = None) -> dict[str, str]:
    """Return an environment in which every Python process sees a GPU of `kind` (cuda or mps) with `capacity` bytes.
    In such a process, `from sitecustomize import card` gives the card and its counters."""
    paths = [str(STAND_IN), str(ROOT), *filter(None, [os.environ.get("PYTHONPATH")])]
    size = {} if capacity is None else {"PRETEND_BYTES": str(capacity)}
    quiet = {"OMP_NUM_THREADS": "1", "TOKENIZERS_PARALLELISM": "false", "COLUMNS": "400"}
    return {**os.environ, **quiet, **size, "PYTHONPATH": os.pathsep.join(paths), "PRETEND_GPU": kind}


def run_on_stand_in(
    *arguments: str | Path, cwd: Path, kind: str = "cuda", capacity: int | None = None, **variables: str
) -> str:
    """Run `python ARGUMENTS` on the stand-in; return its stdout and stderr together. Fails unless it exits with 0."""
    ended = subprocess.run(
        [sys.executable, *map(str, arguments)],
        cwd=cwd,
        env={**stand_in_environment(kind, capacity), **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert ended.returncode == 0, ended.stdout[-6000:]
    return ended.stdout
