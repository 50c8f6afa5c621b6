"""`refinery selftest`: check and time training on this machine's device."""

from typing import Annotated

import typer

from refinery.cli.options import Json
from refinery.cli.printing import echo, print_json
from refinery.errors import UserError
from refinery.models.local.devices import default_device, describe_device, format_bytes
from refinery.plan.doctor_devices import find_unusable_gpu
from refinery.versions import needed_by, versions

MODEL = "Qwen/Qwen2.5-0.5B-Instruct"


def selftest(
    model: Annotated[
        str, typer.Option("--model", help=f"The model to time. Default: {MODEL} on a GPU, lab on a CPU.")
    ] = "",
    steps: Annotated[int, typer.Option("--steps", min=2, help="Optimiser steps of each timed run.")] = 6,
    json: Json = False,
) -> None:
    with needed_by("training"):
        from trainers.selftest import BATCH, CASES, check_agreement, time_training

        on_gpu, device = default_device() != "cpu", describe_device()
    model = model or (MODEL if on_gpu else "lab")

    def show(line: str) -> None:
        echo(line, err=json)

    show(f"device: {device}")
    if unusable := find_unusable_gpu("auto"):
        show(f"warning: {unusable.message}; {unusable.cure}")
    agreements, timings, skipped = [], [], {}
    for case in CASES if on_gpu else ():
        agreements.append(result := check_agreement(case))
        losses = f"loss {result.loss_on_device:.4f} here, {result.loss_on_cpu:.4f} on the CPU"
        show(f"{case}: {'agrees' if result.agrees else 'DIFFERS'}: {losses}")
    for case in CASES:
        try:
            timings.append(timing := time_training(case, model, steps))
        except UserError as error:  # such as full fine-tuning of a model that fits only with LoRA
            skipped[case] = str(error)
            show(f"{case} of {model}: not timed: {error}")
            continue
        speed = f"{timing.seconds_per_step:.2f} s per step of {BATCH} rows, {timing.tokens_per_second:,.0f} tokens/s"
        peak = f", peak {format_bytes(timing.peak_bytes)}" if timing.peak_bytes else ""
        show(f"{case} of {model}: {speed}; memory: estimated {format_bytes(timing.estimated_bytes)}{peak}")
    passed = bool(timings) and not unusable and all(each.agrees for each in agreements)
    if json:
        results = {"agreement": agreements, "timings": timings, "skipped": skipped}
        print_json({"ok": passed, "device": device, "model": model, **results, "versions": versions()})
    if not passed:
        raise typer.Exit(1)
