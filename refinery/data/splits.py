"""Keep held-out rows out of training: files and rows that name their split, and rows cut from one conversation."""

import os
import re
from array import array
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any

import numpy as np

from refinery.records import Message
from refinery.templates import same

NAMES = {
    **dict.fromkeys(("train", "training"), "train"),
    **dict.fromkeys(("validation", "valid", "val", "dev", "eval", "evaluation"), "validation"),
    **dict.fromkeys(("test", "testing", "holdout", "heldout"), "test"),
}
COLUMNS = ("split", "refinerysplit", "datasplit", "datasetsplit", "splitname", "partition", "set", "subset")
"""Columns that may name a row's split, normalized by `same`."""
FILLERS = {"of", "set", "split", "data", "rows", "part", "shard", "sft", "prefs", "gen"}
"""Words of a file's name that may follow its split: test-00000-of-00002, test_set, test_sft."""
COMMON = 3
"""An exchange that goes on in more ways than this, or ends more conversations, is a formula such as a greeting."""
GREETING = 0.1
"""So is an opening that more than this share of the rows have."""


# ---- files


def _name_words(name: str) -> list[str]:
    return [word.removesuffix("set") or word for word in re.findall(r"[a-z]+", name.lower())]


def _is_held_out(name: str) -> bool:
    words = [word for word in _name_words(name) if word not in FILLERS]
    return bool(words) and NAMES.get(words[-1], "train") != "train"


def _parts(file: Path, root: str) -> list[str]:
    *folders, name = file.absolute().relative_to(root).parts
    return [*folders, re.sub(r"(\.\w+)(\.(gz|zst|bz2|xz))?$", "", name)]


def without_held_out(files: Sequence[Path], path: str) -> tuple[list[Path], list[str]]:
    """Return (the files of a folder or pattern that are not named as a test or validation split, notes on the others).
    If all are named so, all are meant."""
    if len(files) < 2:
        return list(files), []
    root = os.path.commonpath([file.absolute() for file in files])
    held = [file for file in files if any(map(_is_held_out, _parts(file, root)))]
    left_out = set(held) if len(held) < len(files) else set()
    kept = [file for file in files if file not in left_out]
    words = {file: {word for part in _parts(file, root) for word in _name_words(part)} for file in kept}
    unsure = [file for file in kept if any(NAMES.get(word, "train") != "train" for word in words[file])]

    def listed(some: Sequence[Path]) -> str:
        rest = f" and {len(some) - 8} more" if len(some) > 8 else ""
        return ", ".join(str(file.absolute().relative_to(root)) for file in some[:8]) + rest

    notes = []
    if len(kept) < len(files):
        notes.append(f"{path}: {listed(held)} is left out as held-out data; to read it, name it under `sources`")
    if unsure:
        notes.append(f"{path}: {listed(unsure)} is read too; if it is held-out data, use a pattern without it")
    return kept, notes


# ---- a column


def read_split_mark(row: Mapping[str, Any]) -> tuple[str, str] | None:
    """Return (column, "train", "validation" or "test") if a column of the row names its split."""
    for column, value in row.items():
        if type(value) is str and len(value) < 20 and same(column) in COLUMNS:
            words = [word for word in _name_words(value) if word not in FILLERS]
            if len(words) == 1 and words[0] in NAMES:
                return column, NAMES[words[0]]
    return None


# ---- conversations


def normalise_prompt(turns: Iterable[Message]) -> str:
    """Return a prompt's text without case and spacing."""
    return "\n".join(" ".join(turn["content"].casefold().split()) for turn in turns)


class Conversations:
    """Finds rows cut from one conversation: one row's question and answer are earlier turns of another.

    Keeps 16 bytes per row and 24 per earlier exchange. Python's hashes differ between processes, but only their
    equality is used.
    """

    def __init__(self, *, by_prompt: bool = False) -> None:
        """`by_prompt`: rows with the same prompt or opening form a group too, for 16 more bytes per row."""
        self._by_prompt, self._prompts, self._openings = by_prompt, array("q"), array("q")
        self._endings, self._contents = array("q"), array("q")
        self._earlier, self._next, self._holders = array("q"), array("q"), array("q")

    def add(self, prompt: Sequence[Message], answer: str) -> None:
        """Add the next row."""
        if self._by_prompt:
            opening = takewhile(lambda turn: turn["role"] != "assistant", prompt)
            self._prompts.append(hash(normalise_prompt(prompt)))
            self._openings.append(hash(normalise_prompt(opening)))
        if len(prompt) == 1:  # most rows
            exchange = hash((prompt[0]["content"].strip(), answer.strip()))
            self._endings.append(exchange)
            self._contents.append(exchange)
            return
        texts = [*(turn["content"].strip() for turn in prompt), answer.strip()]
        ends = [index for index, turn in enumerate(prompt) if turn["role"] == "assistant" and index]
        exchanges = [hash((texts[index - 1], texts[index])) for index in (*ends, len(prompt))]
        self._earlier.extend(exchanges[:-1])
        self._next.extend(exchanges[1:])
        self._holders.extend([len(self._endings)] * len(ends))
        self._endings.append(exchanges[-1])
        self._contents.append(hash(tuple(texts)))

    def skip(self) -> None:
        """Count a row that could not be read."""
        self._endings.append(0)
        self._contents.append(0)
        if self._by_prompt:
            self._prompts.append(0)
            self._openings.append(0)

    def find_inside(self, train: np.ndarray) -> np.ndarray:
        """Return (n,) whether each row's question and answer are earlier turns of a row that is `train`, (n,) bool."""
        earlier = np.array(self._earlier, dtype=np.int64)[train[np.array(self._holders, dtype=np.int64)]]
        return np.isin(np.array(self._endings, dtype=np.int64), earlier) if len(earlier) else np.zeros_like(train)

    def find_groups(self, *, identical: bool = False) -> list[list[int]]:
        """Return the numbers of the rows of each conversation that has several. `identical`: equal rows count too."""
        parents: dict[int, int] = {}

        def find_root(row: int) -> int:
            while parents.setdefault(row, row) != row:
                parents[row] = parents[parents[row]]
                row = parents[row]
            return row

        for rows in [*self._find_linked(), *(self._find_identical() if identical else ()), *self._find_asked_alike()]:
            for row in rows:
                parents[find_root(row)] = find_root(rows[0])
        groups: dict[int, list[int]] = defaultdict(list)
        for row in sorted(parents):
            groups[find_root(row)].append(row)
        return [rows for rows in groups.values() if len(rows) > 1]

    def _find_linked(self) -> list[list[int]]:
        if not self._earlier:
            return []
        endings, earlier = np.array(self._endings, dtype=np.int64), np.array(self._earlier, dtype=np.int64)
        ending: dict[int, list[int]] = defaultdict(list)
        holding: dict[int, list[int]] = defaultdict(list)
        for row in np.flatnonzero(np.isin(endings, earlier)).tolist():
            ending[self._endings[row]].append(row)
        for index in np.flatnonzero(np.isin(earlier, endings)).tolist():
            holding[self._earlier[index]].append(index)
        return [
            [*rows, *(self._holders[index] for index in holding[exchange])]
            for exchange, rows in ending.items()
            if len({self._contents[row] for row in rows}) <= COMMON
            and len({self._next[index] for index in holding[exchange]}) <= COMMON
        ]

    def _find_asked_alike(self) -> Iterator[list[int]]:
        for hashes, share in ((self._prompts, 1.0), (self._openings, GREETING)):
            values = np.array(hashes, dtype=np.int64)
            distinct, sizes = np.unique(values, return_counts=True)
            repeated = distinct[(sizes > 1) & (sizes <= share * len(values)) & (distinct != 0)]
            groups: dict[int, list[int]] = defaultdict(list)
            for row in np.flatnonzero(np.isin(values, repeated)).tolist():
                groups[hashes[row]].append(row)
            yield from groups.values()

    def _find_identical(self) -> list[list[int]]:
        first: dict[int, int] = {}
        pairs = ([first.setdefault(content, row), row] for row, content in enumerate(self._contents))
        return [pair for pair in pairs if pair[0] != pair[1]]
