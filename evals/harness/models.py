"""What is evaluated: weights run in this process. (Weights behind a server: evals/harness/served_models.py.)"""

import copy
import json
from collections.abc import Mapping
from contextlib import closing
from functools import cached_property
from pathlib import Path
from types import MappingProxyType
from typing import Any, Protocol

from refinery.errors import UserError, one_line
from refinery.models import loading
from refinery.models.files.chat_template import switched
from refinery.models.files.gguf import stored_as
from refinery.models.tokens import end_tokens
from refinery.models.weights import resolve, shapes
from refinery.spec.sections import EvaluateSpec
from refinery.versions import needed_by

PLAIN = ("modules_to_save", "trainable_token_indices", "layer_replication")
"""Keys of an adapter's configuration; with none of them it stands beside its base and changes nothing of it."""


class Subject(Protocol):
    """A checkpoint as the harness sees it. All but `lm` is known before anything is loaded or started."""

    backend: str
    """Part of the fingerprint, as the next four: "hf" in this process, "vllm", "openai"."""
    dtype: str
    device: str
    batch_size: int | None
    """Items that are run together, where that is ours to say."""
    chat_template: str | None
    tokenizer: Any
    """None where only the server has one."""
    generation: dict[str, Any]
    """Generation settings saved with the checkpoint, those that apply."""
    place: str
    """What to call it in a message."""
    stored: str
    """How the GGUF file held the weights that they are from; "" where they are from none."""
    scores_text: bool
    """Whether it gives likelihoods."""

    @property
    def context(self) -> int | None:
        """Tokens that prompt and answer have together; None where that is not known."""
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


class Shelf:
    """The base beneath LoRA adapters, read once for all of them."""

    def __init__(self) -> None:
        self._key: tuple[str, ...] = ()
        self._loaded: tuple[Any, Any] = (None, None)

    def base(self, path: str, dtype: str, device: str) -> tuple[Any, Any]:
        """(model, tokenizer), to be left as it is. Another base takes the place of the one before."""
        if self._key != (path, dtype, device):
            self._key, self._loaded = (), (None, None)
            self._loaded, self._key = loading.load(path, dtype=dtype, device=device), (path, dtype, device)
        return self._loaded


class Weights:
    """A checkpoint in this process: its tokenizer at once, its weights when a benchmark first asks for them.

    With a `shelf`, an adapter is put beside the base that is there and taken off by `close`, and the base itself is
    the one that is there: then the adapter's part is computed beside the base's weights, as it was when it was trained,
    rather than added to them first; in float32 that is the same but for rounding.
    """

    backend, scores_text = "hf", True
    batch_size: int | None

    def __init__(
        self,
        model_path: str,
        settings: EvaluateSpec,
        base: str | None = None,
        shelf: Shelf | None = None,
        switches: Mapping[str, Any] = MappingProxyType({}),
    ):
        """`switches` of the chat template; a checkpoint from elsewhere may have a template that knows none."""
        found = arithmetic(settings)
        from transformers import GenerationConfig

        self.path, self.adapter, self.shelf = resolve(model_path), None, shelf
        self.base = resolve(base) if base is not None else None
        if self.base is not None and Path(self.path, "adapter_config.json").is_file():
            self.path, self.adapter = self.base, self.path
        self.dtype, self.device, self.batch_size = found["dtype"], found["device"], settings.batch_size
        self.place, self.stored = f"model {model_path}", stored_as(Path(self.path))
        try:
            self.tokenizer = loading.tokenizer_of(self.path, self.adapter)
        except (OSError, ValueError) as error:
            raise UserError(f"{self.place}: {one_line(error)}") from error
        self.chat_template = template_of(self.tokenizer, switches)
        try:
            self.generation = GenerationConfig.from_pretrained(self.path).to_diff_dict()
        except OSError:
            self.generation = {}
        self._put: Any = None

    def weights(self) -> tuple[Any, Any]:
        """(model in evaluation mode, tokenizer), an adapter merged into it. Only to be read where it is a shelf's."""
        if self.shelf is None or (self.adapter is None and self.path != self.base):
            return loading.load(self.path, dtype=self.dtype, device=self.device, adapter=self.adapter)
        model, _ = self.shelf.base(self.path, self.dtype, self.device)
        if self.adapter is not None:
            model = loading.with_adapter(copy.deepcopy(model), self.adapter, tokenizer=self.tokenizer).eval()
        return model, self.tokenizer

    @cached_property
    def lm(self) -> Any:
        from evals.harness.inprocess import InProcess

        if self.shelf is not None and self.adapter is not None and beside(Path(self.adapter)):
            model, _ = self.shelf.base(self.path, self.dtype, self.device)
            self._put = loading.with_adapter(model, self.adapter, merged=False).eval()
            model = self._put.base_model.model
        else:
            model, _ = self.weights()
        model.generation_config.eos_token_id = sorted(end_tokens(model, self.tokenizer))
        return InProcess(pretrained=model, tokenizer=self.tokenizer, batch_size=self.batch_size)

    @cached_property
    def context(self) -> int:
        from transformers import AutoConfig

        return longest(AutoConfig.from_pretrained(self.path), self.tokenizer)

    def close(self) -> None:
        if self._put is not None:
            self._put.unload()
            self._put = None
        self.__dict__.pop("lm", None)


def template_of(tokenizer: Any, switches: Mapping[str, Any]) -> str | None:
    """The tokenizer's chat template, from now on with these switches, as far as it knows them."""
    if switches and tokenizer.chat_template:
        tokenizer.chat_template = switched(tokenizer.get_chat_template(), switches)
    return tokenizer.chat_template  # type: ignore[no-any-return]


def longest(config: Any, tokenizer: Any) -> int:
    """A model's context in tokens, as lm-eval reads it."""
    from lm_eval.models.utils import resolve_max_length

    return int(resolve_max_length(config, tokenizer))


def beside(adapter: Path) -> bool:
    """Whether an adapter is nothing but LoRA matrices, so that taking it off leaves the base as it was."""
    config = json.loads((adapter / "adapter_config.json").read_text("utf-8"))
    plain = config.get("peft_type") == "LORA" and not any(config.get(key) for key in PLAIN)
    return plain and all("lora_" in name for name in shapes(adapter))


def opened(subject: Subject) -> closing[Subject]:
    """A subject for a while."""
    return closing(subject)
