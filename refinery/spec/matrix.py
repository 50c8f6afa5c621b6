"""`matrix:` in a spec: each combination of its values becomes a separate spec on the same store.

    matrix:
      model: [lab, ./other]
      source: [clinic, {lab: workshop}]      # a name under sources:, or what stands under source:
      methods.raft.temperature: [1, 1.5]     # any key of the spec by its path; methods. is train.methods.

gives 2 x 2 x 2 points. Shared work is done once, because steps and training runs are cached by fingerprint. A mistake
in a value is reported at its position in the matrix.
"""

import itertools
from collections.abc import Iterator
from typing import Any

from refinery.errors import did_you_mean
from refinery.records import digest
from refinery.spec.yaml import Document, Unreadable, path_of, put

KEY = "matrix"
ROOTS = ("model", "revision", "source", "seed", "models", "graph", "methods", "train")
"""What a matrix may vary; evaluation and report stay the same, so that points can be compared."""
MOST = 1000
"""Maximum points in one matrix; more is probably a mistake."""


def documents(document: Document) -> Iterator[tuple[dict[str, Any], Document]]:
    """Yield each point's keys and the document with those keys applied and the matrix removed. If the matrix itself is
    invalid, report that and yield nothing."""
    matrix = document.data[KEY]
    if not _sound(document, matrix):
        return
    for places in itertools.product(*(range(len(values)) for values in matrix.values())):
        keys = {key: matrix[key][place] for key, place in zip(matrix, places, strict=True)}
        root, problems = document.root, []
        for (key, value), place in zip(keys.items(), places, strict=True):
            node = document.nodes[(KEY, key, place)]
            path = path_of(f"train.{key}" if key.startswith("methods.") else key)
            if path == ("source",) and isinstance(value, str):
                node = document.nodes.get(("sources", value), node)
            try:
                root = put(root, path, node, document.place((KEY, key, place)))
            except Unreadable as error:
                problems.append(error.problem)
        one = Document(document.file, root)
        one.problems += problems
        del one.data[KEY]
        yield keys, one


def _sound(document: Document, matrix: Any) -> bool:
    before = len(document.problems)
    if not isinstance(matrix, dict) or not matrix:
        document.add((KEY,), "a matrix is a mapping of keys to lists of values")
        return False
    points = 1
    for key, values in matrix.items():
        root = str(key).split(".")[0]
        if root not in ROOTS:
            hint = did_you_mean(root, ROOTS) or f"; it varies {', '.join(ROOTS)}"
            document.add((KEY, key), f'a matrix does not vary "{root}"{hint}', key=True)
        if not isinstance(values, list) or not values:
            document.add((KEY, key), "expected a list of at least one value")
            continue
        if len({digest(value) for value in values}) < len(values):
            document.add((KEY, key), "the same value is listed twice")
        points *= len(values)
    if points > MOST:
        document.add((KEY,), f"{points:,} points; more than {MOST:,} are refused")
    return len(document.problems) == before
