"""Rows on many machines: the row steps of a spec on a Ray cluster, with the same operations, answers and outcomes.

The driver (driver.py) cuts a step's rows into parts and hands them to one worker a machine (worker.py), which does with
them what a run on one machine does (graph/rows.py). What comes of a part goes through a folder that all machines share
(store/parts.py), or a bucket (store/relay.py), into the run's own store, so that everything else works as ever. Ray
starts the workers, brings them the rows, and makes a new one where one dies. Sources and table steps stay with the
driver.

Ray is imported when a cluster is asked for, and not before.
"""

import logging
import os
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from refinery.errors import UserError, one_line
from refinery.graph.rows import Cluster

HERE = "ray"
"""Stands for a cluster of this machine alone, which lives as long as the run."""
ALONE = "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"
"""Set to 0, Ray listens on 127.0.0.1 alone, on any system: else other machines could reach a cluster of this one."""
PATIENCE = 10.0
"""Seconds in which a cluster must answer."""


@contextmanager
def connected(address: str) -> Iterator[Cluster | None]:
    """The Ray cluster at `address` for as long as the block runs, None where it is empty. `address`: "ray", or what
    ray.init takes: ray://HOST:10001 from anywhere, HOST:6379 or auto on a machine of the cluster. UserError where it
    cannot be reached."""
    if not address:
        yield None
        return
    _knock(address)
    os.environ.setdefault("RAY_USAGE_STATS_ENABLED", "0")
    if address == HERE:
        os.environ[ALONE] = "0"  # read when ray is imported
        os.environ.setdefault("RAY_worker_niceness", "0")  # Ray's 15 leaves workers what other programs do not take
    import ray

    from refinery.graph.cluster.driver import RayCluster

    if ray.is_initialized():  # by a program that runs a spec
        yield RayCluster()
        return
    handler = signal.getsignal(signal.SIGTERM)
    try:
        quiet: dict[str, Any] = {"log_to_driver": False, "logging_level": logging.ERROR}
        if address == HERE:
            ray.init("local", include_dashboard=False, **quiet)
        else:
            ray.init(address, **quiet)
    except Exception as error:  # of any kind, and none of ours
        raise UserError(f"--on {address}: {one_line(error)}") from error
    finally:
        if threading.current_thread() is threading.main_thread():
            signal.signal(signal.SIGTERM, handler)  # Ray has put its own there
    try:
        yield RayCluster()
    finally:
        ray.shutdown()


def _knock(address: str) -> None:
    """UserError for what is no address, and where nothing listens there: Ray would take half a minute to say so."""
    host, _, port = address.removeprefix("ray://").rpartition(":")
    if address in (HERE, "auto"):
        return
    if not host or not port.isdigit():
        raise UserError(f"--on {address}: no address of a Ray cluster; name ray://HOST:10001, HOST:6379, auto or ray")
    try:
        socket.create_connection((host.strip("[]"), int(port)), PATIENCE).close()
    except OSError as error:
        why = f"cannot reach a Ray cluster there ({error.strerror or error})"
        raise UserError(f"--on {address}: {why}; `ray status` on its head node tells whether it is up") from error
