"""Read a file of rows and say what it holds. Needs no model, so a bad file is refused before any download.

Where every row is learnt, nothing is chosen by validation. A validation file beside the rows then becomes the test, if
there is no other and it suits the aim.
"""

import heapq
import random
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal

from refinery.checks import agrees
from refinery.checks.answer_kinds import (
    ANSWER_KINDS,
    MOST,
    SOME,
    AnswerKind,
    Answers,
    Detected,
    choose_rule,
    detect_kind,
)
from refinery.data import columns, files, pairs
from refinery.data.formats.documents import UNREADABLE
from refinery.data.settings import SourceSpec
from refinery.data.sources import BadRows, Reading
from refinery.data.splits import NAMES, normalise_prompt
from refinery.errors import RowError, UserError
from refinery.models.replies import read_answer, split_reasoning, without_thinking
from refinery.recipe.aims.aim import Aim, decide_aim, have_known_answers
from refinery.recipe.columns import ColumnChoice, choose_columns
from refinery.recipe.faults import Fault, find_faults
from refinery.recipe.options import RowOptions
from refinery.records import Example
from trainers.data import every_turn

MIN_ROWS, FEW_ROWS = 10, 30
"""Fewer than the latter would leave under 5 test rows and 3 validation rows, so none is held out."""
MAX_BAD = 0.05
"""Share of unreadable rows up to which they are left out, each with its reason, and the file is not refused."""
UNWANTED = "unwanted_answer"
"""The reason of a row that its file marks as a bad example. It is not unreadable, however many there are."""
SAMPLE, LONGEST = 5000, 16
"""Rows kept in memory: a random sample, and the longest."""

Purpose = Literal["answers", "pairs", "documents"]


@dataclass
class Scan:
    """One pass over a source."""

    splits: Counter[str] = field(default_factory=Counter)
    """Usable rows by split."""
    answers: int = 0
    """Assistant turns to learn in them."""
    bad: Counter[str] = field(default_factory=Counter)
    """Rows that are left out, by reason."""
    first_bad: str = ""
    unread: list[str] = field(default_factory=list)
    """Each document that cannot be read, with the cause. However many there are, the others go on."""
    remarks: Counter[str] = field(default_factory=Counter)
    """Usable rows by what is left out of them, or looks wrong in them."""
    sample: list[Example] = field(default_factory=list)
    longest: list[Example] = field(default_factory=list)
    prompts: set[int] = field(default_factory=set)
    """Hashes."""


@dataclass(frozen=True)
class Rows:
    path: str
    options: RowOptions
    columns: ColumnChoice
    scan: Scan
    purpose: Purpose
    sample: list[Example]
    """One for each answer that is learnt."""
    evidence: Answers
    answers: Detected
    test: str | None
    """A file of test rows."""
    test_in_train: int
    """How many of its prompts the training file has too."""
    learns_all: bool
    """No row is held out: the aim says so, or they are few."""
    reasons: bool
    """Most answers begin with reasoning."""
    notes: list[str]
    aim: Aim
    split: dict[str, float] = field(default_factory=dict)
    """The value of the source's key."""
    counts: Counter[str] = field(default_factory=Counter)
    """Rows in each split."""
    faults: list[Fault] = field(default_factory=list)
    validation: str | None = None
    """A file of validation rows."""
    beside: str | None = None
    """Such a file that suits neither validation nor the test, and whose loss is shown."""

    @property
    def learns_by_heart(self) -> bool:
        return self.learns_all and self.aim.name != "manner"

    @property
    def source_keys(self) -> dict[str, str]:
        return self.columns.keys | ({"validation_path": self.validation} if self.validation else {})

    @property
    def source(self) -> SourceSpec:
        return _make_source(self.path, self.source_keys, self.split)

    @property
    def kind(self) -> AnswerKind:
        return self.answers.kind

    @property
    def count(self) -> int:
        return self.scan.splits.total()

    @property
    def has_turns(self) -> bool:
        """Whether some rows have several answers to learn."""
        return self.purpose == "answers" and self.scan.answers > self.count

    @property
    def has_key_facts(self) -> bool:
        """Whether the answers are prose that is to be known."""
        return not self.answers.rule and (self.kind == "facts" or (self.kind == "prose" and self.learns_by_heart))

    @property
    def leaves_reasoning_out(self) -> bool:
        """Whether the prompts ask for reasoning, and the answers give the result alone."""
        are_bare = self.evidence.share("short", "bare_number") >= MOST and not self.reasons
        return self.purpose == "answers" and are_bare and self.evidence.ask_for_reasoning

    @property
    def is_worked_out(self) -> bool:
        """Whether a model would write its working, however short the answers are."""
        return self.kind == "numbers" or self.leaves_reasoning_out

    @property
    def are_few(self) -> bool:
        return self.scan.answers < FEW_ROWS

    @property
    def repeats_prompts(self) -> bool:
        return len(self.scan.prompts) < self.count

    def count_in(self, split: str) -> int:
        return self.counts[split]

    def without_training_rows(self, dropped: int) -> Rows:
        return replace(self, counts=self.counts - Counter(train=dropped))

    def count_trained_answers(self) -> int:
        return round(self.counts["train"] * (self.scan.answers / self.count if self.has_turns else 1))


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
    scan = _scan(path, choice.keys)
    if _has_reasoning_apart(choice, scan, options):
        choice = replace(choice, keys=choice.keys | {"thinking": "keep"})
        scan = _scan(path, choice.keys)
    _check_usable(path, scan, min_rows)
    purpose: Purpose = "documents" if choice.document else "answers"
    if not (is_trained_on or options.answer or options.answer_column or options.answers) and _are_pairs(scan.sample):
        purpose = "pairs"
    sample = every_turn(scan.sample)[-SAMPLE:] if purpose == "answers" else scan.sample
    said = [read_answer(row.answer) or row.answer for row in sample]
    if len(set(said)) == 1 < len(said):
        raise UserError(f"{path}: every row has the answer {said[0][:40]!r}; name their column with --answer-column")
    evidence = Answers(["\n".join(turn["content"] for turn in row.prompt) for row in sample], said, choice.hint)
    detected, notes = _detect(evidence, options.answers, purpose), list(choice.notes)
    detected = replace(detected, rule="final") if _needs_final_answer(detected, evidence, sample) else detected
    test = options.test or _find_beside(path, "test", choice.keys, notes)
    validation = _find_beside(path, "validation", choice.keys, notes)
    tested = _read_test_rows(test, choice.keys) if test else []
    is_free = purpose == "answers" and not is_trained_on and set(scan.splits) == {"train"}
    if options.aim not in (None, "task") and purpose != "answers":
        raise UserError(f"{path}: --aim goes with prompts and their answers, and these are {purpose}; leave it out")
    if is_free or (options.aim and not is_trained_on):
        has_other_test = bool(test) and not have_known_answers(tested, sample)
        aim = decide_aim(sample, detected, options, count=scan.answers, has_other_test=has_other_test)
    else:
        aim = Aim("task", "a column holds rows out" if purpose == "answers" and not is_trained_on else "")
    if aim.name != "task" and detected.kind not in ("facts", "prose") and not options.answers:
        detected = Detected("prose", None, f"the aim is {aim.name}")
    learns_all = aim.learns_all or (is_free and not test and scan.answers < FEW_ROWS)
    reasons = sum(bool(split_reasoning(row.answer)[0]) for row in sample) > len(sample) / 2
    beside = None
    if learns_all and validation and validation != test:  # nothing is chosen by it, so it can be a test
        others = _read_test_rows(validation, choice.keys)
        is_test = not test and (aim.name == "task" or have_known_answers(others, sample))
        test, tested, beside = (validation, others, None) if is_test else (test, tested, validation)
    validation = None if learns_all or validation == test else validation
    in_train = sum(hash(normalise_prompt(row.prompt)) in scan.prompts for row in tested)
    read = path, options, choice, scan, purpose, sample, evidence, detected
    rows = _split_rows(
        Rows(*read, test, in_train, learns_all, reasons, notes, aim, validation=validation, beside=beside)
    )
    return replace(rows, faults=_find_faults(rows, tested)) if purpose == "answers" and not is_trained_on else rows


def _make_source(path: str, keys: dict[str, str], split: dict[str, float] | None) -> SourceSpec:
    """Without `split`, only rows that a column marks are held out."""
    settings = {"path": path, "on_bad_row": "drop", "split": {"seed": 0, **(split or {"train": 1.0})}, **keys}
    return SourceSpec.model_validate(settings)


def _find_faults(rows: Rows, tested: list[Example]) -> list[Fault]:
    with Reading(rows.source, rows.path) as reading:

        def number_rows() -> Iterator[tuple[int, Example]]:
            return ((number, each.example) for number, each in enumerate(reading.outcomes()) if each.example)

        tested = tested or [row for _, row in number_rows() if row.split == "test"]
        return find_faults(number_rows(), tested, rows.answers)


def _scan(path: str, keys: dict[str, str], split: dict[str, float] | None = None) -> Scan:
    scan, draw = Scan(), random.Random(0)
    longest: list[tuple[int, int, Example]] = []
    with Reading(_make_source(path, keys, split), path) as reading:
        for outcome in reading.outcomes():
            if (row := outcome.example) is None:
                scan.bad[outcome.reason] += 1
                if outcome.reason == UNREADABLE:
                    scan.unread.append(outcome.detail)
                elif not scan.first_bad and outcome.reason != UNWANTED:
                    scan.first_bad = f"{outcome.reason} at {outcome.detail}"
                continue
            scan.splits[row.split] += 1
            scan.answers += len(every_turn([row])) if len(row.prompt) > 1 else 1
            scan.remarks.update(re.findall(r"\w+(?: \(.*?\))?", outcome.detail))
            scan.prompts.add(hash(normalise_prompt(row.prompt)))
            count = scan.splits.total()
            if len(scan.sample) < SAMPLE:
                scan.sample.append(row)
            elif (slot := draw.randrange(count)) < SAMPLE:
                scan.sample[slot] = row
            size = len(row.answer) + sum(len(turn["content"]) for turn in row.prompt)
            (heapq.heappush if len(longest) < LONGEST else heapq.heappushpop)(longest, (size, count, row))
    scan.longest = [row for _, _, row in longest]
    return scan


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


def _are_pairs(sample: list[Example]) -> bool:
    def has_rejected(row: Example) -> bool:
        try:
            return bool(pairs.rejected(row))
        except RowError:
            return False

    return sum(map(has_rejected, sample[:200])) >= MOST * len(sample[:200])


def _detect(evidence: Answers, given: str | None, purpose: Purpose) -> Detected:
    if purpose != "answers":
        return Detected("prose", None, f"they are {purpose}")
    for kind in ANSWER_KINDS:
        if kind == given:
            return Detected(kind, choose_rule(kind, evidence), "--answers says so")
    return detect_kind(evidence)


def _needs_final_answer(detected: Detected, evidence: Answers, sample: list[Example]) -> bool:
    """Whether the rule would take reasoning for a part of the answer: the rows', in marks that scoring does not remove,
    or that of a model which does as the prompts say."""
    if detected.rule is None or detected.kind == "numbers":
        return False
    scored = (without_thinking(row.answer).strip() for row in sample)
    pairs = zip(evidence.texts, scored, strict=True)
    is_misread = (
        evidence.share_of(said != text and not agrees(detected.rule, said, text) for said, text in pairs) > SOME
    )
    return is_misread or (detected.rule in ("exact", "label") and evidence.ask_for_reasoning)


def _split_rows(rows: Rows) -> Rows:
    """Validation and test rows stop growing where more would only cost time."""
    if rows.learns_all:
        return replace(rows, split={"train": 1.0}, counts=rows.scan.splits)
    items = rows.scan.answers if rows.has_turns else rows.count
    shares = {"validation": min(0.1, 200 / items)} | ({} if rows.test else {"test": min(0.15, 500 / items)})
    shares = {name: float(f"{share:.2g}") for name, share in shares.items()}
    split = shares | {"by_prompt": True}
    if not (rows.repeats_prompts or rows.has_turns or rows.validation) and set(rows.scan.splits) == {"train"}:
        held = Counter({name: round(share * rows.count) for name, share in shares.items()})
        return replace(rows, split=split, counts=held + Counter(train=rows.count - held.total()))
    counts = _scan(rows.path, rows.source_keys, split).splits
    if all(counts[name] for name in ("train", *shares)):
        return replace(rows, split=split, counts=counts)
    note = f"Only {len(rows.scan.prompts):,} prompts differ, too few to hold some out: the test asks trained prompts."
    counts = _scan(rows.path, rows.source_keys, shares).splits
    return replace(rows, split=shares, counts=counts, notes=[*rows.notes, note])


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
