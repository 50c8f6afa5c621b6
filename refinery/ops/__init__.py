"""Operations: what a step of a spec's `graph:` can do. Each public file here is one, and its name is the op's.

This package exports what an operation needs. docs/extending.md shows how to write one; a file with the same content
works here and as a plugin. tests/ops/conftest.py has fixtures for its test.
"""

from refinery.errors import RowError
from refinery.ops._context import Context
from refinery.ops._row import Fallback, RowParams, Threshold, candidates_of, give_up, settle, sift
from refinery.ops._table import Table, TableParams, changed, created, derived, dropped, kept
from refinery.params import EncoderName, ModelName, Template
from refinery.records import Example, Outcome
from refinery.templates import render

__all__ = [
    "Context",
    "EncoderName",
    "Example",
    "Fallback",
    "ModelName",
    "Outcome",
    "RowError",
    "RowParams",
    "Table",
    "TableParams",
    "Template",
    "Threshold",
    "candidates_of",
    "changed",
    "created",
    "derived",
    "dropped",
    "give_up",
    "kept",
    "render",
    "settle",
    "sift",
]
