"""Cosine similarity of a few texts, and detection of texts that an encoder cannot read."""

from collections.abc import Sequence

import numpy as np

from refinery.errors import RowError, UserError
from refinery.models.encoder import MULTILINGUAL
from refinery.ops._context import Context

UNREAD = "unknown_to_encoder"
"""The reason of a row whose text is in a script that its encoder does not know."""


def cosine(a: np.ndarray, b: np.ndarray) -> float:
    """Return the cosine to six decimals: float32 gives 0.99999994 for a text and itself, which must pass at 1."""
    size = float(np.linalg.norm(a) * np.linalg.norm(b))
    return round(float(a @ b) / size, 6) if size > 0 else 0.0


async def embed(ctx: Context, encoder: str, texts: Sequence[str]) -> np.ndarray:
    """(n, d) float64 unit vectors. Raises RowError unknown_to_encoder if the encoder cannot read one of the texts."""
    vectors = np.asarray(await ctx.embed(encoder, list(texts)), dtype=np.float64)
    if lost := unread(texts, vectors):
        raise RowError(UNREAD, _cure(encoder, texts[lost[0]]))
    return vectors


async def cosines(ctx: Context, encoder: str, reference: str, texts: Sequence[str]) -> list[float]:
    """Return each text's cosine to the reference. Raises RowError empty_reference or unknown_to_encoder."""
    if not reference.strip():
        raise RowError("empty_reference")
    first, *rest = await embed(ctx, encoder, [reference, *texts])
    return [cosine(first, vector) for vector in rest]


def unread(texts: Sequence[str], vectors: np.ndarray) -> list[int]:
    """Return the indices of texts with letters but a zero vector: the encoder does not know their script."""
    lost = np.flatnonzero(~vectors.any(axis=1)).tolist()
    return [i for i in lost if any(char.isalpha() and not char.isascii() for char in texts[i])]


def refuse_unread(op: str, encoder: str, texts: Sequence[str], vectors: np.ndarray) -> None:
    """Raise UserError if the encoder cannot read over a tenth of the texts: they would all count as distinct."""
    lost = unread(texts, vectors)
    if 10 * len(lost) > len(texts):
        raise UserError(f"{op}: {len(lost):,} of {len(texts):,} texts: {_cure(encoder, texts[lost[0]])}")


def _cure(encoder: str, text: str) -> str:
    return f'{encoder} does not know the script of "{text.strip()[:30]}": name a multilingual encoder: {MULTILINGUAL}'


def rank_words(word_vectors: np.ndarray, vector: np.ndarray, min_cosine: float) -> np.ndarray:
    """Return the indices of the words that are this near, the nearest first."""
    cosines = word_vectors @ vector
    near = np.flatnonzero(cosines >= min_cosine)
    return near[np.argsort(-cosines[near], kind="stable")]
