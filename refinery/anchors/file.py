"""The file of anchors: one JSON object with token ids. Light: nothing here imports torch."""

import hashlib
import json
import random
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any

from refinery.errors import UserError

FORMAT = "refinery anchors 1"
COMMAND = "refinery anchors --model BASE --to anchors.json"

FIRST_TOKEN_SHARE = 0.25
"""The further weight of the divergence at the anchors' first tokens. A model decides there whether it refuses or admits
that it does not know, and it drifts there over twenty times as far as later, which a mean over all tokens hides."""

Pair = tuple[list[int], list[int]]
"""The tokens of a prompt and of its answer. An answer that was cut off has no end token."""


@dataclass(frozen=True)
class AnchorFile:
    model: str
    tokens_digest: str
    anchors: list[Pair]
    held_out: list[Pair]
    """Never trained on: the drift is read on them."""

    def fits(self, tokenizer: Any) -> bool:
        return digest_tokens(tokenizer, [*self.anchors, *self.held_out]) == self.tokens_digest

    def draw(self, start: int, count: int, seed: int) -> list[Pair]:
        """Return a window of endless shuffled passes over the anchors. It depends on the arguments alone, so processes
        agree on it, and a resumed run keeps its order."""
        places = (divmod(index, len(self.anchors)) for index in range(start, start + count))
        return [self.anchors[_shuffle(len(self.anchors), seed, epoch)[index]] for epoch, index in places]


@lru_cache(2)
def _shuffle(count: int, seed: int, epoch: int) -> list[int]:
    indices = list(range(count))
    random.Random(f"{seed}/{epoch}").shuffle(indices)
    return indices


def digest_tokens(tokenizer: Any, pairs: Sequence[Pair]) -> str:
    """Digest what the pairs' ids stand for. The whole vocabulary would not do: trainers add a pad token to it."""
    tokens = {index: token for token, index in tokenizer.get_vocab().items()}
    used = sorted({index for prompt, answer in pairs for index in (*prompt, *answer)})
    return hashlib.sha256(json.dumps([tokens.get(index) for index in used]).encode()).hexdigest()[:32]


def save_anchors(path: Path, model: str, tokenizer: Any, anchors: Sequence[Pair], held_out: Sequence[Pair]) -> None:
    """Write the file whole or not at all."""
    content = {"format": FORMAT, "model": model, "tokens_digest": digest_tokens(tokenizer, [*anchors, *held_out])}
    from refinery.files.outputs import write_output  # it needs orjson, and a trainer that reads anchors may lack that

    try:
        write_output(path, json.dumps({**content, "anchors": anchors, "held_out": held_out}) + "\n")
    except OSError as error:
        raise UserError(f"{path}: cannot be written ({error.strerror}); name another file with --to") from None


def holds_anchors(path: Path) -> bool:
    with path.open("rb") as file:
        return FORMAT.encode() in file.read(64)


def load_anchors(path: Path) -> AnchorFile:
    """Raises UserError if the file is missing, or is not one that `save_anchors` wrote."""
    try:
        content = json.loads(path.read_bytes())
        if content["format"] != FORMAT:
            raise ValueError(content["format"])
        anchors, held_out = _read_pairs(content["anchors"]), _read_pairs(content["held_out"])
        return AnchorFile(content["model"], content["tokens_digest"], anchors, held_out)
    except OSError as error:
        raise UserError(f"{path}: cannot be read ({error.strerror}); `{COMMAND}` writes it") from None
    except ValueError, KeyError, TypeError:
        raise UserError(f"{path}: not a whole file of anchors; `{COMMAND}` writes one, without --replay") from None


def _read_pairs(rows: Any) -> list[Pair]:
    pairs = [(list(prompt), list(answer)) for prompt, answer in rows]
    if not pairs or not all(ids and all(type(index) is int for index in ids) for pair in pairs for ids in pair):
        raise ValueError("no token ids")
    return pairs
