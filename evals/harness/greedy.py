"""lm-eval's greedy requests on Refinery's decoder: a finished answer frees its slot for the next request."""

import math
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from typing import Any

from refinery.models.local import decoding

SENTENCE_ENDS = (".", "!", "?", "\n", "。")
CHECK_EVERY = 32
"""Tokens after which an answer is checked although no sentence has ended."""
JOINING_SHARE = 0.25
"""Of a batch, the most that joins it at once. These rows have a cache of their own until they have joined, while the
batch's still has the slots of all that left."""


def decode_stream(
    model: Any,
    tokenizer: Any,
    rows: Sequence[decoding.Row],
    fit_batch: Callable[[int], int],
    is_decided: Sequence[Callable[[str], bool] | None],
) -> Iterator[decoding.Row]:
    """Yield each row as it ends, or as `is_decided[row.index]` holds of its text. The longest answers start first, so
    that the others fill the batch beside them, and prompts that begin alike are read together. `fit_batch` says how
    many rows of so many tokens fit, so the batch grows once the long ones have ended."""
    decoder, waiting = decoding.Decoder(model, tokenizer), deque(sorted(rows, key=lambda r: (-r.limit, r.prompt)))
    widest_of_last = [0, *accumulate((row.full_length for row in reversed(waiting)), max)]

    def ends_early(row: decoding.Row) -> bool:
        check = is_decided[row.index]
        if check is None:
            return False
        is_due = not len(row.tokens) % CHECK_EVERY or tokenizer.decode(row.tokens[-1:]).endswith(SENTENCE_ENDS)
        return is_due and check(decoding.text_of(tokenizer, row.tokens, []))

    decoder.ends_early = ends_early
    while waiting or decoder.rows:
        if waiting:
            width = max([widest_of_last[len(waiting)], *(row.full_length for row in decoder.rows)])
            size = fit_batch(width)
            room = decoder.count_room(size)
            if decoder.rows:
                room = min(room, math.ceil(JOINING_SHARE * size))
            decoder.join([waiting.popleft() for _ in range(min(room, len(waiting)))])
        yield from decoder.step()
