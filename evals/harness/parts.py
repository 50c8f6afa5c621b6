"""Split a general benchmark for `train.select.keep`: items used to select settings, and the rest for the final score.

An item's digest decides its part, so the split is the same for every model, seed and spec. Items that share a document
(column `cluster`) stay together.
"""

import copy
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import chain, islice, zip_longest
from typing import Any

from refinery.errors import UserError
from refinery.records import digest

SHARE, MOST = 0.25, 250
"""Size of the selection part: this share of the items, and at most MOST."""

STAGED = "staged"
"""The value of `skill_items`, and the setting of a score, under which the first items of a skill are asked."""
FIRST_ITEMS, MEAN_ITEMS = 24, 64
"""Items of a skill after the first two stages (evals/compare/next_items.py)."""

_CHOOSING = "@choosing"


def choosing(benchmark: str) -> str:
    """Return the name of the selection part, also used in the store."""
    return f"{benchmark}{_CHOOSING}"


def whole(name: str) -> str:
    """Return the benchmark's name without the part suffix."""
    return name.removesuffix(_CHOOSING)


def part(name: str, tasks: Mapping[str, Any]) -> dict[str, Any]:
    """Restrict a benchmark's lm-eval tasks to the part that `name` refers to, dropping tasks left empty. Raises
    UserError if the part is empty."""
    chooses = _chooses(tuple(tasks.values()))
    wanted = name != whole(name)
    places = {key: [at for at, own in enumerate(chooses[task]) if own == wanted] for key, task in tasks.items()}
    found = {key: _with(tasks[key], own) for key, own in places.items() if own}
    if not found:
        raise UserError(f"benchmark {whole(name)}: train.select.keep needs items of two documents at least")
    return found


def share_limit(tasks: Mapping[str, Any], limit: int) -> dict[str, Any]:
    """Restrict a benchmark's tasks to `limit` items in all: the first of each task, then the second, and so on."""
    turns = zip_longest(*([key] * len(task.eval_docs) for key, task in tasks.items()))
    counts = Counter(islice(filter(None, chain.from_iterable(turns)), limit))
    return {key: _with(tasks[key], range(count)) for key, count in counts.items()}


@lru_cache(maxsize=64)
def _chooses(tasks: tuple[Any, ...]) -> dict[Any, list[bool]]:
    """Map each task to one flag per item: whether the item is in the selection part."""
    documents = {task: [_document(task, doc) for doc in task.eval_docs] for task in tasks}
    sizes = Counter(each for found in documents.values() for each in found)
    room = min(MOST, SHARE * sizes.total())
    taken = set()
    for each in sorted(sizes):  # digest order is effectively random
        if room > 0:
            taken.add(each)
            room -= sizes[each]
    return {task: [each in taken for each in found] for task, found in documents.items()}


def _document(task: Any, doc: Any) -> str:
    cluster = doc.get("cluster") if isinstance(doc, Mapping) else None
    return digest(["choosing", dict(doc) if cluster is None else [task.config.task, cluster]])


def _with(task: Any, places: Sequence[int]) -> Any:
    """Return a copy of the task with only the items at these indices; few-shot examples are drawn as before."""
    docs = task.eval_docs
    some = docs.select(places) if hasattr(docs, "select") else [docs[place] for place in places]
    found = copy.copy(task)
    found.has_test_docs, found.test_docs = lambda: True, lambda: some
    return found
