"""`refinery run`: the pipeline, and for a spec that `refine` wrote, its file as well."""

from collections.abc import Sequence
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
    is_refining = not stages or "refine" in stages
    if not (is_refining and spec._file and read_command(spec._file)[:2] == ["refinery", "refine"]):
        return run_stages(spec, stages, progress, on=on, processes=processes)
    from refinery.recipe.refine.edits import take_up_edits
    from refinery.recipe.refine.refine_file import renew_file

    take_up_edits(spec, progress.note)
    store = run_stages(spec, stages, progress, on=on, processes=processes)
    for line in renew_file(spec, store):
        progress.note(line)
    return store
