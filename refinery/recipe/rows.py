"""Read a file of rows and say what it holds. Needs no model, so a bad file is refused before any download.

Where every row is learnt, nothing is chosen by validation. A validation file beside the rows then becomes the test, if
there is no other and it suits the aim.
"""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from refinery.data import columns, files
from refinery.data.settings import SourceSpec, SplitSpec
from refinery.data.sources import BadRows, Reading
from refinery.data.splits import NAMES, normalise_prompt
from refinery.errors import UserError
from refinery.recipe.columns import ColumnChoice, choose_columns
from refinery.recipe.faults import Fault, find_faults
from refinery.recipe.options import RowOptions
from refinery.records import Example
from refinery.spec.auto.aim import have_known_answers
from refinery.spec.auto.split import choose_split
from refinery.spec.auto.survey import UNWANTED, Scan, Survey

MIN_ROWS = 10
MAX_BAD = 0.05
"""Share of unreadable rows up to which they are left out, each with its reason, and the file is not refused."""


@dataclass(frozen=True, kw_only=True)
class Rows(Survey):
    """The survey of a file, with what only a command knows: its options, the columns, and the files beside it."""

    path: str
    options: RowOptions
    columns: ColumnChoice
    notes: list[str]
    test: str | None = None
    """A file of test rows."""
    test_in_train: int = 0
    """How many of its prompts the training file has too."""
    counts: Counter[str] = field(default_factory=Counter)
    """Rows in each split."""
    faults: list[Fault] = field(default_factory=list)
    validation: str | None = None
    """A file of validation rows."""
    beside: str | None = None
    """Such a file that suits neither validation nor the test, and whose loss is shown."""

    @cached_property
    def source_keys(self) -> dict[str, str]:
        keys = self.columns.keys | self._state_findings()
        return keys | ({"validation_path": self.validation} if self.validation else {})

    def _state_findings(self) -> dict[str, str]:
        """Return `answers` and `aim` where the rows alone would not give them: an option, the columns' names or a test
        file has a say."""
        stated: dict[str, str] = {}
        source = self.source.model_copy(update={"answers": "auto", "aim": "auto"})
        alone = Survey(source)
        if self.source.answers != "auto":
            stated["answers"] = self.source.answers
        elif (alone.purpose, alone.detected.kind) != (self.purpose, self.detected.kind):
            stated["answers"] = self.detected.kind
        alone = Survey(source.model_copy(update=stated)) if stated else alone
        if self.options.aim or alone.aim.name != self.aim.name:
            stated["aim"] = self.aim.name
        return stated

    def count_in(self, split: str) -> int:
        return self.counts[split]

    def without_training_rows(self, dropped: int) -> Rows:
        return replace(self, counts=self.counts - Counter(train=dropped))


def survey_rows(
    path: str,
    options: RowOptions,
    *,
    is_trained_on: bool = False,
    min_rows: int = MIN_ROWS,
    choice: ColumnChoice | None = None,
) -> Rows:
    """`is_trained_on`: a model has seen all the rows already. Raises UserError, in one line, for a file that is
    missing, empty, tiny or unlabelled."""
    choice = choice or choose_columns(path, options)
    rows = _open_rows(path, options, choice, is_trained_on)
    if not rows.source.keeps_thinking and _has_reasoning_apart(choice, rows.scan, options):
        rows = _open_rows(path, options, replace(choice, keys=choice.keys | {"thinking": "keep"}), is_trained_on)
    _check_usable(path, rows.scan, min_rows)
    if len(set(rows.evidence.texts)) == 1 < len(rows.sample):
        same = rows.evidence.texts[0][:40]
        raise UserError(f"{path}: every row has the answer {same!r}; name their column with --answer-column")
    if options.aim not in (None, "task") and rows.purpose != "answers":
        problem = f"--aim goes with prompts and their answers, and these are {rows.purpose}"
        raise UserError(f"{path}: {problem}; leave it out")

    keys = rows.columns.keys
    test = options.test or _find_beside(path, "test", keys, rows.notes)
    validation = _find_beside(path, "validation", keys, rows.notes)
    tested = _read_test_rows(test, keys) if test else []
    rows = replace(rows, has_other_test=bool(test) and not have_known_answers(tested, rows.sample))
    is_free = rows.purpose == "answers" and not is_trained_on and set(rows.scan.splits) == {"train"}
    learns_all = rows.aim.learns_all or (is_free and not test and rows.are_few)
    beside = None
    if learns_all and validation and validation != test:  # nothing is chosen by it, so it can be a test
        others = _read_test_rows(validation, keys)
        is_test = not test and (rows.aim.name == "task" or have_known_answers(others, rows.sample))
        test, tested, beside = (validation, others, None) if is_test else (test, tested, validation)
    validation = None if learns_all or validation == test else validation
    in_train = sum(hash(normalise_prompt(row.prompt)) in rows.scan.prompts for row in tested)
    rows = replace(rows, test=test, test_in_train=in_train, validation=validation, beside=beside)
    rows = _split_rows(rows, learns_all=learns_all)
    return replace(rows, faults=_find_faults(rows, tested)) if rows.purpose == "answers" and not is_trained_on else rows


def _open_rows(path: str, options: RowOptions, choice: ColumnChoice, is_trained_on: bool) -> Rows:
    stated = {"answers": "documents" if choice.document else options.answers or "auto", "aim": options.aim or "auto"}
    stated |= {"aim": "task"} if is_trained_on else {}
    source = SourceSpec.model_validate({"path": path, "on_bad_row": "drop", **choice.keys, **stated})
    may_be_pairs = not (is_trained_on or options.answer or options.answer_column)
    about = {"path": path, "options": options, "columns": choice, "notes": list(choice.notes)}
    return Rows(source, hint=choice.hint, may_be_pairs=may_be_pairs, **about)  # type: ignore[arg-type]


def _split_rows(rows: Rows, *, learns_all: bool) -> Rows:
    source = rows.source.model_copy(update={"validation_path": rows.validation})
    split = {"train": 1.0} if learns_all else choose_split(replace(rows, source=source), has_test=not rows.test)
    source.split = SplitSpec.model_validate({"seed": 0, **split})
    rows = replace(rows, source=source)
    if split.get("by_prompt") is False:
        too_few = f"Only {len(rows.scan.prompts):,} prompts differ, too few to hold some out"
        rows.notes.append(f"{too_few}: the test asks trained prompts.")
    return replace(rows, counts=rows.count_splits(source.split))


def _find_faults(rows: Rows, tested: list[Example]) -> list[Fault]:
    with Reading(rows.source, rows.path) as reading:

        def number_rows() -> Iterator[tuple[int, Example]]:
            return ((number, each.example) for number, each in enumerate(reading.outcomes()) if each.example)

        tested = tested or [row for _, row in number_rows() if row.split == "test"]
        return find_faults(number_rows(), tested, rows.answers)


def _check_usable(path: str, scan: Scan, min_rows: int) -> None:
    count, bad = scan.splits.total(), scan.bad.total() - scan.bad[UNWANTED] - len(scan.unread)
    if bad > MAX_BAD * (count + bad):
        share = f"{bad:,} of {count + bad:,} rows cannot be trained on (the first: {scan.first_bad})"
        raise UserError(f"{path}: {share}; give each a prompt and an answer, or remove it")
    if count < min_rows:
        raise UserError(f"{path}: {count} rows are too few to learn from; bring at least {min_rows}")


def _has_reasoning_apart(choice: ColumnChoice, scan: Scan, options: RowOptions) -> bool:
    """A template of the user's says all that the answer holds."""
    column = columns.shape(tuple(choice.names)).thought
    is_own = column is not None and column not in (options.answer_column, options.prompt_column)
    has_column = is_own and any(isinstance(row.meta.get(column or ""), str) for row in scan.sample)
    return not options.answer and (has_column or "thoughts_left_out" in scan.remarks)


def _find_beside(path: str, split: str, keys: dict[str, str], notes: list[str]) -> str | None:
    """Return test.jsonl for train.jsonl, or bank_dev.csv for bank_train.csv, if it exists and has usable rows."""
    read = files.files_of(Path(path))[0]
    if len(read) != 1:
        return None
    file = read[0] if Path(path).is_dir() else Path(path)
    words = [word for word, meant in NAMES.items() if meant == split]
    named = (file.with_name(re.sub(r"(?<![a-z])train(?:ing)?(?![a-z])", word, file.name)) for word in words)
    if (beside := next((each for each in named if each != file and each.expanduser().is_file()), None)) is None:
        return None
    try:
        _read_test_rows(str(beside), keys)
    except UserError as error:  # published test sets often have no answers
        notes.append(f"note: rows are held out, since the {split} file cannot be used: {error}")
        return None
    return str(beside)


def _read_test_rows(path: str, keys: dict[str, str]) -> list[Example]:
    try:
        with Reading(SourceSpec.model_validate({"path": path, **keys}), path) as reading:
            return [outcome.example for outcome in reading.outcomes() if outcome.example]
    except BadRows as error:  # a test leaves no row out
        raise UserError(f"{error.problem}; fix or remove them") from None
