"""One process of parallel_training.py: python -m refinery.pipeline.training.parallel_worker FOLDER."""

import json
import os
import pickle
import sys
from pathlib import Path
from typing import Any

from refinery.errors import Bugs, UserError
from refinery.pipeline.context import RunContext
from refinery.pipeline.progress import Progress
from refinery.pipeline.train import train_all
from refinery.pipeline.training.parallel_training import DONE, JOB, Fallen
from refinery.store.store import Store
from trainers import processes


class Events(Progress):
    """Sends progress events to the waiting parent process."""

    lines = False

    def note(self, text: str) -> None:
        print(json.dumps(["note", text]), flush=True)

    def update(self, name: str, done: int, total: int, note: str = "") -> None:
        print(json.dumps(["update", name, done, total, note]), flush=True)


def main(folder: Path) -> None:
    """Train the spec in FOLDER and write the outcome there."""
    spec, run_id, fallen = pickle.loads((folder / JOB).read_bytes())
    first = processes.first()
    store, events = Store(spec.store_path, read_only=not first), Events() if first else Progress(lambda line: None)

    def leave(done: Any) -> None:
        (folder / DONE.format(processes.rank())).write_bytes(pickle.dumps(done))

    try:
        failed = train_all(spec, RunContext(store, run_id if first else "", events, fallen=fallen))
        if first:
            leave(failed)
    except Fallen as error:
        leave(error)
        os._exit(1)  # at once, which ends the others
    except (UserError, Bugs) as error:
        leave(type(error)(str(error)))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
