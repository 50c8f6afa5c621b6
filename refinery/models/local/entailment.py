"""Whether one text follows from another, by a cross-encoder for natural language inference (NLI)."""

import threading
from collections.abc import Sequence
from functools import cached_property
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

import numpy as np

from refinery.errors import UserError
from refinery.models.encoder import resolve, text_key
from refinery.models.loading import load_encoder
from refinery.models.local.devices import device_lock, is_out_of_memory, release_memory
from refinery.models.weights import settings_in, weights_digest
from refinery.versions import NotInstalled, install_command

if TYPE_CHECKING:  # it loads duckdb, and a spec is checked without it
    from refinery.store.store import Store

DEFAULT = "MoritzLaurer/DeBERTa-v3-base-mnli-fever-anli"
LARGE = "MoritzLaurer/DeBERTa-v3-large-mnli-fever-anli-ling-wanli"
"""It takes three times as long, and errs on other texts."""
MULTILINGUAL = "MoritzLaurer/mDeBERTa-v3-base-xnli-multilingual-nli-2mil7"
ACROSS_LANGUAGES = "MoritzLaurer/mDeBERTa-v3-base-mnli-xnli"
"""It rejects far fewer right translations than MULTILINGUAL, and within one language overlooks twice as many errors."""
SMALL = "cross-encoder/nli-deberta-v3-small"
"""Enough to tell whether two short questions ask the same."""
LABELS = ("entailment", "contradiction")
"""The columns of a result."""
BATCH, BATCH_GPU = 16, 64

TextPair = tuple[str, str]
"""(premise, hypothesis)."""


class EntailmentModel:
    """`name` is a hub id or a folder. With a `store`, each pair is computed once: its probabilities are kept as a
    vector beside the embeddings. Raises UserError if the model is missing or was not trained for NLI."""

    def __init__(self, name: str = DEFAULT, store: "Store | None" = None):
        if find_spec("sentence_transformers") is None:
            raise NotInstalled(f"entailment needs sentence-transformers: {install_command('embed')}")
        self.name, self.store, self.folder = name, store, resolve(name)
        labels = settings_in(self.folder / "config.json").get("id2label", {})
        self._columns = {str(label).lower(): int(index) for index, label in labels.items()}
        if LABELS[0] not in self._columns:
            raise UserError(f'"{name}" has no label "entailment"; name a cross-encoder for NLI, such as {DEFAULT}')
        self._lock = threading.Lock()
        self._batch_limit = BATCH_GPU
        """Halved after running out of memory."""

    @cached_property
    def identity(self) -> str:
        return f"entailment:{weights_digest(self.folder)}"

    def predict(self, pairs: Sequence[TextPair]) -> np.ndarray:
        """(n, 2) float32 probabilities of LABELS. A model with two classes never finds a contradiction."""
        keys = [text_key("\x1f".join(pair)) for pair in pairs]
        distinct = dict(zip(keys, pairs, strict=True))
        known = self.store.embeddings(self.identity, list(distinct)) if self.store and pairs else {}
        if new := [key for key in distinct if key not in known]:
            probabilities = self._compute([distinct[key] for key in new])
            known |= dict(zip(new, probabilities, strict=True))
            if self.store:
                self.store.add_embeddings(self.identity, new, probabilities)
        return np.array([known[key] for key in keys], dtype=np.float32).reshape(-1, len(LABELS))

    def _compute(self, pairs: Sequence[TextPair]) -> np.ndarray:
        order = np.argsort([len(premise) + len(hypothesis) for premise, hypothesis in pairs])  # for little padding
        with self._lock:
            model = self._model
            with device_lock(model.device):
                rows = self._predict_within_memory(model, [pairs[index] for index in order.tolist()])
        result = np.zeros((len(pairs), len(LABELS)), dtype=np.float32)
        for column, label in enumerate(LABELS):
            if label in self._columns:
                result[order, column] = rows[:, self._columns[label]]
        return result

    def _predict_within_memory(self, model: Any, pairs: Sequence[TextPair]) -> Any:
        while True:
            size = min(self._batch_limit, BATCH if model.device.type == "cpu" else BATCH_GPU)
            try:
                return model.predict(pairs, batch_size=size, apply_softmax=True, show_progress_bar=False)
            except RuntimeError as error:
                if not is_out_of_memory(error) or size == 1:
                    raise
            self._batch_limit = size // 2
            release_memory()

    @cached_property
    def _model(self) -> Any:
        from sentence_transformers import CrossEncoder

        return load_encoder(CrossEncoder, self.folder)

    def predict_rows(self, rows: Sequence[Sequence[TextPair]]) -> list[np.ndarray]:
        """`predict` for the pairs of many rows in one pass."""
        ends = np.cumsum([len(row) for row in rows])
        return np.split(self.predict([pair for row in rows for pair in row]), ends[:-1])
