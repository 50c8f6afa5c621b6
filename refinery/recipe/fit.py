"""Apply `--set` to an outline, and fit the spec that results to this machine."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import reduce
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.models.local.devices import Machine, find_machine, format_bytes, using_device
from refinery.pipeline.progress import to_stderr
from refinery.plan.outlines import list_jobs
from refinery.recipe.engine import choose_vllm_context
from refinery.recipe.outline import Block, Entry, merge_blocks, render_yaml
from refinery.recipe.rows import Rows
from refinery.recipe.sections import count_longest_tokens
from refinery.recipe.settings import BaseShapes, Settings, choose_settings, load_base
from refinery.spec.load import checked
from refinery.spec.spec import Spec
from refinery.spec.yaml import parse, path_of
from refinery.versions import needed_by
from trainers.job import Course
from trainers.memory import fitting
from trainers.memory.check import Samples
from trainers.memory.inference import FEW_ROWS, Inference, choose_inference, may_score_in_float32
from trainers.memory.peak import estimate_encoders

PREMISES = (
    *((key,) for key in ("model", "revision", "trust_remote_code", "chat_template_kwargs", "device")),
    *(("train", "defaults", key) for key in ("lora", "batch_size", "max_length", "optimizer", "dtype")),
)
"""Keys that other settings are chosen from, so the spec keeps what `--set` gives them. Any other override holds for
one call, as with every spec: a trial of five steps must not shorten the real run, nor a secret get into the file."""


def fit_outline(
    build: Callable[[Settings], Block],
    model: str,
    rows: Rows | None,
    overrides: Sequence[str],
    path: Path,
    *,
    rewrites: bool = False,
    log: Callable[[str], None] = to_stderr,
) -> tuple[Block, Settings]:
    """Return the outline that `build` makes for the first of full fine-tuning, LoRA and (on CUDA) LoRA over 4-bit
    weights that fits. Micro-batch and gradient checkpointing are chosen when training begins, so the spec suits other
    cards too. `path` names the spec in messages. Raises UserError if nothing fits."""
    start, premises = read_premises(model, overrides, path)
    assert start.train is not None
    defaults = start.train.defaults
    with using_device(start.device), needed_by("choosing settings"):
        machine = heed_dtype(find_machine(), start, trains=True)
        base = load_base(start)
        settings = choose_settings(base, rows, machine, defaults, rewrites=rewrites)
        settings = replace(settings, inference=Inference(machine.choose_fast_dtype(base.skeleton.config)))
        adapters = [None, True, *([{"bits": 4}] * (machine.device == "cuda"))]
        for lora in [defaults["lora"]] if "lora" in defaults else adapters:
            settings = replace(settings, lora=lora)
            spec = _load_outline(build(settings), overrides, path)
            needed = _estimate_training(spec, base, settings)
            if (
                fitting.fits(needed, fitting.find_model_memory(machine)) or "lora" in defaults
            ):  # the run warns of the user's own choice
                settings = replace(settings, inference=_fit_inference(spec, base, settings, log))
                settings = replace(settings, vllm_context=choose_vllm_context(start, base, settings, overrides, log))
                return merge_blocks(build(settings), premises), settings
    peak = format_bytes(fitting.add_headroom(needed, machine) if machine.device == "cpu" else needed)
    raise UserError(
        f"model {base.name}: even with LoRA and one row at a time, training needs about {peak}, "
        f"too much for {machine}; take a smaller model, or shorter rows"
    )


def heed_dtype(machine: Machine, premises: Spec, *, trains: bool = False) -> Machine:
    """A CPU that `trains` stays in float32 throughout, unless told otherwise: bfloat16 rounds small updates away."""
    asked = premises.train.defaults.get("dtype") if premises.train else None
    is_wide = asked in ("auto", "float32") or (asked is None and trains)
    return replace(machine, fast_bfloat16=False) if is_wide else machine


def _load_outline(outline: Block, overrides: Sequence[str], path: Path) -> Spec:
    return checked(parse(render_yaml(outline), str(path), overrides), path, overrides)


def read_premises(model: str, overrides: Sequence[str], path: Path) -> tuple[Spec, Block]:
    """Return the smallest spec with the overrides of PREMISES, and these as a part of an outline."""
    given = {each: path_of(each.partition("=")[0]) for each in overrides}
    kept = {each: key for each, named in given.items() for key in PREMISES if named[: len(key)] == key}
    smallest = Block(model=model, source={"shipped": "lab_prompts"}, train={"methods": {"sft": {"method": "sft"}}})
    document = parse(render_yaml(smallest), str(path), list(kept))
    spec, parts = checked(document, path, list(kept)), []
    for key in kept.values():
        part: Any = Entry(reduce(lambda data, name: data[name], key, document.data), "from --set")
        for name in reversed(key):
            part = Block({name: part})
        parts.append(part)
    # Settings.chat_template_kwargs holds the user's beside those that the rows call for
    return spec, merge_blocks(*(part for part in parts if "chat_template_kwargs" not in part))


def _estimate_training(spec: Spec, base: BaseShapes, settings: Settings) -> int:
    """Return the bytes of the largest of the spec's training runs. The surveyed rows stand in for each one's data,
    since they include the longest."""
    samples, course = Samples(spec), Course(settings.rows, 1, [], {})
    samples.shapes = base.tokenizer, base.skeleton
    workloads = samples.list_workloads(list_jobs(spec))
    choices = (fitting.choose_settings(replace(each, course=course), settings.machine) for each in workloads)
    return max((choice.memory for choice in choices if choice), default=0)


def _fit_inference(spec: Spec, base: BaseShapes, settings: Settings, log: Callable[[str], None]) -> Inference:
    """Raises UserError if not even one of the longest rows fits beside the weights."""
    encoders = estimate_encoders(spec) if settings.machine.device == "cpu" else 0
    may_widen = may_score_in_float32(spec, (each.params for each in list_jobs(spec, ["train"])))
    tokens = count_longest_tokens(settings)
    inference = choose_inference(base.skeleton, tokens, settings.machine, encoders, may_widen=may_widen)
    if not inference.batch_size:
        needs = f"generation and evaluation need about {format_bytes(inference.memory)}"
        raise UserError(f"model {base.name}: {needs}, too much for {settings.machine}; take a smaller model")
    if inference.bits:
        log(f"whole weights do not fit {settings.machine}, so all models generate and are scored in 4 bits")
    if inference.longest_rows < FEW_ROWS:
        rows = f"{inference.longest_rows} of the longest rows"
        log(f"warning: {settings.machine} holds {rows} at a time; generation will be slow")
    return inference
