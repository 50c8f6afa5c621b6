"""A GGUF file (llama.cpp, Ollama, LM Studio) as a model: its weights are dequantised once, into a folder of safetensors
in the user's cache that is loaded like any other checkpoint. Tokenizer and chat template come from the file.

transformers reads most of the file. What it silently ignores is fixed here (special token ids, pre-tokenization, Llama
3's RoPE scaling) or rejected: otherwise the model would run, but be a different model.
"""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from refinery.errors import UserError, one_line
from refinery.files.atomic import writing_atomically
from refinery.files.outputs import cache_folder
from refinery.models.files.digests import file_digests
from refinery.models.local.devices import LOADING_LOCK
from refinery.models.quiet import quiet
from refinery.records import digest
from refinery.versions import EXTRAS, NotInstalled, install_command

VERSION = 1
"""Part of the identity: increment it when the same file converts to different weights or a different tokenizer."""

NEEDED = ("gguf", "torch", "transformers", "accelerate")

ABOUT = "gguf.json"
"""File in the cached folder that describes the source GGUF file."""

CUT = {
    "llama-bpe": r"(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}{1,3}| ?[^\s\p{L}\p{N}]+[\r\n]*|"
    r"\s*[\r\n]+|\s+(?!\S)|\s+",
}
"""Pre-tokenizer regexes by their GGUF name, for cases in which transformers would split as GPT-2 does."""

SPECIAL = {"bos": "bos", "eos": "eos", "unk": "unknown", "pad": "padding"}
"""Maps transformers' special token names to GGUF's."""


def is_gguf(model: str | Path) -> bool:
    """Whether the name is that of a GGUF file; the file need not exist."""
    return str(model).lower().endswith(".gguf") and not Path(model).expanduser().is_dir()


def identity(place: Path) -> str:
    """Return the content digest of a GGUF file, which its converted folder shares; "" for any other path."""
    if place.parent == _shelf():
        return place.name
    return digest({"gguf": file_digests([place])[place.name], "version": VERSION}) if is_gguf(place) else ""


def stored_as(place: Path) -> str:
    """Return the quantisation of a converted folder's source file, in llama.cpp's terms: "GGUF, Q4_K_M". Return "" for
    any other folder."""
    if place.parent != _shelf():
        return ""
    return f"GGUF, {json.loads((place / ABOUT).read_text('utf-8'))['kind']}"


def found(model: str) -> Path:
    """Return the file's path. Raises UserError if it does not exist."""
    file = Path(model).expanduser()
    if not file.is_file():
        raise UserError(f"model {model}: no such file")
    return file


def unpacked(model: str, *, make: bool = True) -> Path | None:
    """Return the folder with the file's float32 weights, tokenizer and config. If it does not exist yet, convert the
    file (a minute or more), or return None without `make`. Other processes wait for the one that converts."""
    file = found(model)
    place = _shelf() / identity(file)
    if place.is_dir() or not make:
        return place if place.is_dir() else None
    if missing := next(filter(lambda name: find_spec(name) is None, NEEDED), None):
        raise NotInstalled(f"model {model}: a GGUF file needs {missing}: {install_command(EXTRAS[missing])}")
    from filelock import FileLock

    try:
        place.parent.mkdir(parents=True, exist_ok=True)
        with LOADING_LOCK, FileLock(place.with_name(f"{place.name}.lock")):  # in the order that `load` takes them
            if not place.is_dir():
                with writing_atomically(place) as partial:
                    partial.mkdir()
                    _unpack(file, partial)
    except UserError as error:
        raise UserError(f"model {model}: {error}") from error
    except OSError as error:
        raise UserError(f"model {model}: it cannot be unpacked in {place.parent}: {one_line(error)}") from error
    return place


def _shelf() -> Path:
    return cache_folder() / "gguf"


def _unpack(file: Path, to: Path) -> None:
    """Convert a GGUF file to a folder. Raises UserError (without the model's name) if it cannot be read."""
    import transformers
    from safetensors import SafetensorError

    known = _Known(file)
    known.check()
    link = to / "model.gguf"  # alone in its folder: other files beside the original are not read
    link.symlink_to(file.resolve())
    options: dict[str, Any] = {"gguf_file": link.name, "quantization_config": transformers.GgufConfig(dequantize=True)}
    try:
        with quiet(), _no_bar():
            tokenizer = transformers.AutoTokenizer.from_pretrained(to, gguf_file=link.name)
            both: Any = transformers.AutoModelForCausalLM.from_pretrained(
                to, dtype="float32", output_loading_info=True, **options
            )
    except (ValueError, RuntimeError, KeyError, NotImplementedError) as error:
        raise UserError(f"transformers cannot read it: {one_line(error)}") from error
    model, told = both
    if lacking := sorted(told["missing_keys"]):
        raise UserError(f"it lacks weights of the model, {lacking[0]} for one")
    known.mend_tokenizer(tokenizer)
    known.mend_positions(model.config)
    link.unlink()
    try:
        with quiet():
            model.save_pretrained(to)
    except SafetensorError as error:
        raise OSError(str(error)) from error
    tokenizer.save_pretrained(to)
    (to / ABOUT).write_text(json.dumps({"file": file.name, "kind": known.kind}), "utf-8")


@contextmanager
def _no_bar() -> Iterator[None]:
    """Hide the progress bar that transformers draws for GGUF files whatever its settings say."""
    from transformers import modeling_gguf_pytorch_utils as reading

    before = reading.tqdm
    reading.tqdm = partial(before, disable=True)
    try:
        yield
    finally:
        reading.tqdm = before


class _Known:
    """The metadata of a GGUF file."""

    def __init__(self, file: Path):
        from gguf import GGUFReader

        try:
            self._file = GGUFReader(file)
        except (ValueError, IndexError, KeyError, OverflowError, MemoryError) as error:
            with file.open("rb") as stream:
                begun = stream.read(4) == b"GGUF"
            why = f"it is cut short or damaged: fetch it again ({one_line(error)})" if begun else "it is no GGUF file"
            raise UserError(why) from error
        self.architecture = str(self._value("general.architecture", ""))

    def _value(self, key: str, otherwise: Any = None) -> Any:
        field = self._file.get_field(key)
        return otherwise if field is None else field.contents()

    @property
    def kind(self) -> str:
        from gguf import LlamaFileType

        try:
            return LlamaFileType(self._value("general.file_type", LlamaFileType.GUESSED)).name.partition("_")[2]
        except ValueError:
            return "of an unknown type"

    def check(self) -> None:
        """Raise UserError if transformers would silently misread the file, or fail with an unclear message."""
        parts = int(self._value("split.count", 1))
        if parts > 1:
            number = int(self._value("split.no", 0)) + 1
            cure = "make one file of them: llama-gguf-split --merge FIRST-PART.gguf WHOLE.gguf"
            raise UserError(f"it is part {number} of {parts}; {cure}")
        scaling = self._value(f"{self.architecture}.rope.scaling.type", "none")
        if scaling != "none" and self.architecture != "gpt-oss":
            raise UserError(
                f"its positions are scaled ({scaling}), which transformers does not read from GGUF: name the "
                "safetensors that it was made from"
            )

    def mend_tokenizer(self, tokenizer: Any) -> None:
        """Set the special tokens from the file's ids: for Llama models transformers uses BOS as EOS. Also add BOS to
        each text if the model expects it, and pre-tokenize as in training."""
        from tokenizers import Regex, pre_tokenizers

        for name, own in SPECIAL.items():
            number = self._value(f"tokenizer.ggml.{own}_token_id")
            token = None if number is None else tokenizer.convert_ids_to_tokens(int(number))
            setattr(tokenizer, f"{name}_token", token)
        cut = str(self._value("tokenizer.ggml.pre", ""))
        if cut in CUT:
            behind = tokenizer.backend_tokenizer
            apart = pre_tokenizers.Split(Regex(CUT[cut]), "isolated")
            spelled = pre_tokenizers.ByteLevel(add_prefix_space=False, use_regex=False)
            behind.pre_tokenizer = pre_tokenizers.Sequence([apart, spelled])
            behind.model.ignore_merges = True  # a word of the vocabulary is one token
        sentencepiece = self._value("tokenizer.ggml.model") == "llama"
        if self._value("tokenizer.ggml.add_bos_token", sentencepiece or cut in CUT) and tokenizer.bos_token:
            tokenizer.add_bos_token = True
        tokenizer.clean_up_tokenization_spaces = False  # it would take spaces out of answers
        if length := self._value(f"{self.architecture}.context_length"):
            tokenizer.model_max_length = int(length)

    def mend_positions(self, config: Any) -> None:
        """Restore the RoPE scaling of Llama 3.1 and later, which slows the low frequencies. The file stores a factor
        per frequency, while transformers needs the rule. Raises UserError if the rule does not reproduce the
        factors."""
        import torch
        from transformers.modeling_rope_utils import ROPE_INIT_FUNCTIONS

        held = [tensor for tensor in self._file.tensors if tensor.name.startswith("rope_f")]
        if not held:
            return
        slower = torch.tensor(held[0].data.copy()).float()
        theta = config.rope_parameters["rope_theta"]
        config.rope_parameters = {"rope_type": "llama3", "rope_theta": theta, "factor": float(slower.max()),
                                  "low_freq_factor": 1.0, "high_freq_factor": 4.0,
                                  "original_max_position_embeddings": 8192}  # fmt: skip
        turned, _ = ROPE_INIT_FUNCTIONS["llama3"](config, "cpu")
        plain = theta ** -(torch.arange(len(turned)) / len(turned))
        if held[1:] or slower.shape != turned.shape or not torch.allclose(plain / slower, turned, rtol=1e-3):
            raise UserError(
                f"it has its own RoPE frequencies ({held[0].name}), which transformers does not read from "
                "GGUF: name the safetensors that it was made from"
            )
