"""Read a file of rows once and say what it holds. Needs no model, so a bad file is refused before any download."""

import heapq
import random
import re
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from refinery.checks.answer_kinds import (
    ANSWER_KINDS,
    AnswerKind,
    Detected,
    MixedAnswers,
    can_hold_out_facts,
    detect_kind,
    rule_for,
)
from refinery.data import columns, files
from refinery.data.settings import SourceSpec
from refinery.data.sources import BadRows, Reading
from refinery.errors import UserError, check_known, did_you_mean
from refinery.models.replies import without_thinking
from refinery.records import Example, digest
from refinery.templates import same, variable

MIN_ROWS = 30
"""Fewer leave under 5 test rows and 3 validation rows."""
MAX_BAD = 0.05
"""Share of unreadable rows up to which they are left out, each with its reason, and the file is not refused."""
TEXTS, LABELS = ("text", "sentence", "message", "utterance"), ("label", "category", "intent", "class", "topic")
"""Names in a classification file of two columns."""
SAMPLE, LONGEST = 5000, 16
"""Rows kept in memory: a random sample, and the longest."""


@dataclass(frozen=True)
class RowOptions:
    """What the user said about the rows; None is for Refinery to decide."""

    test: str | None = None
    answers: str | None = None
    prompt_column: str | None = None
    answer_column: str | None = None


@dataclass(frozen=True)
class Rows:
    path: str
    templates: dict[str, str]
    """The keys `prompt` and `answer` of a source, where the columns do not have the usual names."""
    count: int
    """Usable rows."""
    marked: Counter[str]
    """Of them, those that a column assigns to validation or test."""
    bad: Counter[str]
    """Unreadable rows, by reason."""
    sample: list[Example]
    longest: list[Example]
    answers: Detected
    test: str | None
    """A file of test rows."""
    test_in_train: int
    """How many of its prompts the training file has too."""
    recall_only: bool
    """Each row states a fact that no other does, so a held-out row could not be answered."""
    reasons: bool
    """Most answers begin with reasoning."""
    notes: list[str]

    @property
    def kind(self) -> AnswerKind:
        return self.answers.kind

    @property
    def split(self) -> dict[str, float]:
        """Validation and test rows stop growing where more would only cost time."""
        if self.recall_only:
            return {"train": 1.0}
        shares = {"validation": min(0.1, 200 / self.count)} | (
            {} if self.test else {"test": min(0.15, 500 / self.count)}
        )
        return {name: float(f"{share:.2g}") for name, share in shares.items()}

    def count_in(self, split: str) -> int:
        free = self.count - self.marked.total()
        held_out = {name: round(share * free) for name, share in self.split.items() if name != "train"} | self.marked
        return self.count - sum(held_out.values()) if split == "train" else held_out.get(split, 0)


def survey_rows(path: str, options: RowOptions) -> Rows:
    """Raises UserError, in one line, for a file that is missing, empty, tiny, unlabelled or mixed."""
    if options.answers is not None:
        check_known("kind of answers", options.answers, ANSWER_KINDS)
    templates = _find_templates(path, options)
    splits, bad, sample, longest, prompts = _scan(path, templates)
    count, notes = splits.total(), list[str]()
    marked = Counter({name: rows for name, rows in splits.items() if name != "train"})
    if count < MIN_ROWS:
        raise UserError(f"{path}: {count} rows are too few to train, validate and test on; bring at least {MIN_ROWS}")
    questions = ["\n".join(turn["content"] for turn in row.prompt) for row in sample]
    answers = [without_thinking(row.answer).strip() or row.answer for row in sample]
    reasons = sum(said != row.answer.strip() for said, row in zip(answers, sample, strict=True)) > len(sample) / 2
    if len(set(answers)) == 1:
        raise UserError(f"{path}: every row has the answer {answers[0][:40]!r}; name their column with --answer-column")
    detected = _detect(path, questions, answers, options.answers)
    test = options.test or _find_test_file(path, templates, notes)
    in_train = sum(digest(row.prompt, 16) in prompts for row in _read_test_rows(test, templates)) if test else 0
    recall_only = not test and not marked and detected.kind == "facts" and not can_hold_out_facts(questions, answers)
    return Rows(
        path, templates, count, marked, bad, sample, longest, detected, test, in_train, recall_only, reasons, notes
    )


def _find_templates(path: str, options: RowOptions) -> dict[str, str]:
    if wrong := files.unreadable(Path(path)):
        raise UserError(wrong)
    present = files.columns(Path(path))
    if not present:
        raise UserError(f"{path}: there are no rows; each needs a prompt and an answer")
    named = {"prompt": options.prompt_column, "answer": options.answer_column}
    text, label = (next((each for each in present if same(each) in names), None) for names in (TEXTS, LABELS))
    if len(present) == 2 and text and label and not any(named.values()):
        named = {"prompt": text, "answer": label}
    templates: dict[str, str] = {}
    for key, column in named.items():
        if column is not None and same(column) not in map(same, present):
            there = did_you_mean(column, present) or f"; there are: {', '.join(present)}"
            raise UserError(f'{path}: --{key}-column: no column "{column}"{there}')
        templates |= {} if column is None else {key: f"{{{{ {variable(column)} }}}}"}
    shape = columns.shape(tuple(present))
    missing = [key for key in ("prompt", "answer") if not (shape.chat or getattr(shape, key) or key in templates)]
    if missing and len(present) == 1:
        raise UserError(f"{path}: the rows have no answers, only the column {present[0]}; add a column `answer`")
    if missing:
        cure = " ".join(f"--{key}-column NAME" for key in missing)
        raise UserError(f"{path}: no column is known as the {' or '.join(missing)} ({', '.join(present)}); give {cure}")
    return templates


def _scan(
    path: str, templates: dict[str, str]
) -> tuple[Counter[str], Counter[str], list[Example], list[Example], set[str]]:
    """Return (usable rows by the split that they are marked with, bad rows by reason, sample, longest rows, digests of
    the prompts)."""
    source = SourceSpec.model_validate({"path": path, "on_bad_row": "drop", "split": {"train": 1.0}, **templates})
    count, bad, first_bad, draw = 0, Counter[str](), "", random.Random(0)
    sample: list[Example] = []
    longest: list[tuple[int, int, Example]] = []
    splits, prompts = Counter[str](), set()
    with Reading(source, path) as reading:
        for outcome in reading.outcomes():
            if (row := outcome.example) is None:
                bad[outcome.reason] += 1
                first_bad = first_bad or f"{outcome.reason} at {outcome.detail}"
                continue
            count += 1
            splits[row.split] += 1
            prompts.add(digest(row.prompt, 16))
            if len(sample) < SAMPLE:
                sample.append(row)
            elif (slot := draw.randrange(count)) < SAMPLE:
                sample[slot] = row
            size = len(row.answer) + sum(len(turn["content"]) for turn in row.prompt)
            (heapq.heappush if len(longest) < LONGEST else heapq.heappushpop)(longest, (size, count, row))
    if bad.total() > MAX_BAD * (count + bad.total()):
        share = f"{bad.total():,} of {count + bad.total():,} rows cannot be trained on"
        raise UserError(f"{path}: {share} (the first: {first_bad}); give each a prompt and an answer, or remove it")
    return splits, bad, sample, [row for _, _, row in longest], prompts


def _detect(path: str, prompts: list[str], answers: list[str], given: str | None) -> Detected:
    for kind in ANSWER_KINDS:
        if kind == given:
            return Detected(kind, rule_for(kind, answers), "--answers says so")
    try:
        return detect_kind(prompts, answers)
    except MixedAnswers as error:
        cure = "give each kind its own file, or take all as prose with --answers prose"
        raise UserError(f"{path}: no one check fits these mixed answers ({error}); {cure}") from None


def _find_test_file(path: str, templates: dict[str, str], notes: list[str]) -> str | None:
    """Return test.jsonl for train.jsonl, or bank_test.csv for bank_train.csv, if it exists and has usable rows."""
    read = files.files_of(Path(path))[0]
    if len(read) != 1:
        return None
    file = read[0] if Path(path).is_dir() else Path(path)
    beside = file.with_name(re.sub(r"(?<![a-z])train(?:ing)?(?![a-z])", "test", file.name))
    if beside == file or not beside.expanduser().is_file():
        return None
    try:
        _read_test_rows(str(beside), templates)
    except UserError as error:  # published test sets often have no answers
        notes.append(f"note: rows are held out, since the test file cannot be used: {error}")
        return None
    return str(beside)


def _read_test_rows(path: str, templates: dict[str, str]) -> list[Example]:
    try:
        with Reading(SourceSpec.model_validate({"path": path, **templates}), path) as reading:
            return [outcome.example for outcome in reading.outcomes() if outcome.example]
    except BadRows as error:  # a test leaves no row out
        raise UserError(f"{error.problem}; fix or remove them") from None
