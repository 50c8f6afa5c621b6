"""Embed full texts as unit vectors with a sentence encoder. Vectors are computed once and cached in the store for all
steps, diagnostics and runs.

sentence-transformers silently truncates a text at the encoder's window (256 tokens for all-MiniLM-L6-v2), so two long
answers with the same opening would count as equal. Here a longer text is encoded in window-sized chunks.
"""

import hashlib
import math
import re
import threading
from collections.abc import Iterable, Sequence
from functools import cached_property, lru_cache
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from refinery.errors import UserError
from refinery.models.loading import load_encoder
from refinery.models.local.devices import device_lock, is_out_of_memory
from refinery.models.quiet import late_bar
from refinery.models.tokens import plain_ids
from refinery.models.weights import settings_in
from refinery.models.weights import shapes as read_shapes
from refinery.records import digest, file_digest
from refinery.text.words import FOREIGN
from refinery.versions import NotInstalled, install_command

if TYPE_CHECKING:  # it loads duckdb, and a spec is checked without it
    from refinery.store.store import Store

DEFAULT = "all-MiniLM-L6-v2"
MULTILINGUAL = "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2"
"""The encoder to suggest when the English-only default cannot read a text."""

CHUNKING = 1
"""Part of the identity: increment it when the pooling of long texts changes."""

BATCH_TOKENS, BATCH_TOKENS_GPU = 2048, 32768
"""Padded tokens per forward pass, so that memory does not depend on the encoder's window. On a CPU, small passes fit in
its cache (8192 took a third longer)."""

BATCH_BYTES = 2**29
"""What such a pass needs beside the weights."""
USUAL_WEIGHTS = {"MiniLM": 120_000_000, "small": 145_000_000, "base": 280_000_000, "large": 560_000_000}
"""Of an encoder that is not downloaded yet, by the word for its size; those of the multilingual ones."""

_ALONE = re.compile("[\u3040-\u30ff\u3400-\u9fff]")
LOOKED_AT = 200
"""Number of leading characters of a text that `unread` inspects."""

_FILES = ["*.json", "*.txt", "*.model", "*.safetensors"]


class Encoder:
    """A sentence encoder: `name` is a local folder, a hub id, or a short name such as "all-MiniLM-L6-v2".

    Search order: a folder, the hub's cache, the hub. Raises UserError if none has it or the extra `embed` is missing.
    The constructor only locates the files; the first `encode` loads the weights, always in float32.
    """

    def __init__(self, name: str = DEFAULT, *, device: str | None = None):
        if find_spec("sentence_transformers") is None:
            raise NotInstalled(f"the encoder needs sentence-transformers: {install_command('embed')}")
        self.name, self.device = name, device
        self.folder = resolve(name)
        self._lock = threading.Lock()

    @cached_property
    def identity(self) -> str:
        """Digest of the weights, the window and the chunking: equal digests give the same vector for a text."""
        config = settings_in(self.folder / "sentence_bert_config.json")
        weights = {str(f.relative_to(self.folder)): file_digest(f) for f in _weights(self.folder)}
        return digest({"weights": weights, "window": config.get("max_seq_length"), "chunking": CHUNKING})

    @cached_property
    def _model(self) -> Any:
        from sentence_transformers import SentenceTransformer

        return load_encoder(SentenceTransformer, self.folder, self.device or "auto")

    def encode(self, texts: Sequence[str]) -> np.ndarray:
        """(n, d) float32 unit vectors, in the order of `texts`, equal to 1e-5 whatever else is in the batch.

        A text over the window is split into consecutive chunks of window tokens without overlap; its vector is the mean
        of the chunks' unit vectors weighted by their tokens, normalised again. A text without tokens (empty, only
        spaces) or outside the vocabulary (`unread`) gets the zero vector: its cosine with anything is 0, and a caller
        should count it as failed. Lone surrogates are read as "?". Safe to call from several threads; one encodes at a
        time.
        """
        with self._lock:
            chunks, owner = self._chunks(_readable(self, texts))
            tokens = np.array([len(chunk) for chunk in chunks], dtype=np.float64)
            total = np.zeros((len(texts), self._size))
            np.add.at(total, owner, self._forward(chunks) * tokens[:, None])
            return _unit(total).astype(np.float32)

    def unread(self, texts: Sequence[str]) -> set[int]:
        """Return the indices of texts in a script that the vocabulary does not cover: an English encoder maps all Thai
        questions to the same unknown token. Fast for Latin script; loads no weights."""
        foreign = {i: text[:LOOKED_AT] for i, text in enumerate(texts) if not text.isascii() and FOREIGN.search(text)}
        if not foreign or self._words is None:
            return set()
        tokenizer, unknown = self._words
        clean = [text.encode("utf-8", "replace").decode("utf-8") for text in foreign.values()]
        encoded = tokenizer.encode_batch(clean, add_special_tokens=False)
        return {i for i, text, found in zip(foreign, clean, encoded, strict=True) if _is_lost(text, found, unknown)}

    @cached_property
    def _words(self) -> tuple[Any, int] | None:
        """(tokenizer, id of its unknown token); None for a vocabulary that knows every letter."""
        from tokenizers import Tokenizer

        file = next(iter(sorted(self.folder.rglob("tokenizer.json"))), None)
        if file is None:
            return None
        tokenizer = Tokenizer.from_file(str(file))
        tokenizer.no_truncation()
        tokenizer.no_padding()
        known = (tokenizer.token_to_id(name) for name in ("[UNK]", "<unk>"))
        unknown = next((id_ for id_ in known if id_ is not None), None)
        return None if unknown is None else (tokenizer, unknown)

    @property
    def _size(self) -> int:
        model = self._model
        return (getattr(model, "get_embedding_dimension", None) or model.get_sentence_embedding_dimension)()

    def _chunks(self, texts: Sequence[str]) -> tuple[list[list[int]], np.ndarray]:
        """Token ids of every chunk without special tokens, and the index of the text that each belongs to."""
        tokenizer, window = self._model.tokenizer, self._model.max_seq_length
        if window is None:
            raise UserError(f'encoder "{self.name}" has no token window; take a transformer encoder')
        room = window - sum(map(len, self._special))
        prompt = self._model.prompts.get(self._model.default_prompt_name or "", "")
        ids = plain_ids(tokenizer, [prompt + text if text.strip() else "" for text in texts])
        parts = [(i, row[at : at + room]) for i, row in enumerate(ids) for at in range(0, len(row), room)]
        return [chunk for _, chunk in parts], np.array([i for i, _ in parts], dtype=np.intp)

    @cached_property
    def _special(self) -> tuple[list[int], list[int]]:
        """The ids that the tokenizer puts before and after a text ([CLS] and [SEP] for BERT)."""
        tokenizer = self._model.tokenizer
        plain = tokenizer("a", add_special_tokens=False)["input_ids"]
        full = tokenizer("a")["input_ids"]
        at = next(i for i in range(len(full)) if full[i : i + len(plain)] == plain)
        return full[:at], full[at + len(plain) :]

    def _forward(self, chunks: list[list[int]]) -> np.ndarray:
        """(chunks, d) float64 unit vectors. Longest first, so that batches need little padding and memory peaks
        early."""
        vectors = np.zeros((len(chunks), self._size))
        order = sorted(range(len(chunks)), key=lambda i: -len(chunks[i]))
        budget = BATCH_TOKENS if self._model.device.type == "cpu" else BATCH_TOKENS_GPU
        at = 0
        while at < len(order):
            width = len(chunks[order[at]]) + sum(map(len, self._special))
            batch = order[at : at + max(1, budget // width)]
            try:
                vectors[batch] = self._forward_batch([chunks[i] for i in batch])
                at += len(batch)
            except RuntimeError as error:
                if not is_out_of_memory(error) or len(batch) == 1:
                    raise
                budget = len(batch) // 2 * width
        return _unit(vectors)

    def _forward_batch(self, chunks: list[list[int]]) -> np.ndarray:
        import torch

        model, (before, after) = self._model, self._special
        rows = [[*before, *chunk, *after] for chunk in chunks]
        width = max(map(len, rows))
        ids = torch.full((len(rows), width), model.tokenizer.pad_token_id or 0)
        mask = torch.zeros((len(rows), width), dtype=torch.long)
        left = model.tokenizer.padding_side == "left"
        for i, row in enumerate(rows):
            where = slice(width - len(row), width) if left else slice(0, len(row))
            ids[i, where] = torch.tensor(row)
            mask[i, where] = 1
        with torch.inference_mode(), device_lock(model.device):
            out = model({"input_ids": ids.to(model.device), "attention_mask": mask.to(model.device)})
            return out["sentence_embedding"].float().cpu().numpy()


def resolve(name: str) -> Path:
    """Return the local folder of encoder `name`, downloading it if needed. Raises UserError if that fails."""
    if (folder := Path(name).expanduser()).is_dir():
        if not _weights(folder):
            raise UserError(f'encoder folder "{name}" holds no weights (*.safetensors or *.bin)')
        return folder
    if name.startswith((".", "/", "~")):
        raise UserError(f'encoder folder "{name}" does not exist')
    hub_id = _name_on_hub(name)
    found = _from_hub(hub_id, local_only=True) or _from_hub(hub_id, local_only=False)
    if found is None:
        where = f'encoder "{name}" is not on this machine and the hub cannot be reached or lacks it'
        raise UserError(f"{where}: bring its folder from a machine that reaches {hub_id}, and name it")
    return found


def _name_on_hub(name: str) -> str:
    return name if "/" in name else f"sentence-transformers/{name}"


def estimate_encoder_bytes(names: Iterable[str]) -> int:
    """Return the memory of these encoders and cross-encoders, loaded side by side. Downloads nothing."""

    def count_weights(name: str) -> int:
        path = Path(name).expanduser()
        folder = path if path.is_dir() else _from_hub(_name_on_hub(name), local_only=True)
        parts = {file.parent for file in _weights(folder)} if folder else ()
        counted = sum(math.prod(shape) for part in parts for shape in read_shapes(part).values())
        return counted or next((size for word, size in USUAL_WEIGHTS.items() if word in name), USUAL_WEIGHTS["large"])

    weights = sum(map(count_weights, set(names)))
    return weights and 4 * weights + BATCH_BYTES


def _from_hub(hub_id: str, *, local_only: bool) -> Path | None:
    """The hub's snapshot of `hub_id`, or None if it is not cached (`local_only`) or cannot be fetched."""
    if find_spec("huggingface_hub") is None:
        return None
    from huggingface_hub import snapshot_download
    from huggingface_hub.errors import HfHubHTTPError

    bar = late_bar(hub_id)
    for patterns in (_FILES, [*_FILES, "*.bin"]):  # older repositories have only pickled weights
        try:
            folder = Path(
                snapshot_download(hub_id, allow_patterns=patterns, local_files_only=local_only, tqdm_class=bar)
            )
        except OSError, ValueError, HfHubHTTPError:
            return None
        if _weights(folder):
            return folder
    return None


def _weights(folder: Path) -> list[Path]:
    """The weight files in use: safetensors if there are any, as sentence-transformers prefers them."""
    nested = sorted(f for f in folder.rglob("*") if f.parent.name not in ("onnx", "openvino"))
    return [f for f in nested if f.suffix == ".safetensors"] or [f for f in nested if f.suffix == ".bin"]


def _unit(vectors: np.ndarray) -> np.ndarray:
    """Normalise rows to length 1; a zero row stays zero."""
    norm = np.linalg.norm(vectors, axis=1, keepdims=True)
    return vectors / np.where(norm > 0, norm, 1)


def _is_lost(text: str, encoded: Any, unknown: int) -> bool:
    """Whether the encoder cannot read this text: it is mostly in a foreign script, and the vocabulary lacks its letters
    or has only single-letter tokens for it. Single Chinese characters and kana are fine."""
    letters = len(FOREIGN.findall(text))
    if 2 * letters < sum(char.isalpha() for char in text):
        return False
    lacking = spelled = 0
    for token, (start, end) in zip(encoded.ids, encoded.offsets, strict=True):
        count = len(FOREIGN.findall(text, start, end))
        lacking += count if token == unknown else 0
        spelled += count if end - start == 1 and not _ALONE.match(text, start) else 0
    return lacking > 0.1 * letters or lacking + spelled > 0.6 * letters


def _readable(encoder: Encoder, texts: Sequence[str]) -> Sequence[str]:
    """The texts, with "" in place of those that the encoder cannot read."""
    lost = () if all(map(str.isascii, texts)) else encoder.unread(texts)
    return [text if i not in lost else "" for i, text in enumerate(texts)] if lost else texts


# --- cached in the store

PART = 2000
"""Texts encoded before their vectors are stored."""


def text_key(text: str) -> str:
    return hashlib.sha256(text.encode("utf-8", "replace")).hexdigest()[:32]


class StoredEncoder:
    """An Encoder that looks a text up before it encodes it."""

    def __init__(self, encoder: Encoder, store: "Store"):
        self.encoder, self.store = encoder, store

    @property
    def identity(self) -> str:
        return self.encoder.identity

    def encode(self, texts: Sequence[str]) -> np.ndarray:
        """(n, d) float32 unit vectors in the order of `texts`, as Encoder.encode."""
        texts = _readable(self.encoder, texts)  # unreadable texts may have old stored vectors
        keys = [text_key(text) for text in texts]
        distinct = dict(zip(keys, texts, strict=True))
        found = self.store.embeddings(self.identity, list(distinct))
        if taken := self.store.beside.embeddings(self.identity, [key for key in distinct if key not in found]):
            self.store.add_embeddings(self.identity, list(taken), np.array(list(taken.values())))
            found |= taken
        new = [key for key in distinct if key not in found]
        for start in range(0, len(new), PART):
            part = new[start : start + PART]
            vectors = self.encoder.encode([distinct[key] for key in part])
            found.update(zip(part, vectors, strict=True))
            self.store.add_embeddings(self.identity, part, vectors)
        return np.array([found[key] for key in keys], dtype=np.float32) if keys else self.encoder.encode([])


def stored_vectors(store: "Store", name: str, texts: Sequence[str]) -> np.ndarray | None:
    """Return the texts' stored vectors from encoder `name`, or None if any is missing."""
    try:
        encoder = _opened(name)
    except UserError:
        return None
    identity, keys = encoder.identity, [text_key(text) for text in _readable(encoder, texts)]
    found = store.embeddings(identity, list(dict.fromkeys(keys)))
    found |= store.beside.embeddings(identity, [key for key in keys if key not in found])
    return np.array([found[key] for key in keys], dtype=np.float32) if len(found) == len(set(keys)) else None


def list_vocabulary(name: str) -> list[str]:
    """Return the whole words in lower-case ASCII of a WordPiece encoder; other tokenizers do not mark them alike."""
    tokenizer, _ = _opened(name)._words or (None, 0)
    if tokenizer is None or type(tokenizer.model).__name__ != "WordPiece":
        return []
    return sorted(token for token in tokenizer.get_vocab() if re.fullmatch("[a-z]{3,}", token))


@lru_cache(maxsize=8)
def _opened(name: str) -> Encoder:
    return Encoder(name)
