"""Train in several processes on this machine, one for each GPU, while the run itself waits.

accelerate starts the processes (parallel_worker.py) with a folder that holds the spec. The first process writes events
to stdout, one per line, and the training results to the folder.
"""

import json
import os
import pickle
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from refinery.errors import Bugs, UserError
from refinery.models.local.devices import default_device, release_memory
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.plan.outlines import list_jobs
from refinery.spec.spec import Spec
from trainers import processes
from trainers.memory.check import sharing_processes

JOB, DONE, ERRORS, SETTINGS = "job.pickle", "done-{}.pickle", "stderr", "accelerate.json"

LAUNCH = {"distributed_type": "MULTI_GPU", "mixed_precision": "no"}
"""accelerate settings, used instead of the user's own configuration. Each training run sets its own precision."""

LAST = 40
"""Lines of stderr to show if the processes crash."""


class Fallen(Bugs):
    """A training run ended one of several processes. `resumable`: new processes can go on with it."""

    def __init__(self, training: str, line: str, resumable: bool = False):
        super().__init__(training, line, resumable)
        self.training, self.line, self.resumable = training, line, resumable

    def __str__(self) -> str:
        return "\n".join(filter(None, [getattr(self.line, "traceback", ""), self.line]))


class Needed(Exception):
    """There is something to train, and `number` processes to do it."""

    def __init__(self, number: int):
        super().__init__(number)
        self.number = number


def count(spec: Spec, run: RunContext) -> int:
    """Return the number of training processes: one per GPU, or the number requested; fewer if a method's batches cannot
    be divided among that many."""
    import torch

    if processes.count() > 1:
        return 1  # this is already one of several launched processes
    gpus = torch.cuda.device_count() if default_device() == "cuda" else 0
    most = run.processes or max(gpus, 1)
    if gpus and most > gpus:
        raise UserError(f"{most} processes need a GPU each, and there are {gpus}")
    if most == 1:
        return 1
    methods = [(job.name, job.params) for point in spec.points for job in list_jobs(point.spec, ["train"])]
    found = sharing_processes([params for _, params in methods], most)
    alone = next((name for name, params in methods if not params.shared_by(most)), "")
    why = f": {most} cannot share the steps of {alone}" if alone else ""
    run.progress.note(f"training on {found} of {gpus} GPUs{why}" if gpus else f"training in {found} processes{why}")
    return found


def train(spec: Spec, run: RunContext, number: int) -> list[str]:
    """Train the whole spec in `number` processes. Returns a line for each training run that failed. If one process
    fails, the others would wait forever, so all are restarted without that training run."""
    release_memory()  # of refinement's models: the new processes need it
    fallen: dict[str, str] = {}
    while True:
        done = _launched((spec, run.id, fallen), run.progress, number)
        if isinstance(done, list):
            return done
        if not isinstance(done, Fallen):
            raise done
        if done.resumable:
            run.progress.note(done.line)
            continue
        run.store.fail_checkpoint(done.training, {"error": str(done.line)})
        run.progress.note(f"failed: {done.line}")
        fallen[done.training] = done.line


def _launched(job: Any, progress: Progress, number: int) -> Any:
    """Start the processes and wait. Returns their result: a line for each failed training run, or the error that ended
    them."""
    progress.doing = f"the start of {number} processes"
    with TemporaryDirectory(prefix="refinery-") as name:
        folder = Path(name)
        (folder / JOB).write_bytes(pickle.dumps(job))
        (folder / SETTINGS).write_text(json.dumps({**LAUNCH, "num_processes": number}), "utf-8")
        command = [sys.executable, "-m", "accelerate.commands.launch", "--config_file", str(folder / SETTINGS)]
        command += ["--main_process_port", "0", "-m", "refinery.pipeline.training.parallel_worker", name]
        environment = {"OMP_NUM_THREADS": str(max(1, (os.cpu_count() or 1) // number)), **os.environ}
        with (folder / ERRORS).open("w+", encoding="utf-8", errors="replace") as errors:
            with subprocess.Popen(
                command, env=environment, stdout=subprocess.PIPE, stderr=errors, text=True
            ) as started:
                try:
                    assert started.stdout is not None
                    for line in started.stdout:
                        _hear(progress, line)
                finally:
                    started.terminate()  # in case the run is interrupted
            errors.seek(0)
            last = errors.read().splitlines()[-LAST:]
        if found := sorted(folder.glob(DONE.format("*"))):
            return pickle.loads(found[0].read_bytes())
    raise Bugs("\n".join([*last, f"training in {number} processes ended with exit code {started.returncode}"]))


def _hear(progress: Progress, line: str) -> None:
    event = None
    with suppress(ValueError):
        event = json.loads(line)
    match event:
        case ["update", *told]:
            progress.update(*told)
        case ["note", text]:
            progress.note(text)
        case _:  # output from a library
            progress.note(line.rstrip())
