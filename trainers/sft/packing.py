"""Pack short rows into the lines of a batch to reduce padding.

No line is longer than the batch's longest row. Positions restart with each row, so transformers masks the rows before
it: every token gets the same states as without packing.
"""

from collections.abc import Sequence
from typing import Any

from torch import Tensor

IGNORED = -100
"""The label of a token that is not learnt."""


def lines_of(lengths: Sequence[int]) -> list[list[int]]:
    """Return the rows of each line, by first-fit decreasing."""
    found: list[list[int]] = []
    room: list[int] = []
    for row in sorted(range(len(lengths)), key=lambda row: -lengths[row]):
        line = next((line for line, left in enumerate(room) if left >= lengths[row]), len(found))
        if line == len(found):
            found.append([])
            room.append(max(lengths))
        found[line].append(row)
        room[line] -= lengths[row]
    return found


class Packing:
    """A collator that packs rows and passes them to TRL's collator."""

    def __init__(self, collate: Any):
        self.collate = collate

    def __call__(self, rows: Sequence[dict[str, list[int]]]) -> dict[str, Tensor]:
        lines = lines_of([len(row["input_ids"]) for row in rows])
        made: dict[str, Tensor] = self.collate([_line([rows[row] for row in line]) for line in lines])
        return {key: made[key] for key in ("input_ids", "labels", "position_ids")}  # what `can_pack` has checked


def _line(rows: Sequence[dict[str, list[int]]]) -> dict[str, list[int]]:
    """Concatenate rows. Each row's first label is ignored, so that the previous row does not predict it."""
    return {
        "input_ids": [token for row in rows for token in row["input_ids"]],
        "labels": [label for row in rows for label in (IGNORED, *row["labels"][1:])],
        "seq_lengths": [len(row["input_ids"]) for row in rows],
    }


def unpacked(inputs: dict[str, Tensor]) -> list[tuple[list[int], list[int]]]:
    """Tokens and labels of each row of a batch, packed or padded, without padding."""
    ids, labels = inputs["input_ids"].tolist(), inputs["labels"].tolist()
    if "attention_mask" in inputs:
        ends = inputs["attention_mask"].sum(-1).tolist()
        return [(tokens[:end], learnt[:end]) for tokens, learnt, end in zip(ids, labels, ends, strict=True)]
    found = []
    for tokens, learnt, positions in zip(ids, labels, inputs["position_ids"].tolist(), strict=True):
        starts = [place for place, position in enumerate(positions) if position == 0]
        for start, end in zip(starts, [*starts[1:], len(tokens)], strict=True):
            if any(label != IGNORED for label in learnt[start:end]):  # else it is the line's padding
                found.append((tokens[start:end], learnt[start:end]))
    return found
