"""Check a run's requirements beforehand: device, servers, keys, models, contexts, encoders, libraries, disk.

No model is asked anything; a server is asked for its list of models. API keys are only reported as present or missing.
"""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from refinery.errors import UserError
from refinery.models.files.gguf import is_gguf
from refinery.models.weights import broken, folder, folder_here, named_base, other_base
from refinery.plan.doctor_devices import device_findings
from refinery.plan.doctor_models import Finding, Level, encoder_findings, in_bytes, model_findings
from refinery.plan.libraries import libraries
from refinery.plan.longest_prompts import Probed, probe
from refinery.plan.plan import plan, stop_words
from refinery.spec import catalog
from refinery.spec.check_stages import SERVED
from refinery.spec.spec import Spec, trainings
from refinery.store.runs import holder
from refinery.store.store import Store, looked_at

LITTLE, SCARCE = 5e9, 5e8
"""Free bytes below which the disk check warns (LITTLE) and fails (SCARCE)."""


def checkup(spec: Spec, path: Path) -> Iterator[Finding]:
    """Yield findings in the order in which a run would hit them."""
    steps, methods = len(spec.graph), len(spec.train.methods) if spec.train else 0
    yield Finding("ok", "spec", f"valid ({steps} steps, {methods} methods)")
    needed, missing, cure = libraries(spec)
    if missing:
        yield Finding("fail", "libraries", f"not installed: {', '.join(missing)}", cure)
    elif needed:
        yield Finding("ok", "libraries", f"installed: {', '.join(needed)}")
    if not missing:
        yield from device_findings(spec)
    yield from _storage(spec)
    probed = Probed()
    if spec.source is not None:  # otherwise only outside checkpoints are evaluated, and no row is read
        try:
            probed = probe(spec)
            said = f"{probed.rows:,} rows to refine" if probed.rows else "no rows to refine"
            yield Finding("ok" if probed.rows else "warn", "source", said)
        except UserError as error:
            yield Finding("fail", "source", str(error))
    if probed.wrong:
        yield Finding("fail", "graph", probed.wrong)
    yield from _shares(spec)
    yield from model_findings(spec, path, probed)
    yield from _checkpoints(spec)
    yield from encoder_findings(spec)


# ---- storage, source


def _storage(spec: Spec) -> Iterator[Finding]:
    place = spec.store_path.absolute()
    parent = next(each for each in place.parents if each.is_dir())
    if not os.access(parent, os.W_OK):
        yield Finding("fail", "store", f"{parent} cannot be written", "name another place: store: PATH")
        return
    if place.exists():
        try:
            running = holder(Store(place, read_only=True))
        except UserError as error:
            yield Finding("fail", "store", str(error), "move it away, or name another place: store: PATH")
            return
        if running:
            yield Finding(
                "warn", "store", f"a run is in progress (process {running['pid']})", "wait for it, or stop it"
            )
        else:
            yield Finding("ok", "store", f"{spec.store_path} is there, {in_bytes(place.stat().st_size)}")
    else:
        yield Finding("ok", "store", f"{spec.store_path} will be made")
    free, need = shutil.disk_usage(parent).free, _weights(spec)
    said = f"{in_bytes(free)} free" + (f", checkpoints take about {in_bytes(need)}" if need else "")
    cure = f"free some on the disk of {parent}, or name another place: store: PATH"
    level: Level = "fail" if free < SCARCE else "warn" if free < max(LITTLE, 1.2 * need) else "ok"
    yield Finding(level, "disk", said, "" if level == "ok" else cure)


def _weights(spec: Spec) -> float:
    """Size in bytes of all checkpoints that training may write; 0 if the base model is not here."""
    if spec.train is None:
        return 0.0
    base = folder_here(spec.model, spec.revision)
    size = sum(file.stat().st_size for file in base.glob("*.safetensors")) if base else 0
    return size * trainings(spec)


def _checkpoints(spec: Spec) -> Iterator[Finding]:
    """Check weights trained elsewhere: are they here, can they be loaded, do they fit the base?"""
    base = folder_here(spec.model, spec.revision)
    for name, paths in spec.checkpoints.items():
        for path in paths:
            if path.startswith(SERVED):
                continue
            what = f"checkpoints.{name}"
            try:
                place = folder(path)
            except UserError as error:
                yield Finding("fail", what, str(error))
                continue
            if place is None and is_gguf(path):
                yield Finding("ok", what, f"{path} is here; it is unpacked once, which takes minutes")
            elif place is None:
                yield Finding("warn", what, f"{path} is not on this machine: the run fetches it from the hub")
            elif wrong := broken(place, base, spec.model):
                yield Finding("fail", what, f"{path}: {wrong}")
            elif named := other_base(place, spec.model, spec.revision):
                yield Finding("warn", what, named_base(path, named, spec.model))
            else:
                yield Finding("ok", what, f"{path} is here and whole")


def _shares(spec: Spec) -> Iterator[Finding]:
    """Find steps that will stop the run because they get too few rows."""
    if not any(catalog.operation(step.op).shortfall for step in spec.graph.values()):
        return
    with looked_at(spec.store_path) as store:
        try:
            steps = plan(spec, store)
        except UserError:  # a source or model error, reported elsewhere
            return
    for step in steps:
        if step.stops:
            level: Level = "warn" if step.stops_if else "fail"
            yield Finding(level, f"step {step.name}", stop_words(step))
