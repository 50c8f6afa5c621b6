"""A local model's files: where they are, their content digest, and whether they can be loaded.

Reads small files and the headers of weights, and needs no torch: a broken checkpoint is found before hours are spent.
"""

import contextlib
import json
import re
import zipfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from refinery.errors import UserError, did_you_mean, one_line
from refinery.models.files import gguf, mlx
from refinery.models.files.digests import file_digests
from refinery.models.quiet import late_bar
from refinery.records import digest
from refinery.versions import needed_by, upgrade_command, versions

SAFETENSORS = "*.safetensors"

SHAPING = (
    "config.json",
    "generation_config.json",
    "adapter_config.json",
    "tokenizer.json",
    "tokenizer.model",
    "tokenizer_config.json",
    "special_tokens_map.json",
    "added_tokens.json",
    "vocab.json",
    "merges.txt",
    "chat_template.jinja",
    SAFETENSORS,
)
"""The files of a checkpoint folder that affect the model's output."""

PICKLED = ("pytorch_model*.bin", "adapter_model.bin")
"""Weights as torch saves them; used if there are no safetensors."""

TOKENIZERS = ("tokenizer*", "vocab.*", "spiece.model", "sentencepiece*", "*.tiktoken", "tokenization_*.py")
"""A folder with a tokenizer has at least one of these files."""

COMPANIONS = ("*.index.json", "*processor*.json", "chat_template.json", "tekken.json", "LICENSE*", "*.py")
"""Small files that are downloaded with a model but are no part of its digest."""

HEADER = 8
"""Leading bytes of a safetensors file, which give the length of the JSON header."""

OTHER_TASK = re.compile(r"For(?=[A-Z])(?!CausalLM|ConditionalGeneration)")
"""Matches architectures for tasks other than generation: DistilBertForSequenceClassification."""
DECODERS = "take a model that goes on from its prompt, as GPT, Llama and Qwen do"

QUANTISED_RELEASE = re.compile(r"(.+?)(-unsloth)?(-bnb)?-[48]bit", re.IGNORECASE)
"""How unsloth and mlx-community name them, and so the base of most adapters that were trained on a small machine."""
UNMERGEABLE = ("num_virtual_tokens", "adapter_len", "alora_invocation_tokens", "arrow_config", "xlora_depth")
"""Configuration keys of adapters that act on the prompt or depend on it, so that no weights are equal to them."""
PLAIN_INITS = (True, False, "gaussian", "orthogonal", "eva")
"""Values of `init_lora_weights` that leave the base alone. PiSSA, OLoRA, LoftQ and others subtract from its weights."""

Shapes = dict[str, tuple[int, ...]]

SHORT = {"smollm2": "HuggingFaceTB/SmolLM2-135M-Instruct"}
"""Short names of hub models; a local weights folder of the same name takes precedence."""


def resolve(model: str) -> str:
    """Resolve "lab" and the other shipped models to their folders, "smollm2" to its hub id, and a GGUF file to its
    unpacked folder. A folder or hub id is returned as is."""
    from refinery.lab import MODELS

    path = MODELS.get(model)
    if path is None and gguf.is_gguf(model):
        return str(gguf.unpacked(model))
    if model in SHORT and not weight_files(Path(model)):
        return SHORT[model]
    if path is None:
        return str(Path(model).expanduser()) if model.startswith("~") else model
    if not (path / "config.json").exists():
        raise UserError(f"model {model}: this installation lacks the weights (refinery/lab/{path.name})")
    return str(path)


def folder(model: str, revision: str | None = None, *, fetch: bool = False, weights: bool = True) -> Path | None:
    """Return the model's folder, or None for a hub model that is not downloaded or a GGUF file that is not unpacked.
    `fetch` downloads or unpacks it; without `weights`, only the small files for a tokenizer are downloaded."""
    if gguf.is_gguf(model):
        return gguf.unpacked(model, make=fetch)
    hub_id = resolve(model)
    path = Path(hub_id)
    if path.is_dir():
        return path
    if model.startswith((".", "/", "~")) or model.count("/") > 1:
        raise UserError(f"model {model}: no such folder")
    with needed_by(f"model {model}, which is no folder,"):
        from huggingface_hub import snapshot_download
        from huggingface_hub.errors import HfHubHTTPError, LocalEntryNotFoundError

    def taken(*more: str) -> Path:
        patterns = [name for name in SHAPING if name != SAFETENSORS] + [*TOKENIZERS, *COMPANIONS, *more]
        how: dict[str, Any] = {"revision": revision, "local_files_only": not fetch, "tqdm_class": late_bar(hub_id)}
        return Path(snapshot_download(hub_id, allow_patterns=patterns, **how))

    try:
        if not weights:
            return taken()
        found = taken(SAFETENSORS)
        found = found if weight_files(found) else taken(*PICKLED)
        return found if fetch or weight_files(found) else None  # a tokenizer alone may have been downloaded
    except LocalEntryNotFoundError as error:
        if fetch:
            cure = "name a folder with its weights, or a GGUF file"
            unreachable = f"not on this machine, and the hub cannot be reached: {cure}"
            raise UserError(f"model {model}: {_explain_refusal(hub_id, error) or unreachable}") from None
        return None
    except (HfHubHTTPError, ValueError) as error:
        if fetch and (here := folder(model, revision, weights=weights)):
            return here  # the hub refuses, or is down
        raise UserError(f"model {model}: {_explain_refusal(hub_id, error) or one_line(error)}") from error


def _explain_refusal(hub_id: str, error: BaseException | None) -> str | None:
    """Return cause and cure if the hub refused the model; transformers wraps the hub's errors in its own."""
    if error is None:
        return None
    kinds, login = {kind.__name__ for kind in type(error).__mro__}, "log in with `hf auth login`, or set HF_TOKEN"
    if "GatedRepoError" in kinds:
        return f"it is gated: request access at https://huggingface.co/{hub_id}, then {login}"
    if "RepositoryNotFoundError" in kinds:
        return f"the hub has no such model, or it is private: check the name; for a private one, {login}"
    if "RevisionNotFoundError" in kinds:
        return "the hub has no such revision of it: correct `revision`"
    return _explain_refusal(hub_id, error.__cause__)


def folder_here(model: str, revision: str | None = None) -> Path | None:
    """Return the model's folder if it is on this machine, else None (also for an invalid name)."""
    try:
        return folder(model, revision)
    except UserError:
        return None


def no_weights(weights: str) -> str | None:
    """Return an error message if externally trained `weights` are neither a folder nor a possible hub ORG/NAME, or are
    a trainer's folder with only checkpoints; else None. If a local folder ORG exists, ORG/NAME is taken as a path.
    Checks names only, so a mistake is found before any request to the hub."""
    from refinery.lab import MODELS

    path = Path(weights).expanduser()
    if path.is_file():
        return None if gguf.is_gguf(weights) else f"{weights}: this is a file: give its folder, {path.parent}"
    local = weights.startswith((".", "/", "~")) or weights.count("/") != 1 or path.parent.is_dir()
    if weights in MODELS or weights in SHORT or not (local or gguf.is_gguf(weights)):
        return None
    if path.is_dir():
        return f"{weights} {wrong}" if (wrong := _weights_elsewhere(path)) else None
    beside = [each for each in path.parent.iterdir()] if path.parent.is_dir() else []
    hint = did_you_mean(path.name, [each.name for each in beside if each.is_dir() or gguf.is_gguf(each)])
    what = "file" if gguf.is_gguf(weights) else "folder"
    return f"there is no {what} {weights}{hint}; weights are a folder, a GGUF file or ORG/NAME of the hub"


def _weights_elsewhere(path: Path) -> str | None:
    """Return an error message if the folder holds its weights in a subfolder or another format."""
    if weight_files(path):
        return None
    if last := max(path.glob("checkpoint-*"), key=_step, default=None):
        return f"holds checkpoints and no weights of its own: give one of them, {last}"
    if next(path.glob("*.onnx"), None):  # an onnx/ folder may be present before the weights are downloaded
        return "holds ONNX files: name the model that they were made of, with its safetensors"
    return None


def _step(checkpoint: Path) -> tuple[int, str]:
    """Orders checkpoint-90 before checkpoint-100."""
    return len(checkpoint.name), checkpoint.name


def weight_files(path: Path) -> list[Path]:
    """Return the folder's safetensors files, or its pickled weights if there are none."""
    return sorted(path.glob(SAFETENSORS)) or sorted(file for name in PICKLED for file in path.glob(name))


def without_weights(path: Path) -> str:
    """Build the error message for a folder without weights; it may hold other tools' shards that can be merged."""
    if any(path.glob("global_step*")) or (path / "zero_to_fp32.py").is_file():
        return (
            "holds DeepSpeed's ZeRO shards, not weights; `python zero_to_fp32.py . .`, run in it, makes weights of them"
        )
    if shards := next(path.glob("pytorch_model_fsdp_*"), None):
        return f"holds shards of FSDP; run `accelerate merge-weights {shards} {path}`, which makes weights of them"
    if packed := min(filter(gguf.is_gguf, path.glob("*")), default=None):
        return f"holds GGUF files: name one of them, {packed}"
    return _weights_elsewhere(path) or "no weights in this folder (model.safetensors or pytorch_model.bin)"


def has_tokenizer(path: Path) -> bool:
    return any(next(path.glob(pattern), None) for pattern in TOKENIZERS)


def tokenizer_place(model: str, adapter: str | None) -> str:
    """Return the folder or hub id of the tokenizer: the adapter's if one was saved with it, else the model's."""
    return str(adapter) if adapter and has_tokenizer(adapter_folder(adapter)) else resolve(model)


def is_adapter(place: Path) -> bool:
    return (place / "adapter_config.json").is_file()


def rewrites_base(adapter: Path) -> bool:
    """Whether peft changes the base's own weights when it puts this adapter on."""
    return settings_in(adapter / "adapter_config.json").get("init_lora_weights", True) not in PLAIN_INITS


def adapter_folder(adapter: str) -> Path:
    """Return a LoRA adapter's folder, in peft's format. Raises UserError if it is not one."""
    path = Path(adapter).expanduser()
    if not is_adapter(path):
        raise UserError(f"adapter {adapter}: no adapter_config.json there; an adapter is a folder that peft wrote")
    return mlx.convert_adapter(path, settings_in(path / mlx.CONFIG)) if mlx.is_mlx_adapter(path) else path


SHAPING_ARGS = ("quantization", "dtype", "kv-cache-dtype", "hf-overrides", "chat-template", "tokenizer", "speculative")


def shaping(args: list[str]) -> list[str]:
    """Return the `vllm serve` arguments that affect the model's output, not just its speed."""
    found, on = [], False
    for arg in args:
        on = arg.lstrip("-").replace("_", "-").startswith(SHAPING_ARGS) if arg.startswith("-") else on
        found += [arg] if on else []
    return found


def weights_digest(path: Path | str) -> str:
    """Return the content digest of a checkpoint folder or GGUF file: config, tokenizer, chat template and weights, not
    the path. Large files are hashed once."""
    path = Path(path)
    if name := gguf.identity(path):
        return name
    weights = weight_files(path)
    if not weights:
        raise UserError(f"model {path}: {without_weights(path)}")
    return digest(file_digests(sorted({*weights, *(file for pattern in SHAPING for file in path.glob(pattern))})))


def settings_in(path: Path) -> dict[str, Any]:
    """Read a JSON file of a checkpoint folder; return {} if it is unreadable or not a mapping."""
    try:
        found = json.loads(path.read_text("utf-8"))
    except OSError, ValueError:
        return {}
    return found if isinstance(found, dict) else {}


# ---- can it be loaded?


def read_lossy_dtypes(place: Path | None) -> dict[str, float]:
    """Return the dtypes in which a checkpoint of ours would lose its update, each with the share that it would keep."""
    lossy = settings_in(place / "manifest.json").get("lossy_dtypes") if place else None
    return lossy if isinstance(lossy, dict) else {}


def broken(place: Path, base: Path | None = None, called: str = "the base") -> str | None:
    """Describe what is wrong with a checkpoint folder, in one line without its name, or return None. An adapter is
    checked against the folder `base`, which the message refers to as `called`."""
    files = weight_files(place)
    if not files:
        return without_weights(place)
    for file in files:
        if wrong := damage(file):
            return wrong
    if is_adapter(place):
        return _adapter(place, base, called)
    for index in place.glob(f"*{files[0].suffix}.index.json"):
        if missing := sorted(set(settings_in(index).get("weight_map", {}).values()) - {file.name for file in files}):
            return f"{missing[0]} is missing, which {index.name} names"
    if not (place / "config.json").is_file():
        return "there is no config.json in this folder"
    if not has_tokenizer(place):
        return "there is no tokenizer in this folder: save it beside the weights (tokenizer.save_pretrained)"
    return _other_kind(place)


def no_writer(model: str, *, trained: bool = True) -> str | None:
    """Return an error message if the model's small files show that it cannot generate text or (`trained`) be trained
    to. Return None if it can, or if the files are not on this machine. Cheap enough for every spec check."""
    if gguf.is_gguf(model):
        return None
    place, name = Path(resolve(model)), resolve(model).replace("/", "--")
    if not place.is_dir():
        with contextlib.suppress(ImportError):
            from huggingface_hub.constants import HF_HUB_CACHE

            known = Path(HF_HUB_CACHE, f"models--{name}").glob("snapshots/*/config.json")
            place = next((each.parent for each in known), place)
    if trained and (place / "adapter_config.json").is_file() and not (place / "config.json").is_file():
        base = trained_on(place) or "its base"
        return f"{model} is a LoRA adapter: name {base}, or a folder with the two merged (merge_and_unload)"
    wrong = _weights_elsewhere(place) or _other_kind(place)
    return f"{model} {wrong}" if wrong else None


def _other_kind(place: Path) -> str | None:
    """Return an error message if the model is not a causal language model."""
    config = settings_in(place / "config.json")
    named = str(next(iter(config.get("architectures") or ()), config.get("model_type")))
    if isinstance(config.get("quantization"), dict) and "group_size" in config["quantization"]:
        return "is quantised by MLX, which transformers cannot read: name the unquantised model"
    if config.get("is_encoder_decoder"):
        return f"has an encoder and a decoder ({named}): {DECODERS}"
    return f"writes no text ({named}): {DECODERS}" if OTHER_TASK.search(named) else None


def why(model: str, revision: str | None, error: Exception) -> str:
    """Explain why a library could not load a model: the hub's refusal, a problem with its files, or its own words."""
    place = folder_here(model, revision)
    cause = _explain_refusal(resolve(model), error) or no_writer(model) or (place and broken(place))
    return cause or _explain_unknown_type(error) or one_line(error)


def _explain_unknown_type(error: Exception) -> str | None:
    """transformers' own advice is an upgrade that may leave Refinery's range."""
    if not (named := re.search(r"has model type `([^`]+)` but Transformers does not recognize", str(error))):
        return None
    upgrade = upgrade_command("transformers")
    cure = f"take the newest that Refinery allows (`{upgrade}`), a newer Refinery, or another model"
    return f'transformers {versions()["transformers"]} does not know its model type "{named[1]}"; {cure}'


def damage(file: Path) -> str | None:
    """Describe the damage to a weights file, or return None. A safetensors header gives the expected file size."""
    if file.suffix == ".bin":
        with file.open("rb") as stream:
            whole = stream.read(2) != b"PK" or zipfile.is_zipfile(file)  # torch wrote no archives before 1.6
        return None if whole else f"{file.name} is cut short"
    try:
        tensors, wanted = _header(file)
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return f"{file.name} is no readable safetensors file (its header is broken)"
    size = file.stat().st_size
    if size != wanted:
        how = "is cut short" if size < wanted else "is too long"
        return f"{file.name} {how}: {size:,} bytes, where its header asks for {wanted:,}"
    return None if tensors else f"{file.name} holds no weights"


def trained_on(place: Path) -> str:
    """The base that an adapter's folder names; "" for full weights."""
    config = settings_in(place / "adapter_config.json")
    return str(config.get("base_model_name_or_path") or config.get("model") or "")  # the latter is mlx-lm's


def other_base(place: Path, model: str, revision: str | None = None) -> str:
    """Return the base that an adapter names, or "" if it matches `model` by name, folder or content, or is named
    like a quantised release of it."""
    named = trained_on(place)
    release = QUANTISED_RELEASE.fullmatch(Path(named).name)
    if not named or named == model or (release and release[1].lower() == Path(model).name.lower()):
        return ""
    own, here = folder_here(named), folder_here(model, revision)
    if own is None or here is None:
        return named
    try:
        return "" if own.resolve() == here.resolve() or weights_digest(own) == weights_digest(here) else named
    except UserError:  # no weights in one of them
        return named


def named_base(name: str, named: str, base: str) -> str:
    """The warning for an adapter that names another base."""
    return (
        f"{name} is an adapter that was trained on {named}, as its adapter_config.json says, and is evaluated on "
        f"{base}: unless these are the same weights, its scores say nothing of it"
    )


def _adapter(place: Path, base: Path | None, called: str) -> str | None:
    """Compare an adapter's matrices with the base's weights: their sizes must fit."""
    try:
        place = adapter_folder(str(place))
    except UserError as error:
        return str(error)
    config = settings_in(place / "adapter_config.json")
    if key := next((key for key in UNMERGEABLE if config.get(key)), None):
        return f"an adapter that cannot be merged into weights ({key}); serve it, and compare the served model"
    if base is None or "quantization_config" in settings_in(base / "config.json"):
        return None
    below = shapes(base)
    for name, reads, writes in _pairs(place):
        shape = below.get(f"{name}.weight")
        if shape is not None and len(shape) == 2 and (writes, reads) not in (shape, shape[::-1]):
            named = trained_on(place) or "another base"
            wide, own = f"{writes}x{reads}", "x".join(map(str, shape))
            return f"an adapter of {named}, which does not fit {called}: {name} is {wide} there and {own} in {called}"
    return None


def _pairs(place: Path) -> Iterator[tuple[str, int, int]]:
    """Yield (layer name in the base model, input width, output width) for each pair of LoRA matrices."""
    found = shapes(place)
    for name, shape in found.items():
        before, part, after = name.rpartition(".lora_A.")
        second = found.get(f"{before}.lora_B.{after}")
        if part and second and len(shape) == len(second) == 2:
            yield before.removeprefix("base_model.model."), shape[1], second[0]


def shapes(place: Path) -> Shapes:
    """Return the tensor shapes in a folder's readable safetensors files, by name."""
    found: Shapes = {}
    for file in sorted(place.glob(SAFETENSORS)):
        with contextlib.suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
            found |= _header(file)[0]
    return found


def _header(file: Path) -> tuple[Shapes, int]:
    """(each tensor's shape, bytes that the file must have)."""
    size = file.stat().st_size
    with file.open("rb") as stream:
        length = int.from_bytes(stream.read(HEADER), "little")
        if length > size - HEADER:
            raise ValueError("the header is longer than the file")
        found: Mapping[str, Any] = json.loads(stream.read(length))
    tensors = {name: each for name, each in found.items() if name != "__metadata__"}
    ends = [each["data_offsets"][1] for each in tensors.values()]
    return {name: tuple(each["shape"]) for name, each in tensors.items()}, HEADER + length + max(ends, default=0)
