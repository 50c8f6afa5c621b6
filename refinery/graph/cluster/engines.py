"""Place the vLLM engines that a spec requests with `replicas` on the cluster's machines.

Each engine has its own worker, which starts it on the machine's loopback interface (refinery/models/vllm.py) and
reserves its GPUs.
"""

import math
import os
import re
import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from refinery.errors import UserError
from refinery.models.settings import ModelSpec, program
from refinery.versions import install_command

Machine = tuple[str, int]
"""A node's id, and how many of its GPUs a worker takes."""

PARALLEL = re.compile(r"(?<!\S)(?:--(?:tensor|pipeline|data)[-_]parallel[-_]size|-[tpd]p)[= ]*(\d+)")
"""The `vllm serve` arguments whose product is the number of GPUs it uses."""


def engines(models: Mapping[str, ModelSpec], nodes: Sequence[Machine]) -> list[Machine]:
    """Return each worker's machine for a step that uses these models. Only models with `replicas` count; [] if there
    are none. Several models in one step share their worker's GPUs, as on a single machine. Raises UserError if `nodes`
    (each listed with all its GPUs) have too few GPUs."""
    counted = {name: model for name, model in models.items() if model.replicas}
    if not counted:
        return []
    name, model = max(counted.items(), key=lambda each: each[1].replicas or 0)
    wanted, gpus = model.replicas or 0, max(gpus_of(each) for each in counted.values())
    room = sorted((number, node) for node, has in nodes for number in range(has // gpus))  # the emptiest machine first
    if len(room) < wanted:
        each = "a GPU" if gpus == 1 else f"{gpus} GPUs"
        room_for = f"the Ray cluster has room for {len(room)} (`ray status` lists its GPUs)"
        raise UserError(f"models.{name}: {wanted} replicas need {each} each, and {room_for}")
    return [(node, gpus) for _, node in room[:wanted]]


def gpus_of(model: ModelSpec) -> int:
    """Return the number of GPUs that one engine uses."""
    return math.prod(int(size) for size in PARALLEL.findall(" ".join(model.args)))


def lacking_program(current: Path, command: str) -> str:
    """Return why this machine cannot start an engine, or "" if it can."""
    with suppress(OSError):
        os.chdir(current)
    if program(command):
        return ""
    cure = f"{install_command('vllm')} there, or name the one of another environment (command: /path/to/bin/vllm)"
    return f"machine {socket.gethostname()} has no program {command!r}: {cure}"
