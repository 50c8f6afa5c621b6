"""`refinery run`: the pipeline, and for a spec that `refine` wrote, its file as well."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path

from refinery.pipeline.progress import Progress
from refinery.pipeline.run import run as run_stages
from refinery.recipe.spec_file import read_command
from refinery.spec.load import resolve_spec
from refinery.spec.spec import Spec
from refinery.store.store import Store


def run(
    spec: Spec | Path | str,
    stages: Sequence[str] = (),
    progress: Progress | None = None,
    *,
    on: str = "",
    processes: int | None = None,
) -> Store:
    """Refine, train, evaluate and report, or run only the given `stages`. Complete work is skipped, so the same call
    resumes after any stop. `progress` receives updates; the default writes lines to stderr. `on`: the Ray cluster that
    processes rows and evaluations, or "ray" for a local one; by default this process does the work. `processes`: the
    number of training processes, by default one per GPU. A spec that `refine` wrote also renews its file.

    Raises UserError if nothing could be done, or at the end if something failed; all other results are in the store. A
    second concurrent run on the same store is refused. The subclass NotDelivered says that weights were withheld.
    """
    spec, progress = resolve_spec(spec), progress or Progress()
    with renewing(spec, progress.note) if not stages or "refine" in stages else nullcontext():
        return run_stages(spec, stages, progress, on=on, processes=processes)


@contextmanager
def renewing(spec: Spec, log: Callable[[str], None]) -> Iterator[None]:
    """If `refine` wrote the spec, take up the edits of its file before the block, and write that again after it."""
    if spec._file is None or read_command(spec._file)[:2] != ["refinery", "refine"]:
        yield
        return
    from refinery.recipe.refine.edits import take_up_edits
    from refinery.recipe.refine.refine_file import renew_file

    take_up_edits(spec, log)
    yield
    for line in renew_file(spec, Store(spec.store_path)):
        log(line)
