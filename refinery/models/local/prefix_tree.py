"""Lay several texts into one row of a batch, in which a beginning that some of them share stands once.

The row holds the tree of the texts' prefixes, depth first. A token has its position in its texts and attends to its
ancestors, so it gets the same states as in a separate row.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import torch
from torch import Tensor

from refinery.models.local.attention import mask_in_blocks
from refinery.models.local.packing import Tokens


@dataclass(slots=True)
class PrefixTree:
    tokens: list[int] = field(default_factory=list)
    positions: list[int] = field(default_factory=list)
    ends: list[int] = field(default_factory=list)
    """For each column, the one after its last descendant."""
    columns: dict[int, list[int]] = field(default_factory=dict)
    """The columns of each text's tokens, by its index."""

    def find_shared(self, text: Tokens) -> list[int]:
        """Return the columns of the beginning that `text` shares with the text added last."""
        last = next(reversed(self.columns.values()), [])
        differing = (
            n for n, (column, token) in enumerate(zip(last, text, strict=False)) if self.tokens[column] != token
        )
        return last[: next(differing, len(text))]

    def add(self, index: int, text: Tokens) -> None:
        """Texts must be added in sorted order."""
        shared, start = self.find_shared(text), len(self.tokens)
        self.tokens += text[len(shared) :]
        self.positions += range(len(shared), len(text))
        self.ends += [0] * (len(self.tokens) - start)
        self.columns[index] = [*shared, *range(start, len(self.tokens))]
        for column in self.columns[index]:
            self.ends[column] = len(self.tokens)

    def inputs(self, device: Any) -> dict[str, Tensor]:
        ids, positions, ends = (
            torch.tensor([each], device=device) for each in (self.tokens, self.positions, self.ends)
        )
        seen = torch.arange(len(self.tokens), device=device)[:, None] < ends  # (from, to)
        return {"input_ids": ids, "attention_mask": mask_in_blocks(seen.tril()), "position_ids": positions}


def lay_trees(texts: Sequence[Tokens], width: int) -> list[PrefixTree]:
    """Return rows of at most `width` tokens; a longer text has one to itself."""
    trees = [PrefixTree()]
    for index in sorted(range(len(texts)), key=lambda index: list(texts[index])):
        tree, text = trees[-1], texts[index]
        if tree.columns and len(tree.tokens) + len(text) - len(tree.find_shared(text)) > width:
            trees.append(PrefixTree())
        trees[-1].add(index, text)
    return trees
