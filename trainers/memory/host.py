"""Check what a spec needs beside its device, before the first stage: bitsandbytes, host memory, and disk for the whole
run. Loads no weights."""

import math
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.models.local.devices import find_host_memory, find_physical_memory, format_bytes, using_device
from refinery.models.weights import weight_files
from refinery.plan.doctor_models import Finding
from refinery.plan.outlines import JobOutline
from refinery.spec import catalog
from refinery.spec.spec import Spec
from refinery.versions import install_command
from trainers.memory.check import STAGES, Work, training_machine
from trainers.weights.lora import adapted_shapes
from trainers.weights.rounding import count_saved_bytes
from trainers.weights.stored import is_stored_as_loaded

STATE_BYTES = 12
"""For each trained weight in a state to resume from: itself and AdamW's moments, in float32."""
MERGING_BYTES, PRUNING_BYTES = 10, 40
"""For each weight of the tensor that is being merged: the base's as stored and in float32, and the result; for a method
that does more than scale the update, its scores and their order too."""


@dataclass(frozen=True)
class HostNeeds:
    """Bytes."""

    checkpoints: int
    states: int
    """What a training run keeps on disk until it ends; the largest."""
    memory: int
    """Whole weights pass through host memory when they are loaded, merged or saved; the largest."""
    temporary: int = 0
    """An adapter that vLLM scores is merged into the temporary folder first; the largest."""


def check_host(spec: Spec, work: Work, stages: Sequence[str] = STAGES) -> Iterator[Finding]:
    """Yield only what is wrong. Host memory is a warning, since a host may swap; a container ends the process."""
    if not find_spec("bitsandbytes") and any(_quantises(point.spec, pending, stages) for point, pending in work):
        yield Finding(
            "fail", "libraries", "`bits` and 8-bit optimizers need bitsandbytes", install_command("quantization")
        )
    if not any(pending for _, pending in work):
        return
    with using_device(spec.device):
        machine = training_machine()
    try:
        needs = [estimate_host(point.spec, pending) for point, pending in work if pending]
    except UserError:  # the stage that needs the model reports it
        return
    memory = max(each.memory for each in needs)
    if machine.device == "cuda" and memory > (host := find_host_memory()):
        message = f"loading and saving whole weights needs about {format_bytes(memory)} of host memory"
        cure = "take a machine with more, or a smaller model"
        if any(each.params.lora and each.params.save_dtype == "auto" for _, pending in work for each in pending):
            cure += "; `save_dtype: bfloat16` halves it, and then only model/adapter has the whole update"
        is_limited = host < find_physical_memory()
        message += f", and {'its container' if is_limited else 'this machine'} has {format_bytes(host)}"
        yield Finding("fail" if is_limited else "warn", "memory", message, cure)
    folder = next(each for each in spec.store_path.absolute().parents if each.exists())
    checkpoints, free = sum(each.checkpoints for each in needs), shutil.disk_usage(folder).free
    if (peak := checkpoints + max(each.states for each in needs)) > free:
        message = f"training writes about {format_bytes(peak)}, and {folder} has {format_bytes(free)} free"
        cure = "free some space, move `store`, or keep adapters alone with `lora: {merge: false}`"
        yield Finding("fail" if checkpoints > free else "warn", "disk", message, cure)
    elif merged := max(each.temporary for each in needs):
        temporary = Path(tempfile.gettempdir())
        shares_disk = temporary.stat().st_dev == folder.stat().st_dev
        if merged > (free := shutil.disk_usage(temporary).free - checkpoints * shares_disk):
            message = f"scoring with vLLM merges each adapter into {temporary}, about {format_bytes(merged)}"
            cure = "set TMPDIR to a folder with more room, or `evaluate.backend: transformers`"
            yield Finding("warn", "disk", f"{message}, and {format_bytes(free)} will be free there", cure)


def _quantises(spec: Spec, pending: Sequence[JobOutline], stages: Sequence[str]) -> bool:
    generates = "refine" in stages and any(model.bits for model in spec.models.values())
    scores = (
        spec.evaluate is not None and spec.evaluate.bits is not None and not {"train", "evaluate"}.isdisjoint(stages)
    )
    return generates or scores or any(each.params.libraries for each in pending)


def estimate_host(spec: Spec, pending: Sequence[JobOutline]) -> HostNeeds:
    """Raises UserError if the model's shapes cannot be loaded."""
    model = spec.model_ref.load_shapes()[1]
    weights, train = model.num_parameters(), spec.train
    checkpoints = states = memory = delivered = temporary = 0
    counted: set[str] = set()
    for each in pending:
        params, lora = each.params, each.params.lora
        whole = weights * count_saved_bytes(params.save_dtype)
        trained = lora.rank * sum(map(sum, adapted_shapes(model, lora.layers))) if lora else weights
        is_unmerged = lora is not None and not lora.merge
        runs = 1
        if train and train.tune and not each.is_rewriter and each.name not in counted:
            runs = len(train.seeds)  # only the chosen point of a grid is trained with the other seeds
        counted.add(each.name)
        checkpoints += runs * (2 * 4 * trained if is_unmerged else whole)
        temporary = max(temporary, _count_served_bytes(spec, weights, is_unmerged))
        delivered = max(delivered, whole if is_unmerged and train and train.select.among else 0)
        kept = 2 if (params.max_steps or math.inf) >= params.save_every else int(params.stop_after < 1)
        states = max(states, kept * STATE_BYTES * trained + (4 * weights if params.init else 0))
        memory = max(memory, whole, 4 * weights if lora is None or params.init else 0)
        if (method := catalog.method(each.method.method)).change:
            at_work = MERGING_BYTES if method.share_kept else PRUNING_BYTES
            memory = max(memory, _count_merging_bytes(model, spec.model_ref.find_folder(), at_work))
    return HostNeeds(checkpoints + delivered, states, memory, temporary)


def _count_merging_bytes(model: Any, folder: Path | None, at_work: int) -> int:
    """The tuned weights in float32, and of the base one tensor at a time if its files allow that. A base that is not
    downloaded yet is taken to allow it."""
    largest = max(each.numel() for each in model.parameters())
    is_whole = folder is not None and bool(weight_files(folder)) and not is_stored_as_loaded(model, folder)
    return int(4 * model.num_parameters() * (1 + is_whole) + at_work * largest)


def _count_served_bytes(spec: Spec, weights: int, is_unmerged: bool) -> int:
    """Return the size of the weights that are merged for the spec's vLLM to score, in float32 if the update needs
    it."""
    backend = spec.evaluate.backend if spec.evaluate else "transformers"
    return 4 * weights if is_unmerged and backend != "transformers" else 0
