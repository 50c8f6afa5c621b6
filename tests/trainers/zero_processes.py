"""Trains a job with DeepSpeed's ZeRO, on CPUs over gloo. accelerate takes DeepSpeed for accelerators alone; it is told
here that these CPUs are some."""

import os
from dataclasses import replace

import trainers.train
from tests.trainers import two_processes


def work(job, stage, **options):
    os.environ.update(DS_ACCELERATOR="cpu", ACCELERATE_USE_DEEPSPEED="true")
    settings = {"ZERO_STAGE": str(stage), "ZERO3_INIT": "false", "ZERO3_SAVE_16BIT_MODEL": "true"}
    os.environ.update({f"ACCELERATE_DEEPSPEED_{name}": value for name, value in settings.items()})
    import deepspeed
    from accelerate import PartialState, state
    from accelerate.utils import DistributedType

    deepspeed.ops.__compatible_ops__.clear()  # it would compile C++
    PartialState(cpu=True).distributed_type = DistributedType.DEEPSPEED
    deepspeed.init_distributed("gloo")
    real = state.AcceleratorState.__init__
    state.AcceleratorState.__init__ = lambda self, *args, **given: real(self, *args, **{**given, "cpu": False})
    trainers.train.SPLIT = True
    if not options:  # a spec has several trainings
        two_processes.work(replace(job, seed=job.seed + 1))
    two_processes.work(job, **options)
