"""A Ray cluster on this machine whose nodes listen on the loopback alone: 127.0.0.2, 127.0.0.3 and so on."""

import contextlib
import os
import random
import re
import secrets
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import psutil
import pytest

START = 300.0
"""Seconds in which a node must be up. It ends where its agents take over 15 s to come up, as on a busy machine: then it
is started again."""
OFF = {
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_GRACEFUL_SHUTDOWN_DRAIN_TIMEOUT_S": "0",
    "RAY_worker_niceness": "0",  # Ray's 15 leaves workers next to nothing of a busy machine
    "GRPC_ENABLE_FORK_SUPPORT": "0",
}
"""The last: Ray's client server forks while gRPC is at work, and half of the time its child dies of that."""
STORE = 100_000_000
"""Bytes of a node's object store."""


@dataclass
class Nodes:
    address: str
    """For a driver on this machine."""
    client: str
    """For one anywhere: ray://..."""
    processes: list[subprocess.Popen[bytes]]
    start: Callable[[int], subprocess.Popen[bytes]]
    """The node of that number, when it is up."""

    def workers(self) -> list[psutil.Process]:
        """Refinery's, on all nodes: of steps and of evaluations."""
        found = []
        for node in self.processes:
            for process in psutil.Process(node.pid).children(recursive=True):
                with contextlib.suppress(psutil.Error):
                    if re.search("ray::(Worker|_called)", " ".join(process.cmdline())):
                        found.append(process)
        return found

    def kill_one(self, chance: random.Random) -> bool:
        """A worker, as a machine's memory guard would; False where there is none."""
        found = sorted(self.workers(), key=lambda process: process.pid)
        if found:
            with contextlib.suppress(psutil.Error):
                chance.choice(found).kill()
        return bool(found)

    def kill_node(self, number: int) -> None:
        """And all that runs there, as a power cut would."""
        node = psutil.Process(self.processes[number].pid)
        for each in [node, *node.children(recursive=True)]:
            with contextlib.suppress(psutil.Error):
                each.kill()
        self.processes[number].wait()


@contextlib.contextmanager
def ray_nodes(count: int, log: Path, gpus: int = 0) -> Iterator[Nodes]:
    """So many nodes of one processor each for the block, which say that they have so many GPUs; what else they say goes
    to the file `log`. Nodes and drivers share a token, which Ray asks for."""
    pytest.importorskip("ray", reason="Ray is not installed; it has no build for Python 3.15")
    head = "127.0.0.2"
    port, client = _free(head), _free(head)
    with contextlib.ExitStack() as stack:
        if "RAY_AUTH_TOKEN" not in os.environ:
            os.environ["RAY_AUTH_TOKEN"] = secrets.token_hex(32)
            stack.callback(os.environ.pop, "RAY_AUTH_TOKEN", None)
        out = stack.enter_context(log.open("ab"))
        home = _home(log.with_name("ray-home"))

        def start(number: int) -> subprocess.Popen[bytes]:
            here = ["--head", f"--port={port}", f"--ray-client-server-port={client}", "--include-dashboard=false"]
            command = [str(Path(sys.executable).with_name("ray")), "start", "--block", "--disable-usage-stats"]
            command += ["--num-cpus=1", f"--num-gpus={gpus}", f"--object-store-memory={STORE}"]
            command += [f"--node-ip-address=127.0.0.{2 + number}"]
            command += here if number == 0 else [f"--address={head}:{port}"]
            before, deadline = _up(log), time.monotonic() + START
            while time.monotonic() < deadline:
                process = subprocess.Popen(command, stdout=out, stderr=out, env={**os.environ, **OFF, **home})
                stack.callback(_end, process)
                while process.poll() is None and time.monotonic() < deadline:
                    if _up(log) > before:
                        return process
                    time.sleep(0.1)
            raise RuntimeError(f"no Ray node {number}: {log.read_text('utf-8', 'replace')[-2000:]}")

        yield Nodes(f"{head}:{port}", f"ray://{head}:{client}", [start(number) for number in range(count)], start)


def _home(folder: Path) -> dict[str, str]:
    """The environment in which nodes call nobody. Even with usage statistics off, a head asks the clouds' metadata
    addresses unless its home has a cluster's configuration, and reports that statistics are off."""
    folder.mkdir(exist_ok=True)
    (folder / "ray_bootstrap_config.yaml").write_text("{}")
    cache = os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache"))
    return {"HOME": str(folder), "XDG_CACHE_HOME": cache, "RAY_USAGE_STATS_REPORT_URL": "nowhere"}


def _free(host: str) -> int:
    with socket.socket() as found:
        found.bind((host, 0))
        return int(found.getsockname()[1])


def _up(log: Path) -> int:
    """Nodes that have said that they are up."""
    return log.read_text("utf-8", "replace").count("Ray runtime started")


def _end(process: subprocess.Popen[bytes]) -> None:
    """The node and all that it started."""
    with contextlib.suppress(psutil.Error):
        started = psutil.Process(process.pid).children(recursive=True)
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(15)
        for each in [*started, process]:
            with contextlib.suppress(psutil.Error, ProcessLookupError):
                each.kill()
    process.wait()
