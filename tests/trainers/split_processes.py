"""Trains a job with its weights split over processes by FSDP2, on CPUs over gloo.

accelerate splits weights over accelerators alone; it is told here that these CPUs are some. Rollouts depend on the
prompt alone.
"""

import os
from typing import Any

import trainers.memory.retry
import trainers.train
from refinery.models.local.devices import Machine
from tests.trainers import two_processes
from trainers.job import TrainJob

SETTINGS = {
    "ACCELERATE_USE_FSDP": "true",
    "FSDP_VERSION": "2",
    "FSDP_AUTO_WRAP_POLICY": "TRANSFORMER_BASED_WRAP",
    "FSDP_STATE_DICT_TYPE": "FULL_STATE_DICT",
    "FSDP_RESHARD_AFTER_FORWARD": "true",
}


def split() -> None:
    from accelerate import Accelerator, state
    from accelerate.utils import DistributedType

    real = state.AcceleratorState.__init__

    def init(self: Any, *args: Any, **kwargs: Any) -> None:
        real(self, *args, **kwargs)
        plugin = kwargs.get("fsdp_plugin") or self.__dict__.get("fsdp_plugin")
        if self.distributed_type == DistributedType.MULTI_CPU and plugin is not None:
            self.distributed_type, self.fsdp_plugin = DistributedType.FSDP, plugin

    gather = Accelerator.get_state_dict

    def get_state_dict(self: Any, *args: Any, **kwargs: Any) -> Any:
        """What is gathered on a CPU is still on its way: going to the CPU, which waits for it, is nothing there."""
        found = gather(self, *args, **kwargs)
        return {name: value.wait() if hasattr(value, "wait") else value for name, value in found.items()}

    state.AcceleratorState.__init__ = init  # type: ignore[method-assign]
    Accelerator.get_state_dict = get_state_dict  # type: ignore[method-assign]


def work(job: TrainJob, unasked: bool = False, **options: Any) -> None:
    """`unasked`: nobody says that weights are to be split; there is no room for them."""
    if unasked:
        trainers.memory.retry.find_machine = lambda: Machine("cuda", 1000)
    else:
        os.environ.update(SETTINGS)
        trainers.train.SPLIT = True  # as it is found by a process that is started with these
    split()
    two_processes.work(job, **options)
