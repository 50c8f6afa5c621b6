"""Whether weights from elsewhere and their base belong together, checked before anything is paid for."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any, Literal

from refinery.errors import UserError, one_line
from refinery.models import weights
from refinery.models.files.chat_template import DIALOGUES, QUESTION, renders_alike
from refinery.models.files.reference import ModelRef
from refinery.models.interface import BY_WEIGHTS
from refinery.models.loading import tokenizer_of
from refinery.models.quiet import quiet
from refinery.models.weights import settings_in
from refinery.versions import needed_by

Fault = Literal[
    "unloadable", "not_finite", "quantised_base", "quantised", "other_shapes", "other_weights", "other_name",
    "other_vocabulary", "pretrained_base", "other_template", "other_dialogues", "distant_weights",
]  # fmt: skip
Effect = Literal["refuse", "warn", "ignore"]
Purpose = Literal["eval", "repair"]

EFFECTS: dict[Fault, dict[Purpose, Effect]] = {
    "unloadable": {"eval": "refuse", "repair": "refuse"},
    "not_finite": {"eval": "refuse", "repair": "refuse"},
    "quantised_base": {"eval": "ignore", "repair": "refuse"},
    "quantised": {"eval": "ignore", "repair": "refuse"},
    "other_shapes": {"eval": "ignore", "repair": "refuse"},
    "other_weights": {"eval": "warn", "repair": "refuse"},
    "distant_weights": {"eval": "warn", "repair": "warn"},
    "other_name": {"eval": "ignore", "repair": "warn"},  # eval stores it with the checkpoint, and warns from there
    "other_vocabulary": {"eval": "ignore", "repair": "refuse"},
    "pretrained_base": {"eval": "ignore", "repair": "refuse"},
    "other_template": {"eval": "warn", "repair": "refuse"},
    "other_dialogues": {"eval": "ignore", "repair": "warn"},
}
"""Evaluation compares any two models. A repair mixes their weights and their distributions, token by token."""
RELATED = 0.5
"""Cosine of a matrix with its base's. Fine-tuning leaves it near 1, and separate pretraining gives about 0."""
NEAR = 0.999
"""A fine-tuning of SmolLM2-135M-Instruct has 0.999995 with it, and 0.997 with the pretrained release."""
MATRICES, ROWS = 9, 64
"""How many matrices are compared, and how many rows of each."""


@dataclass(frozen=True, slots=True)
class Mismatch:
    fault: Fault
    message: str
    """Cause and cure, without the name of the weights."""


def check_pair(place: Path, base: ModelRef, purpose: Purpose) -> list[str]:
    """Return the warnings for this purpose. Raises UserError, without the name of the weights, at the first refusal."""
    warnings = []
    for mismatch in find_mismatches(place, base):
        if (effect := EFFECTS[mismatch.fault][purpose]) == "refuse":
            raise UserError(mismatch.message)
        warnings += [mismatch.message] * (effect == "warn")
    return warnings


def find_mismatches(place: Path, base: ModelRef) -> Iterator[Mismatch]:
    """Yield what is wrong, worst first. A base that is not on this machine is not compared."""
    below = base.find_folder()
    if wrong := weights.broken(place, below, base.name):
        yield Mismatch("unloadable", wrong)
        return
    if name := _find_non_finite(place):
        cure = "take an earlier checkpoint, or train again in bfloat16 or at a lower learning rate"
        yield Mismatch("not_finite", f"its weights hold NaN or infinity ({name}), as after an overflow; {cure}")
    if below is not None:
        yield from _compare_weights(place, below, base.name)
        if named := weights.other_base(place, base.name, base.revision):
            cure = f"unless {base.name} has the same weights, name that"
            yield Mismatch("other_name", f"it was trained on {named}; {cure}")
        yield from _compare_tokenizers(place, below, base.name, base.trust_remote_code)


def _find_non_finite(place: Path) -> str:
    """Return the name of the first such tensor, or "". A scalar may be a bound, and infinite on purpose."""
    for name, tensor in _read_tensors(place):
        if tensor.is_floating_point() and tensor.dim() and tensor.numel():
            values = tensor.float() if tensor.element_size() == 1 else tensor  # float8 has no reductions
            if not all(bound.isfinite() for bound in values.aminmax()):
                return name
    return ""


def _read_tensors(place: Path) -> Iterator[tuple[str, Any]]:
    """One at a time, from mapped files."""
    import pickle
    import zipfile

    with needed_by("weights"):
        import torch
        from safetensors import safe_open

    for file in weights.weight_files(weights.adapter_folder(str(place)) if weights.is_adapter(place) else place):
        if file.suffix == ".safetensors":
            with safe_open(file, "pt") as opened:
                yield from ((name, opened.get_tensor(name)) for name in opened.keys())
            continue
        try:
            stored = torch.load(file, "cpu", weights_only=True, mmap=zipfile.is_zipfile(file))
        except (pickle.UnpicklingError, RuntimeError, EOFError) as error:
            raise UserError(f"{file.name} cannot be read as weights ({one_line(error)})") from error
        yield from ((name, value) for name, value in stored.items() if isinstance(value, torch.Tensor))


def _compare_weights(place: Path, below: Path, base: str) -> Iterator[Mismatch]:
    ours, theirs = (settings_in(each / "config.json") for each in (place, below))
    if "quantization_config" in theirs:
        cure = "name its unquantised release as --base, which adapters from the quantised one fit too"
        yield Mismatch("quantised_base", f"{base} is stored quantised, so no weights can be merged into it; {cure}")
    elif weights.is_adapter(place):
        if settings_in(place / "adapter_config.json").get("layer_replication"):
            yield Mismatch("other_shapes", f"it has more layers than {base}; train it again without layer_replication")
    elif "quantization_config" in ours:
        yield Mismatch("quantised", "it is stored quantised; name its adapter, or its weights merged in 16 bits")
    elif difference := _find_other_size(ours, theirs):
        yield Mismatch("other_shapes", f"it was not trained from --base {base}: {difference}; name its own base")
    elif (cosine := _measure_kinship(place, below)) is not None and cosine < RELATED:
        unrelated = f"their weights are unrelated (cosine {cosine:.2f})"
        yield Mismatch("other_weights", f"it was not trained from --base {base}: {unrelated}; name its own base")
    elif cosine is not None and cosine < NEAR and not _was_trained_from(place, below):
        far = f"its weights are further from those of {base} than a short fine-tuning moves them (cosine {cosine:.4f})"
        yield Mismatch("distant_weights", f"{far}; if it was trained from another release of that model, name that one")


def _was_trained_from(place: Path, below: Path) -> bool:
    """Refinery's own checkpoints record their base, so their distance from it raises no doubt."""
    recorded = settings_in(place / "manifest.json").get("base")
    return isinstance(recorded, str) and recorded.startswith(BY_WEIGHTS + weights.weights_digest(below))


def _find_other_size(ours: dict[str, Any], theirs: dict[str, Any]) -> str:
    ours, theirs = (config.get("text_config") or config for config in (ours, theirs))
    keys = ("hidden_size", "num_hidden_layers", "intermediate_size", "num_key_value_heads")
    differing = (key for key in keys if ours.get(key) and theirs.get(key) and ours[key] != theirs[key])
    return next((f"{key} is {ours[key]}, not {theirs[key]}" for key in differing), "")


def _measure_kinship(place: Path, below: Path) -> float | None:
    """Return the median cosine between evenly spaced matrices of two folders; None if they share no matrix's name."""
    from safetensors import safe_open

    ours, theirs = weights.shapes(place), weights.shapes(below)
    shared = sorted(name for name, shape in ours.items() if len(shape) == 2 and theirs.get(name) == shape)
    sampled = set(shared[:: max(1, len(shared) // MATRICES)])

    def read(folder: Path) -> dict[str, Any]:
        files = [safe_open(file, "pt") for file in folder.glob(weights.SAFETENSORS)]
        return {
            name: file.get_slice(name)[:ROWS].float().flatten() for file in files for name in sampled & {*file.keys()}
        }

    if not sampled:
        return None
    after, before = read(place), read(below)
    return median(
        float(after[name] @ before[name] / (after[name].norm() * before[name].norm() + 1e-12)) for name in sampled
    )


def _compare_tokenizers(place: Path, below: Path, base: str, trust: bool) -> Iterator[Mismatch]:
    try:
        with quiet():
            theirs = tokenizer_of(str(below), trust_remote_code=trust)
            ours = tokenizer_of(str(place), trust_remote_code=trust) if weights.has_tokenizer(place) else theirs
    except OSError, ValueError:  # loading says why, and what to do
        return
    rows, base_rows = _count_embeddings(place), _count_embeddings(below)
    changed = sorted(ours.get_vocab().items() - theirs.get_vocab().items())
    if changed and len(ours) > max(rows, base_rows) > 0 and weights.is_adapter(place):
        cure = "train it with modules_to_save: [embed_tokens, lm_head]"
        yield Mismatch("unloadable", f"tokens such as {changed[0][0]!r} were added without their embeddings: {cure}")
    if changed or (rows and base_rows and rows != base_rows):
        what = f"tokens such as {changed[0][0]!r}" if changed else f"{rows:,} embeddings, not {base_rows:,}"
        cure = f"save {base} with this tokenizer after resize_token_embeddings({rows or base_rows}), and name that"
        yield Mismatch("other_vocabulary", f"its vocabulary is not that of {base} ({what}); {cure} as --base")
    if not theirs.chat_template:
        cure = "`refinery eval` compares the two, and method wise_ft with `init` in a spec goes part of the way back"
        yield Mismatch("pretrained_base", f"{base} has no chat template, so it has no answers to restore; {cure}")
        return
    if ours.chat_template is None and weights.is_adapter(place):
        return
    cure = f"copy the template that it was trained with, as chat_template.jinja, into both its folder and one of {base}"
    template = theirs.get_chat_template()
    if not ours.chat_template or not renders_alike(ours, template, [QUESTION]):
        what = "its chat template renders other prompts than" if ours.chat_template else "it lacks the chat template of"
        yield Mismatch("other_template", f"{what} {base}, so their scores in chats cannot be compared; {cure}")
    elif not renders_alike(ours, template, DIALOGUES):
        what = f"its chat template renders system prompts or dialogues unlike that of {base}"
        yield Mismatch("other_dialogues", f"{what}, so benchmarks with these are not compared")


def _count_embeddings(place: Path) -> int:
    """Return the rows of the embedding matrix; 0 for an adapter that does not hold it."""
    if not weights.is_adapter(place):
        config = settings_in(place / "config.json")
        return int((config.get("text_config") or config).get("vocab_size") or 0)
    saved = re.compile(r"\.(embed_tokens|wte|word_embeddings|embed_in|embeddings)(\.base_layer)?\.weight$")
    return next((shape[0] for name, shape in weights.shapes(place).items() if saved.search(name)), 0)
