"""The same work in several processes that train together, forked from a server that has imported everything.

They have the environment that torch.distributed.run gives; tests/cli/test_several_processes.py starts some by that.
"""

import gc
import os
import socket
import sys
import tempfile
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from multiprocessing.connection import wait
from typing import Any

from tests.trainers import killing

Work = Callable[..., None]


@dataclass
class Ended:
    codes: list[int]
    """Exit codes; of those that were ended because another one failed they are negative."""
    said: str
    """On standard output and standard error, together."""


def run(work: Work, job: Any, processes: int, **options: Any) -> Ended:
    """`work(job, **options)` in each of so many processes; in a single one as if it had been started by itself."""
    with socket.socket() as free, tempfile.NamedTemporaryFile("r", errors="replace") as said:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
        free.close()
        start = killing.context().Process
        started = [
            start(target=_one, args=(work, job, options, said.name, port, rank, processes)) for rank in range(processes)
        ]
        for each in started:
            each.start()
        running = {each.sentinel: each for each in started}
        while running:
            for sentinel in wait(list(running)):
                if running.pop(sentinel).exitcode:  # the others would wait for it in vain
                    for each in running.values():
                        each.kill()
        return Ended([int(each.exitcode) for each in started], said.read())


def _one(work: Work, job: Any, options: dict[str, Any], said: str, port: int, rank: int, processes: int) -> None:
    gc.freeze()  # as in killing.py
    file = os.open(said, os.O_WRONLY | os.O_APPEND)
    os.dup2(file, 1)
    os.dup2(file, 2)
    if processes > 1:
        places = {"RANK": rank, "LOCAL_RANK": rank, "WORLD_SIZE": processes, "LOCAL_WORLD_SIZE": processes}
        places |= {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": port}
        os.environ.update({name: str(value) for name, value in places.items()})
    import torch

    torch.set_num_threads(1)
    code: Any = 0
    try:
        work(job, **options)
    except SystemExit as end:
        code = end.code
    except BaseException:
        traceback.print_exc()
        code = 1
    if code:
        sys.stderr.flush()
        os._exit(code)  # what waits for the other processes would keep this one
