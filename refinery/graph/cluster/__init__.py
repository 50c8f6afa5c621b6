"""Run a spec's row steps on a Ray cluster, with the same operations, answers and outcomes as on one machine.

The driver (driver.py) splits a step's rows into parts and sends them to one worker per machine (worker.py), which
processes them as a single-machine run does (graph/rows.py). A part's results reach the run's store through a shared
folder (store/parts.py) or a bucket (store/relay.py), so everything else works unchanged. Ray starts the workers,
delivers their rows, and replaces dead workers. Sources and table steps run on the driver.

Ray is imported only when a cluster is requested.

If the head dies, the command ends within a minute. With a bucket, a worker that dies loses about its last second of
answers. Under `backend: vllm`, each benchmark and stage of an evaluation starts its own engine.
"""

import logging
import os
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from refinery.errors import UserError, one_line
from refinery.graph.cluster.local import prepare_import, start_local, temporary_home
from refinery.graph.rows import Cluster

HERE = "ray"
"""The address of a single-machine cluster that lives as long as the run."""
PATIENCE = 10.0
"""Seconds in which a cluster must answer."""


@contextmanager
def connected(address: str) -> Iterator[Cluster | None]:
    """Yield the Ray cluster at `address` during the block, or None if `address` is empty. `address`: "ray", or what
    ray.init takes: ray://HOST:10001 from anywhere, HOST:6379 or auto on a machine of the cluster. Raises UserError if
    the cluster cannot be reached."""
    if not address:
        yield None
        return
    _knock(address)
    os.environ.setdefault("RAY_USAGE_STATS_ENABLED", "0")
    if address == HERE:
        prepare_import()
    import ray

    from refinery.graph.cluster.driver import RayCluster

    if ray.is_initialized():  # by the calling program
        yield RayCluster()
        return
    handler = signal.getsignal(signal.SIGTERM)
    with ExitStack() as stack:
        try:
            quiet: dict[str, Any] = {"log_to_driver": False, "logging_level": logging.ERROR}
            if address == HERE:
                start_local(ray, stack.enter_context(temporary_home()), **quiet)
            else:
                ray.init(address, **quiet)
        except Exception as error:  # Ray raises many types, none from our code
            raise UserError(f"--on {address}: {one_line(error)}") from error
        finally:
            if threading.current_thread() is threading.main_thread():
                signal.signal(signal.SIGTERM, handler)  # Ray installed its own handler
        stack.callback(ray.shutdown)
        yield RayCluster()


def _knock(address: str) -> None:
    """Raise UserError if the address is invalid or nothing listens there; Ray would take half a minute to fail."""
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
