"""Progress and a prompt stop for commands that measure rows."""

from collections.abc import Iterator
from contextlib import contextmanager

from refinery.cli.interrupt import ending_with, prompt_exit
from refinery.cli.progress import Display

STOPPED = "interrupted: the embeddings and measures so far are stored"


@contextmanager
def measuring(command: str) -> Iterator[None]:
    from refinery.diagnostics import listening

    progress = Display()
    with ending_with(STOPPED), prompt_exit(STOPPED), progress.during(command), listening(progress.update):
        yield
