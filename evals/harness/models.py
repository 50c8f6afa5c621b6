"""The evaluated model, with weights run in this process. (Weights behind a server: evals/harness/served_models.py.)"""

import copy
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, closing
from functools import cached_property
from pathlib import Path
from typing import Any, Literal, Protocol

from refinery.errors import UserError, one_line
from refinery.models import loading
from refinery.models.files.chat_template import switched
from refinery.models.files.gguf import stored_as
from refinery.models.files.reference import ModelRef
from refinery.models.local.devices import release_memory
from refinery.models.tokens import end_tokens
from refinery.models.weights import (
    adapter_folder,
    folder_here,
    is_adapter,
    read_lossy_dtypes,
    resolve,
    rewrites_base,
    settings_in,
    shapes,
    why,
)
from refinery.spec.sections import EvaluateSpec
from refinery.versions import needed_by

PLAIN = ("modules_to_save", "trainable_token_indices", "layer_replication", "target_parameters", "kasa_config")
"""Adapter configuration keys; an adapter that sets one of them modifies its base."""


class Subject(Protocol):
    """A checkpoint as the harness sees it. Everything except `lm` is known before anything is loaded or started."""

    backend: str
    """Part of the fingerprint, like the next four: "hf" in this process, "vllm", "openai"."""
    dtype: str
    device: str
    batch_size: int | None
    """Batch size; None if the server decides it."""
    chat_template: str | None
    tokenizer: Any
    """None where only the server has one."""
    generation: dict[str, Any]
    """Generation settings saved with the checkpoint, those that apply."""
    place: str
    """What to call it in a message."""
    stored: str
    """The storage format of the GGUF file that the weights came from; "" if they are not from GGUF."""
    scores_text: bool
    """Whether it gives likelihoods."""
    base_template: str | None
    """The base model's chat template. Where its own renders the same prompts, the fingerprint names this one."""

    @property
    def context(self) -> int | None:
        """Context length in tokens, for prompt and answer together; None if unknown."""
        ...

    @property
    def lm(self) -> Any:
        """lm-eval's view of it."""
        ...

    def close(self) -> None: ...


def arithmetic(settings: EvaluateSpec) -> dict[str, str]:
    """The dtype and device that weights are run in."""
    with needed_by("evaluation"):
        device, dtype = loading.arithmetic(dtype=settings.dtype)
    return {"dtype": str(dtype).removeprefix("torch."), "device": device.type}


def widen_dtype(settings: EvaluateSpec, paths: Iterable[str], base: str | None) -> EvaluateSpec:
    """Return the settings in float32 if their dtype would round away the update of one of these checkpoints."""
    dtype = arithmetic(settings)["dtype"]
    for place in map(folder_here, paths):
        if dtype in read_lossy_dtypes(place) and not settings.bits and not find_adapter(place, base, dtype):
            return settings.model_copy(update={"dtype": "float32"})
    return settings


def find_adapter(place: Path | None, base: str | None, dtype: str) -> Path | None:
    """Return the adapter that stands for a checkpoint on `base`: the checkpoint itself, or the one that it was merged
    from if `dtype` would round the merged weights. That needs half the memory of float32."""
    if place is None or base is None:
        return None
    if is_adapter(place):
        return place
    adapter = place / "adapter"
    if dtype not in read_lossy_dtypes(place) or not is_adapter(adapter) or not beside(adapter):
        return None
    config = settings_in(adapter / "adapter_config.json")
    trained_on = folder_here(config["base_model_name_or_path"], config.get("revision"))
    base_folder = folder_here(base)
    return adapter if trained_on and base_folder and trained_on.samefile(base_folder) else None


class Shelf:
    """Caches the base model of LoRA adapters, so that it is loaded once for all of them."""

    def __init__(self) -> None:
        self._key: tuple[Any, ...] = ()
        self._loaded: tuple[Any, Any] = (None, None)

    def base(self, path: str, dtype: str, device: str) -> tuple[Any, Any]:
        """As `load`, for a model that needs no more than its path."""
        return self.load(ModelRef(path), dtype, device)

    def load(self, model: ModelRef, dtype: str, device: str, bits: Literal[4, 8] | None = None) -> tuple[Any, Any]:
        """Return (model, tokenizer), which callers must not modify. A different base replaces the cached one."""
        if self._key != (key := (model, dtype, device, bits)):
            self.clear()
            self._loaded, self._key = model.load(dtype, device, bits=bits), key
        return self._loaded

    def clear(self) -> None:
        self._key, self._loaded = (), (None, None)


class Weights:
    """An in-process checkpoint. The tokenizer is loaded at once, the weights when a benchmark first needs them.

    With a `shelf`, the base is shared: an adapter is attached to it unmerged and removed by `close`. The adapter's
    output is then computed separately from the base's, as in training; in float32 this equals merging up to rounding.
    In 16 bits it is never merged, since that rounds a small update away.
    """

    backend, scores_text = "hf", True
    batch_size: int | None
    base_template: str | None = None

    def __init__(
        self,
        model_path: str | ModelRef,
        settings: EvaluateSpec,
        base: str | None = None,
        shelf: Shelf | None = None,
        switches: Mapping[str, Any] | None = None,
    ):
        """`base`: what the weights go on if they are an adapter. `switches`: of the chat template, for a plain path. An
        external checkpoint's template may support none of them."""
        given = model_path
        if not isinstance(given, ModelRef):
            given = ModelRef(given, chat_template_kwargs=switches or {})
        found = arithmetic(widen_dtype(settings, [given.name], base))
        from transformers import GenerationConfig

        self.path, self.adapter, self.shelf = resolve(given.name), None, shelf
        self.base = resolve(base) if base is not None else None
        if self.base is not None and (adapter := find_adapter(folder_here(self.path), self.base, found["dtype"])):
            self.path, self.adapter = self.base, str(adapter)
        self.model, self.fast_paths, self.bits = given.at(self.path), given.fast_paths, settings.bits
        self.dtype, self.device, self.batch_size = found["dtype"], found["device"], settings.batch_size
        self.place, self.stored = f"model {given.name}", stored_as(Path(self.path))
        try:
            self.tokenizer = self.model.load_tokenizer(self.adapter)
        except (OSError, ValueError) as error:
            raise UserError(f"{self.place}: {one_line(error)}") from error
        self.chat_template = template_of(self.tokenizer, given.chat_template_kwargs)
        try:
            self.generation = GenerationConfig.from_pretrained(self.path).to_diff_dict()
        except OSError:
            self.generation = {}
        self._undo = ExitStack()

    def weights(self) -> tuple[Any, Any]:
        """Return (model in evaluation mode, tokenizer), with any adapter in it. Do not modify a model from the
        shelf."""
        stays_apart = self.adapter is not None and self.dtype != "float32" and beside(Path(self.adapter))
        if self.shelf is None or (self.bits if self.adapter else self.path != self.base):
            if self.bits or not stays_apart:
                return self.model.load(self.dtype, self.device, adapter=self.adapter, bits=self.bits)
            model, _ = self.model.load(self.dtype, self.device)
        else:
            model, _ = self.shelf.load(self.model, self.dtype, self.device, self.bits)
            if self.adapter is None:
                return model, self.tokenizer
            model = copy.deepcopy(model)
        assert self.adapter is not None
        model = loading.with_adapter(model, self.adapter, merged=not stays_apart, tokenizer=self.tokenizer).eval()
        return (model.get_base_model() if stays_apart else model), self.tokenizer

    @cached_property
    def lm(self) -> Any:
        from evals.harness.inprocess import InProcess

        if self.shelf is not None and self.adapter is not None and beside(Path(self.adapter)):
            model, _ = self.shelf.load(self.model, self.dtype, self.device, self.bits)
            try:
                adapted = loading.with_adapter(model, self.adapter, merged=False, tokenizer=self.tokenizer).eval()
            except BaseException:
                self.shelf.clear()  # some of its layers may be in the base by now
                raise
            self._undo.callback(adapted.unload)
            model = adapted.base_model.model
        else:
            model, _ = self.weights()
        self._undo.callback(setattr, model.generation_config, "eos_token_id", model.generation_config.eos_token_id)
        model.generation_config.eos_token_id = sorted(end_tokens(model, self.tokenizer))
        return InProcess(pretrained=model, tokenizer=self.tokenizer, batch_size=self.batch_size)

    @cached_property
    def context(self) -> int:
        try:
            config = self.model.load_config()
        except (OSError, ValueError) as error:
            raise UserError(f"{self.place}: {why(self.path, None, error)}") from error
        return longest(config, self.tokenizer)

    def close(self) -> None:
        self._undo.close()
        if self.__dict__.pop("lm", None) is not None and self.device != "cpu":
            release_memory()


def template_of(tokenizer: Any, switches: Mapping[str, Any]) -> str | None:
    """Apply the supported `switches` to the tokenizer's chat template, in place, and return the template."""
    if switches and tokenizer.chat_template:
        tokenizer.chat_template = switched(tokenizer.get_chat_template(), switches)
    return tokenizer.chat_template  # type: ignore[no-any-return]


def longest(config: Any, tokenizer: Any) -> int:
    """A model's context in tokens, as lm-eval reads it."""
    from lm_eval.models.utils import resolve_max_length

    return int(resolve_max_length(config, tokenizer))


def beside(adapter: Path) -> bool:
    """Whether an adapter is nothing but LoRA matrices, so that taking it off leaves the base as it was."""
    adapter = adapter_folder(str(adapter))
    config, names = settings_in(adapter / "adapter_config.json"), shapes(adapter)
    plain = config.get("peft_type") == "LORA" and not any(config.get(key) for key in PLAIN)
    return plain and not rewrites_base(adapter) and bool(names) and all("lora_" in name for name in names)


def opened(subject: Subject) -> closing[Subject]:
    """Context manager that closes the subject on exit."""
    return closing(subject)
