"""The one loader of all stages. A checkpoint whose weights do not all fit the model is rejected."""

import logging
import re
import warnings
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Literal

from refinery.errors import UserError, one_line
from refinery.models.local.devices import LOADING_LOCK, arithmetic, device_lock, is_out_of_memory, release_memory
from refinery.models.quiet import quiet
from refinery.models.weights import adapter_folder, resolve, tokenizer_place, why
from refinery.versions import needed_by

WRAPPERS = r"(_orig_mod|_fsdp_wrapped_module|_checkpoint_wrapped_module)\."
"""What torch.compile, FSDP and activation checkpointing put into the names of weights."""

NO_HUB_KERNELS = {"use_kernels": False}
"""For `from_pretrained`. On a GPU transformers would otherwise download code, swap it in at each `train()` and
`eval()`, and so compute with other layers than those that the fast paths were checked against."""

Names = dict[str, str]
"""Maps patterns of weight names in a checkpoint to their replacements in the model."""


def load(
    model: str,
    dtype: str = "auto",
    device: str = "auto",
    revision: str | None = None,
    trust_remote_code: bool = False,
    adapter: str | None = None,
    bits: Literal[4, 8] | None = None,
    fast_paths: bool = True,
) -> tuple[Any, Any]:
    """Return (model in evaluation mode, tokenizer) for "lab", a folder or a hub id. A LoRA `adapter` is merged in;
    `bits` quantises the model, and leaves the adapter beside it. `fast_paths`: see refinery/models/local/fast_paths.py.

    Raises UserError if the model is not found, has no tokenizer or has missing or unexpected weights, or if torch and
    transformers are not installed.
    """
    with needed_by("backend transformers"):
        from safetensors import SafetensorError

        where, kind = arithmetic(device, dtype)
    options: dict[str, Any] = {"revision": revision, "trust_remote_code": trust_remote_code}

    def read(auto_class: Any, names: Names | None = None) -> tuple[Any, set[str], set[str]]:
        how = options if bits is None else {**options, "quantization_config": _in_bits(bits, kind)}
        loaded, info = auto_class.from_pretrained(
            resolve(model), dtype=kind, key_mapping=names, output_loading_info=True, **NO_HUB_KERNELS, **how
        )
        return loaded, set(info["missing_keys"]), set(info["unexpected_keys"])

    try:
        with LOADING_LOCK, quiet():
            tokenizer = tokenizer_of(model, adapter, **options)
            for auto_class in _classes_to_try(model, options):
                loaded, missing, unexpected = read(auto_class)
                if missing and (names := renaming(missing, unexpected)):
                    loaded, missing, unexpected = read(auto_class, names)
                if not missing:
                    break
    except (OSError, ValueError, RuntimeError, KeyError, SafetensorError) as error:
        raise UserError(f"model {model}: {why(model, revision, error)}") from error
    refuse(f"model {model}", missing, unexpected if missing else _inside(loaded, unexpected))
    if adapter:  # merging into a few bits would round the update away
        loaded = with_adapter(loaded, adapter, merged=bits is None, tokenizer=tokenizer)
        loaded = loaded if bits is None else loaded.get_base_model()
    if bits is not None:
        _keep_trainable(loaded)
    if where.type == "cuda":
        from refinery.models.local.attention import avoid_math_kernel

        avoid_math_kernel()
    loaded.loaded_from, loaded.uses_fast_paths = (model, revision), fast_paths
    return loaded.to(where).eval(), tokenizer


def load_encoder(encoder_class: Any, folder: Path, device: str = "auto") -> Any:
    """Return a model of sentence-transformers in float32: in fewer bits, a text's result depends on its batch."""
    read = partial(encoder_class, str(folder), model_kwargs={"dtype": "float32", **NO_HUB_KERNELS})
    device = str(arithmetic(device)[0])
    with device_lock(device), LOADING_LOCK, quiet():
        try:
            return read(device=device).eval()
        except Exception as error:
            if device == "cpu" or not is_out_of_memory(error):
                raise
        release_memory()  # a step's writer may fill the card, and an encoder is small enough for the CPU
        logging.getLogger("refinery").warning(f"the GPU has no room for the encoder in {folder}; it runs on the CPU")
        return read(device="cpu").eval()


def config_of(model: str, revision: str | None = None, trust_remote_code: bool = False) -> Any:
    """Return the model's configuration. Unlike transformers' default, it never prompts about remote code."""
    from transformers import AutoConfig

    return AutoConfig.from_pretrained(resolve(model), revision=revision, trust_remote_code=trust_remote_code)


def auto_classes(config: Any) -> list[Any]:
    """Return the Auto classes to try, first the one that gives the class in `architectures`. For a multimodal model,
    AutoModelForCausalLM gives the language model alone, or nothing; it comes second, for checkpoints without a vision
    tower."""
    import transformers
    from transformers.models.auto import modeling_auto

    causal, remote = transformers.AutoModelForCausalLM, getattr(config, "auto_map", None) or {}
    multimodal = {
        "AutoModelForImageTextToText": modeling_auto.MODEL_FOR_IMAGE_TEXT_TO_TEXT_MAPPING_NAMES,
        "AutoModelForMultimodalLM": modeling_auto.MODEL_FOR_MULTIMODAL_LM_MAPPING_NAMES,
    }
    if causal.__name__ in remote or config.is_encoder_decoder:
        return [causal]
    causal_name = modeling_auto.MODEL_FOR_CAUSAL_LM_MAPPING_NAMES.get(config.model_type)
    for auto_name, class_names in multimodal.items():
        name = class_names.get(config.model_type)
        if auto_name in remote or (name not in (None, causal_name) and causal_name not in (config.architectures or ())):
            return [getattr(transformers, auto_name), *([causal] if causal_name else [])]
    return [causal]


def _classes_to_try(model: str, options: dict[str, Any]) -> list[Any]:
    from transformers import AutoModelForCausalLM

    try:
        return auto_classes(config_of(model, **options))
    except OSError, ValueError:  # an adapter's repository has no configuration, and transformers finds its base
        return [AutoModelForCausalLM]


def skeleton(model: str, revision: str | None = None, trust_remote_code: bool = False) -> Any:
    """Return the model that `load` gives, on the meta device: its configuration and the shapes of its parameters."""
    import torch

    config = config_of(model, revision, trust_remote_code)
    with torch.device("meta"):
        return auto_classes(config)[0].from_config(config, trust_remote_code=trust_remote_code)


def _in_bits(bits: int, arithmetic: Any) -> Any:
    """QLoRA's choice for 4 bits (arXiv:2305.14314), and LLM.int8() for 8."""
    from transformers import BitsAndBytesConfig

    if bits == 8:
        return BitsAndBytesConfig(load_in_8bit=True)
    return BitsAndBytesConfig(
        load_in_4bit=True,
        bnb_4bit_quant_type="nf4",
        bnb_4bit_use_double_quant=True,
        bnb_4bit_compute_dtype=arithmetic,
    )


def _keep_trainable(model: Any) -> None:
    """Stop bitsandbytes from repacking 4-bit weights. On some CPUs it does so permanently in the first pass without
    gradients, and no gradient flows through them afterwards."""
    for each in model.modules():
        if getattr(each, "support_avx512bf16_for_cpu", False):
            each.support_avx512bf16_for_cpu = False


def tokenizer_of(model: str, adapter: str | None = None, **options: Any) -> Any:
    """Return the adapter's tokenizer if it has one, else the model's. An adapter's tokenizer without a chat template
    gets the base model's."""
    from transformers import AutoTokenizer

    place, options = tokenizer_place(model, adapter), {"trust_remote_code": False, **options}  # None would prompt
    if place == resolve(model):
        return AutoTokenizer.from_pretrained(place, **options)
    found = AutoTokenizer.from_pretrained(place, trust_remote_code=options["trust_remote_code"])
    # transformers corrects some families' class by config.json, which an adapter lacks: Granite would split otherwise
    with suppress(OSError, ValueError):
        of_base = AutoTokenizer.from_pretrained(resolve(model), **options)
        if type(of_base) is not type(found) and of_base.get_vocab().items() <= found.get_vocab().items():
            found = type(of_base).from_pretrained(place)
    if not found.chat_template:
        found.chat_template = AutoTokenizer.from_pretrained(resolve(model), **options).chat_template
    return found


def with_adapter(model: Any, adapter: str, merged: bool = True, tokenizer: Any = None) -> Any:
    """Return the model with the adapter merged in, at no further inference cost; without `merged`, return the peft
    model. Embeddings are resized for added tokens. Raises UserError if the adapter does not fit the model."""
    with needed_by("an adapter"):
        from peft import PeftConfig, get_peft_model, get_peft_model_state_dict, set_peft_model_state_dict
        from peft.utils import load_peft_weights
    folder = str(adapter_folder(adapter))
    try:
        with warnings.catch_warnings(action="ignore"):  # missing weights are checked below
            weights = load_peft_weights(folder, device="cpu")
            _grow(model, weights, tokenizer, adapter)
            put = get_peft_model(model, PeftConfig.from_pretrained(folder))
            wanted, given = set(get_peft_model_state_dict(put, save_embedding_layers=False)), set(weights)
            wanted -= _outside_language_model(put, wanted - given)
            names = renaming(wanted - given, given - wanted) if wanted - given else {}
            told: Any = set_peft_model_state_dict(
                put, {_renamed(name, names): value for name, value in weights.items()}
            )
    except (ValueError, RuntimeError, OSError, KeyError) as error:
        raise UserError(f"adapter {adapter}: it does not fit the model ({one_line(error)})") from error
    own = {name for name in lost(put, told.missing_keys) if "default" in name.split(".")}  # the others are the base's
    # peft saves neither AdaLoRA's counters nor each layer's alias of VeRA's shared buffers.
    own &= {name for name, _ in put.named_parameters(remove_duplicate=False) if ".ranknum." not in name}
    own -= _outside_language_model(put, own)  # a new adapter is zero
    refuse(f"adapter {adapter}", own, {name for name in told.unexpected_keys if "modules_to_save" not in name})
    try:
        return merge_adapter(put) if merged else put
    except (ValueError, NotImplementedError, AttributeError) as error:
        cure = "serve it, and compare the served model"
        raise UserError(f"adapter {adapter}: peft cannot merge it ({one_line(error)}); {cure}") from error


def merge_adapter(adapted: Any) -> Any:
    """Return the plain model that computes what the peft model does. peft merges in place, so the update of a shared
    weight (tied embeddings, replicated layers) would reach all its layers: each adapted one first gets its own."""
    from peft.tuners.tuners_utils import BaseTunerLayer
    from torch.nn import Parameter

    modules, config = list(adapted.get_base_model().modules()), adapted.peft_config["default"]
    users = Counter(weight.data_ptr() for each in modules for weight in each.parameters(recurse=False))
    layers = [each.get_base_layer() for each in modules if isinstance(each, BaseTunerLayer)]
    if getattr(config, "layer_replication", None):
        layers, config.layer_replication = modules, None  # or peft refuses to merge
    for layer in layers:
        for name, weight in list(layer.named_parameters(recurse=False)):
            if users[weight.data_ptr()] > 1:
                users[weight.data_ptr()] -= 1
                setattr(layer, name, Parameter(weight.detach().clone(), weight.requires_grad))
    return adapted.merge_and_unload()


def _outside_language_model(adapted: Any, names: set[str]) -> set[str]:
    """Return the LoRA weights in other parts than the language model: `q_proj` also names layers of a vision tower."""
    from refinery.models.local.head import other_modalities

    prefixes = tuple(f"base_model.model.{name}." for name in other_modalities(adapted))
    return {name for name in names if name.startswith(prefixes)}


def refuse(place: str, missing: set[str], unexpected: set[str]) -> None:
    """Raise UserError if weights are missing (they would be random) or unexpected."""
    lost = [f"{_some(missing)} missing"] if missing else []
    lost += [f"{_some(unexpected)} unknown to the model"] if unexpected else []
    if missing and any("lora_" in name for name in unexpected):
        lost.append("merge the adapter that it holds (merge_and_unload) and save it again")
    if lost:
        raise UserError(f"{place}: its weights do not fit the model: {'; '.join(lost)}")


def lost(model: Any, missing: Iterable[str]) -> set[str]:
    """The weights among `missing` that the model did not get: a tied weight is saved under one of its names."""
    gone, named = set(missing), dict(model.named_parameters(remove_duplicate=False))
    there = {weight.data_ptr() for name, weight in named.items() if name not in gone}
    return {name for name in gone if name not in named or named[name].data_ptr() not in there}


def _some(names: Iterable[str]) -> str:
    first, *others = sorted(names)
    return f"{first} and {len(others)} more are" if others else f"{first} is"


def renaming(missing: set[str], unexpected: set[str]) -> Names:
    """Return a renaming that finds all `missing` weights among the `unexpected` ones. Names may differ only by other
    tools' wrappers and one prefix; otherwise the result is empty."""
    bare = {re.sub(WRAPPERS, "", name) for name in unexpected}
    if not (rest := missing - bare):
        return {WRAPPERS: ""}
    parts = min(rest).split(".")
    for cut in range(len(parts) - 1):  # at least the layer's name must match
        own, tail = "".join(f"{part}." for part in parts[:cut]), ".".join(parts[cut:])
        for head in sorted(name.removesuffix(tail) for name in bare if f".{name}".endswith(f".{tail}")):
            if all(name.startswith(own) and head + name.removeprefix(own) in bare for name in rest):
                return {WRAPPERS: "", f"^{re.escape(head)}": own}
    return {}


def _renamed(name: str, names: Names) -> str:
    for pattern, own in names.items():
        name = re.sub(pattern, own, name)
    return name


def _inside(model: Any, unexpected: Iterable[str]) -> set[str]:
    """Return the weights that belong to this model's modules. Generation does not need the others, such as a value head
    or a vision tower."""
    parts = {name for name, _ in model.named_modules()} - {"", model.base_model_prefix}
    return {name for name in unexpected if any(str(part) in parts for part in _parents(name))}


def _parents(name: str) -> list[str]:
    parts = name.split(".")
    return [".".join(parts[:end]) for end in range(1, len(parts))]


def _grow(model: Any, weights: dict[str, Any], tokenizer: Any, adapter: str) -> None:
    """Add embeddings for tokens that were added before the adapter was trained."""
    rows = model.get_input_embeddings().weight.shape[0]
    embedding = next(name for name, module in model.named_modules() if module is model.get_input_embeddings())
    names = f"{embedding}.weight", f"{embedding}.base_layer.weight"  # the latter if LoRA adapts the embeddings too
    saved = next((len(value) for name, value in weights.items() if name.endswith(names)), rows)
    if saved != rows:
        model.resize_token_embeddings(saved, mean_resizing=False)
    elif tokenizer is not None and len(tokenizer) > rows and _has_added_tokens(tokenizer, model):
        raise UserError(
            f"adapter {adapter}: {len(tokenizer) - rows} tokens were added before it was trained, and it does not hold "
            "their embeddings: train it with modules_to_save: [embed_tokens, lm_head]"
        )


def _has_added_tokens(tokenizer: Any, model: Any) -> bool:
    """A base's own tokenizer may have a token without an embedding, as that of the text-only Gemma 3 has for images."""
    try:
        return len(tokenizer) > len(tokenizer_of(model.name_or_path))
    except OSError, ValueError:
        return True
