"""What a source's rows are. They are read when the first question is asked, and no model is needed."""

import heapq
import random
import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from typing import Literal

from refinery.checks import agrees
from refinery.checks.answer_kinds import MOST, SOME, Answers, Detected, choose_rule, detect_kind
from refinery.checks.language import is_english
from refinery.data import pairs
from refinery.data.formats.documents import UNREADABLE
from refinery.data.settings import AnswerKind, SourceSpec, SplitSpec
from refinery.data.sources import Reading, reading_key
from refinery.data.splits import normalise_prompt
from refinery.data.turns import every_turn
from refinery.errors import RowError, UserError
from refinery.models import encoder
from refinery.models.replies import read_answer, split_reasoning, without_thinking
from refinery.models.settings import ModelSpec
from refinery.records import SOURCE, Example
from refinery.spec.auto.aim import Aim, decide_aim
from refinery.templates import render

SAMPLE, LONGEST = 5000, 16
"""Rows kept in memory: a random sample, and the longest."""
FEW_ROWS = 30
"""Fewer would leave under 5 test rows and 3 validation rows."""
UNWANTED = "unwanted_answer"
"""The reason of a row that its file marks as a bad example. It is not unreadable, however many there are."""
ANSWER = "{{ answer }}"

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
    kinds: dict[tuple[Purpose, AnswerKind | None], Detected] = field(default_factory=dict)
    """What the sample's answers were taken for, by purpose and hint. Telling takes seconds, so it is done once."""


@dataclass(frozen=True)
class Survey:
    """The properties that read rows raise UserError if the source cannot be read."""

    source: SourceSpec
    is_lab_model: bool = False
    """The spec's model is a shipped one, which knows only its own small world."""
    models: Mapping[str, ModelSpec] = field(default_factory=dict)
    """The spec's, by name."""
    hint: AnswerKind | None = None
    """What the columns' names say about the answers."""
    has_other_test: bool = False
    """The rows' author tests on rows with answers of their own."""
    has_test_file: bool = False
    """The spec tests the task on a file, and on no wordings that a step holds out."""
    may_be_pairs: bool = True
    """False where only the chosen answers are used."""
    may_download: bool = True

    @cached_property
    def scan(self) -> Scan:
        """Only rows that a column marks are held out in it."""
        return self._scan(SplitSpec(train=1.0, as_marked=self.source.split.as_marked), validation_path=None)

    def count_splits(self, split: SplitSpec) -> Counter[str]:
        """Return how many rows each split gets. They are read again only if the shares alone do not tell."""
        are_grouped = self.repeats_prompts or self.has_turns or split.by
        if are_grouped or self.source.validation_path or set(self.scan.splits) != {"train"}:
            if (settings := split.model_dump_json()) not in self._split_counts:
                self._split_counts[settings] = self._scan(split, self.source.validation_path).splits
            return self._split_counts[settings]
        shares = {"validation": split.validation or 0, "test": split.test or 0}
        held = Counter({name: round(share * self.count) for name, share in shares.items()})
        return held + Counter(train=self.count - held.total())

    @cached_property
    def _split_counts(self) -> dict[str, Counter[str]]:
        """By the split's settings. Every method of a spec asks for them."""
        return {}

    def _scan(self, split: SplitSpec, validation_path: str | None) -> Scan:
        if self.source.hub and not self.may_download:
            raise UserError(f"{self.source.hub.id} is not downloaded yet")
        settings = {"split": split.model_copy(update={"seed": split.seed or 0}), "validation_path": validation_path}
        source = self.source.model_copy(update={"on_bad_row": "drop", "answers": "auto", "aim": "auto", **settings})
        return _scan_once(type(source), source.model_dump_json(), reading_key(source))

    @property
    def count(self) -> int:
        return self.scan.splits.total()

    @cached_property
    def purpose(self) -> Purpose:
        if self.source.answers == "documents":
            return "documents"
        may_be_pairs = self.may_be_pairs and self.source.answers == "auto"
        return "pairs" if may_be_pairs and _are_pairs(self.scan.sample) else "answers"

    @cached_property
    def sample(self) -> list[Example]:
        """One for each answer that is learnt."""
        return every_turn(self.scan.sample)[-SAMPLE:] if self.purpose == "answers" else self.scan.sample

    @cached_property
    def evidence(self) -> Answers:
        return _collect_answers(self.sample, [row.answer for row in self.sample], self.hint)

    @cached_property
    def answers(self) -> Detected:
        """Their kind, and the rule that checks them."""
        is_prose = self.detected.kind in ("facts", "prose")
        if self.aim.name != "task" and not is_prose and self.source.answers == "auto":
            return Detected("prose", None, f"the aim is {self.aim.name}")
        return self.detected

    @cached_property
    def detected(self) -> Detected:
        """The same, whatever the rows are for."""
        if self.purpose != "answers":
            return Detected("prose", None, f"they are {self.purpose}")
        if self.source.shipped:
            return Detected("prose", None, "they are prompts alone")
        given = self.source.answers
        if given == "auto" and self.source.lab and self.source.answer in (None, ANSWER):
            return Detected("prose", "last_word", "the lab's answers end in the word that is asked for")
        if given == "auto" or given == "documents":
            if (self.purpose, self.hint) not in self.scan.kinds:
                self.scan.kinds[self.purpose, self.hint] = detect_kind(self.evidence)
            detected = self.scan.kinds[self.purpose, self.hint]
        else:
            detected = Detected(given, choose_rule(given, self.evidence), "you say so")
        return replace(detected, rule="final") if self._needs_final_answer(detected) else detected

    @cached_property
    def aim(self) -> Aim:
        if self.purpose != "answers" or self.source.lab or self.source.shipped:
            return Aim("task", "")
        if self.source.aim == "auto" and set(self.scan.splits) != {"train"}:
            return Aim("task", "a column holds rows out")
        return decide_aim(
            self.sample, self.detected, self.source, count=self.scan.answers, has_other_test=self.has_other_test
        )

    @property
    def kind(self) -> AnswerKind:
        return self.answers.kind

    def find_rule(self, of: str | None = None) -> str | None:
        """Return the rule that checks an answer against the template `of`, by default the row's answer. None for
        prose. Raises RowError if the source's rows lack a column of the template."""
        if of in (None, ANSWER):
            return self.answers.rule
        references = [render(of or "", row.fields()) for row in self.scan.sample]
        rule = detect_kind(_collect_answers(self.scan.sample, references)).rule
        if rule not in ("exact", "label"):
            return rule
        are_bare = (agrees(rule, row.answer, key) for row, key in zip(self.scan.sample, references, strict=True))
        return rule if sum(are_bare) >= MOST * len(references) else "contains"

    @property
    def encoder(self) -> str:
        """The default reads English alone."""
        is_lab = self.source.lab or (self.is_lab_model and is_english(self.evidence.prompts))  # its answers are terse
        if is_lab or self.kind == "code" or is_english(self.evidence.texts):
            return encoder.DEFAULT
        return encoder.MULTILINGUAL

    @property
    def question_encoder(self) -> str:
        return encoder.DEFAULT if is_english([row.question for row in self.sample]) else encoder.MULTILINGUAL

    @property
    def is_english(self) -> bool:
        return is_english([*self.evidence.prompts[:250], *self.evidence.texts[:250]])

    @property
    def are_short(self) -> bool:
        """Most answers are a few words."""
        return self.evidence.share("short", "bare_number") > 0.5

    @cached_property
    def reasons(self) -> bool:
        """Most answers begin with reasoning."""
        return sum(bool(split_reasoning(row.answer)[0]) for row in self.sample) > len(self.sample) / 2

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
    def has_turns(self) -> bool:
        """Whether some rows have several answers to learn."""
        return self.purpose == "answers" and self.scan.answers > self.count

    @property
    def are_few(self) -> bool:
        return self.scan.answers < FEW_ROWS

    @property
    def learns_all(self) -> bool:
        """No row is held out, since the aim says so or they are few."""
        return self.source.split.train == 1 and self.purpose == "answers" and (self.aim.learns_all or self.are_few)

    @property
    def learns_by_heart(self) -> bool:
        return self.learns_all and self.aim.name != "manner"

    @property
    def has_key_facts(self) -> bool:
        """Whether the answers are prose that is to be known."""
        return not self.answers.rule and (self.kind == "facts" or (self.kind == "prose" and self.learns_by_heart))

    @property
    def is_faq(self) -> bool:
        """Not for short facts: one hangs on a name, which no near word can stand for."""
        return self.aim.name == "knowledge" and self.kind != "facts"

    @property
    def fixed_form(self) -> bool:
        """Whether the form of an answer is the task, so that one in other words would be wrong."""
        has_form = self.kind not in ("prose", "facts", "numbers", "decisions")
        return has_form or self.reasons or self.aim.name == "manner"

    @property
    def repeats_prompts(self) -> bool:
        return len(self.scan.prompts) < self.count

    def _needs_final_answer(self, detected: Detected) -> bool:
        """Whether the rule would take reasoning for a part of the answer: the rows', in marks that scoring does not
        remove, or that of a model which does as the prompts say."""
        if detected.rule is None or detected.kind == "numbers":
            return False
        scored = (without_thinking(row.answer).strip() for row in self.sample)
        both = zip(self.evidence.texts, scored, strict=True)
        misread = (said != text and not agrees(detected.rule, said, text) for said, text in both)
        if self.evidence.share_of(misread) > SOME:
            return True
        return detected.rule in ("exact", "label") and self.evidence.ask_for_reasoning


def _collect_answers(rows: list[Example], answers: list[str], hint: AnswerKind | None = None) -> Answers:
    prompts = ["\n".join(turn["content"] for turn in row.prompt) for row in rows]
    return Answers(prompts, [read_answer(answer) or answer for answer in answers], hint)


def _are_pairs(sample: list[Example]) -> bool:
    def has_rejected(row: Example) -> bool:
        try:
            return bool(pairs.rejected(row))
        except RowError:
            return False

    return sum(map(has_rejected, sample[:200])) >= MOST * len(sample[:200])


@lru_cache(maxsize=4)
def _scan_once(kind: type[SourceSpec], settings: str, content: str | None) -> Scan:
    """A command loads its spec several times. `content`, the digest of the files, ends the cache when they change."""
    source = kind.model_validate_json(settings)
    scan, draw = Scan(), random.Random(0)
    longest: list[tuple[int, int, Example]] = []
    with Reading(source, source.path or SOURCE) as reading:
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
