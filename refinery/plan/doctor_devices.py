"""The `refinery doctor` checks of the device: which one torch will use, and why not the GPU that the machine has."""

import os
import re
import shutil
import subprocess
import sysconfig
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

from refinery.errors import UserError
from refinery.models.local.devices import DEVICE_VARIABLE, default_device, describe_device, using_device
from refinery.plan.doctor_models import Finding
from refinery.spec.spec import Spec, asking

SECONDS = 20.0
"""Timeout for nvidia-smi."""


def device_findings(spec: Spec) -> Iterator[Finding]:
    """Yield nothing for a spec whose models are all at servers."""
    local = any(spec.models[name].backend != "openai" for name in asking(spec, "model"))
    trains = bool(spec.train or spec.rewriters)
    if not (local or trains or spec.evaluate) or find_spec("torch") is None:
        return
    unusable = find_unusable_gpu(spec.device)
    try:
        with using_device(spec.device):
            described, on_cuda = describe_device(), default_device() == "cuda"
    except UserError as error:
        yield Finding("fail", "device", unusable.message if unusable else str(error), unusable.cure if unusable else "")
        return
    yield unusable or Finding("ok", "device", described)
    if on_cuda and trains and (missing := _missing_for_triton()):
        message = f"TRL's loss is a Triton kernel, which cannot be compiled without {missing}"
        yield Finding("warn", "device", message, "install them, on Debian with `apt install gcc python3-dev`")


def find_unusable_gpu(device: str) -> Finding | None:
    """Return a warning if nvidia-smi is installed and torch sees no GPU, unless the CPU was asked for."""
    wanted = os.environ.get(DEVICE_VARIABLE) if device == "auto" else device
    if wanted == "cpu" or (program := shutil.which("nvidia-smi")) is None:
        return None
    import torch

    if torch.cuda.is_available():
        return None
    try:
        shown = subprocess.run([program], capture_output=True, text=True, timeout=SECONDS, check=False).stdout
    except OSError, subprocess.TimeoutExpired:
        shown = ""
    cause, cure = explain_missing_cuda(shown, torch.version.cuda, os.environ.get("CUDA_VISIBLE_DEVICES"))
    message = f"torch sees no GPU, so everything would run on the CPU: {cause}"
    return Finding("warn", "device", message, f"{cure}, or set `device: cpu`")


def explain_missing_cuda(nvidia_smi: str, built_for: str | None, visible: str | None) -> tuple[str, str]:
    """Return (cause, cure) from nvidia-smi's output, torch's CUDA version and CUDA_VISIBLE_DEVICES. A driver runs
    programs of any CUDA up to its own major version."""
    driver = re.search(r"Driver Version: ([\d.]+)\W+CUDA Version: ((\d+)[\d.]*)", nvidia_smi)
    if built_for is None:
        return "this torch is built without CUDA", "install a CUDA build of torch"
    if visible in ("", "-1"):
        return f"CUDA_VISIBLE_DEVICES={visible} hides every GPU", "unset it"
    if driver is None:
        return "nvidia-smi reaches no driver", "load the NVIDIA driver (in a container: `--gpus all`)"
    if int(driver[3]) < int(built_for.partition(".")[0]):
        cause = f"torch is built for CUDA {built_for}, and driver {driver[1]} supports CUDA {driver[2]}"
        return cause, f"update the driver, install a torch built for CUDA {driver[3]}"
    return f"torch (CUDA {built_for}) cannot open driver {driver[1]}", "check CUDA_VISIBLE_DEVICES and /dev/nvidia*"


def _missing_for_triton() -> str:
    """Triton compiles a small C extension on first use."""
    if find_spec("triton") is None:
        return ""
    has_compiler = bool(os.environ.get("CC") or shutil.which("gcc") or shutil.which("clang"))
    has_header = Path(sysconfig.get_path("include"), "Python.h").is_file()
    return " and ".join(name for name, there in (("a C compiler", has_compiler), ("Python.h", has_header)) if not there)
