"""`refinery diagnose BEFORE AFTER`: two files of rows, paired by question, without a spec or a store.

The result says which rows have no pair.
"""

from collections import defaultdict, deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from refinery import diagnostics
from refinery.checks.language import is_english
from refinery.data.settings import SourceSpec
from refinery.data.sources import Reading, read_raw_rows
from refinery.data.splits import normalise_prompt
from refinery.diagnostics._pairs import Pair, spooled
from refinery.diagnostics.faithfulness import open_entailment
from refinery.errors import UserError
from refinery.models.encoder import DEFAULT, MULTILINGUAL, Encoder
from refinery.pipeline.diagnose import Measured
from refinery.recipe.columns import choose_columns
from refinery.recipe.options import RowOptions
from refinery.records import Example, digest


def diagnose_files(before: Path | str, after: Path | str, *, entailment: bool = True, **options: Any) -> Measured:
    """Measure how the answers of `after` differ from those that `before` has to the same questions. Case and spacing of
    a question do not count, and the rows of a repeated one are paired in order. `entailment`: whether a cross-encoder
    reads a sample. `options`: prompt_column, answer_column, prompt and answer, as in `refinery.init`, for both files.
    Raises UserError if a file cannot be read, or no question is in both."""
    given, notes = RowOptions(**options), list[str]()
    waiting: defaultdict[str, deque[str]] = defaultdict(deque)
    for _, row in _read_rows(str(before), given, notes):
        waiting[digest(normalise_prompt(row.prompt))].append(row.answer)
    unpaired = []

    def pair_rows() -> Iterator[Pair]:
        for place, row in _read_rows(str(after), given, notes):
            if answers := waiting.get(digest(normalise_prompt(row.prompt))):
                yield Pair(place, answers[0], row.answer, answers.popleft(), False, row.question, row.conversation)
            else:
                unpaired.append(place)

    if not len(pairs := spooled(pair_rows())):
        raise UserError(f"{after}: none of its questions is in {before}; name their column with --prompt-column")
    if unpaired:
        notes.append(f"{len(unpaired):,} rows of {after} have no pair in {before} (the first: {unpaired[0]})")
    if left := sum(map(len, waiting.values())):
        notes.append(f"{left:,} rows of {before} have no pair in {after}")
    tools: dict[str, Any] = {"entailment": open_entailment(pairs, None, notes) if entailment else None}
    try:
        english = is_english([f"{pair.question} {pair.raw}" for pair in pairs.sample(500)])
        tools["encoder"] = Encoder(DEFAULT if english else MULTILINGUAL)
    except UserError as error:
        notes.append(f"without embeddings: {error}")
    rows = diagnostics.measure_pairs(pairs, **tools)
    return Measured(
        str(before), str(after), len(pairs), 0, len(unpaired), 0, rows, notes + diagnostics.missing_libraries()
    )


def _read_rows(path: str, options: RowOptions, notes: list[str]) -> Iterator[tuple[str, Example]]:
    """Yield (file and line, row). Adds to `notes` how many rows cannot be read."""
    keys = choose_columns(path, options).keys
    source = SourceSpec.model_validate({"path": path, "on_bad_row": "drop", "split": {"train": 1.0}, **keys})
    bad = []
    with Reading(source, path) as reading:
        for raw, outcome in zip(read_raw_rows(source), reading.outcomes(), strict=True):
            if outcome.example:
                yield raw.place, outcome.example
            else:
                bad.append(f"{outcome.reason} at {raw.place}")
    if bad:
        notes.append(f"{len(bad):,} rows of {path} cannot be read (the first: {bad[0]})")
