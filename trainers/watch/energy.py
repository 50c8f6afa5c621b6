"""Measure energy with hardware counters, if they are readable: NVML for GPUs, RAPL for CPU packages.

A counter includes all users of its device. RAPL's is usually readable only by root.
"""

from collections.abc import Callable
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

POWERCAP = Path("/sys/class/powercap")

Counter = tuple[Callable[[], float], float]
"""A function that returns the joules so far (OSError if unreadable), and the value at which the counter wraps."""


class Meter:
    """Measures the joules used since its creation or the last reading."""

    def __init__(self, powercap: Path | None = None, *, gpus: bool = True):
        self._counters = [*(_gpus() if gpus else ()), *_packages(powercap or POWERCAP)]
        self._before: list[float] | None = None
        self.taken()

    def taken(self) -> float | None:
        """Return the joules since the last call. None if no counter is readable, and permanently once one fails. Call
        it often: a package's counter wraps after about 260 kJ (minutes to an hour), and two wraps look like one."""
        try:
            now = [read() for read, _ in self._counters]
        except OSError, ValueError:
            self._counters = []
        if not self._counters:
            return None
        steps = [new - old for new, old in zip(now, self._before or now, strict=True)]
        self._before = now
        return sum(step + span if step < 0 else step for step, (_, span) in zip(steps, self._counters, strict=True))


def _packages(powercap: Path) -> list[Counter]:
    """Return a counter per CPU package; the cores and memory listed below a package are parts of it."""
    found = []
    for zone in sorted(powercap.glob("intel-rapl:*")):
        with suppress(OSError, ValueError):
            if (zone / "name").read_text().startswith("package"):
                found.append(_package(zone))
    return found


def _package(zone: Path) -> Counter:
    def read(name: str = "energy_uj") -> float:
        return int((zone / name).read_text()) / 1e6

    return read, read("max_energy_range_uj")


def _gpus() -> list[Counter]:
    """A counter for each GPU that this process may use."""
    import torch

    if not torch.cuda.is_available() or find_spec("pynvml") is None:
        return []
    import pynvml

    def counter(number: int) -> Counter:
        handle = pynvml.nvmlDeviceGetHandleByUUID(f"GPU-{torch.cuda.get_device_properties(number).uuid}")

        def read() -> float:
            try:
                return float(pynvml.nvmlDeviceGetTotalEnergyConsumption(handle)) / 1e3
            except pynvml.NVMLError as error:  # older devices have no counter
                raise OSError(str(error)) from error

        return read, 0.0

    try:
        pynvml.nvmlInit()
        return [counter(number) for number in range(torch.cuda.device_count())]
    except pynvml.NVMLError:
        return []
