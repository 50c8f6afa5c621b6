"""Tell what a file is for. The split, the refinement, the anchors and the test follow from this one record.

Unless the user names it, the first line that fits holds:

    task        answers of a kind that other rows can teach; prompts with a shared instruction, or a text to work on;
                over MAX_FACTS answers without a manner
    scope       a tenth of the answers decline other topics, in English
    manner      four in five answers share a trait, and most have neither a number nor "we"
    task        a test file with answers of its own
    knowledge   any other prose, and short facts that no other row gives away
"""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import fmean
from typing import get_args

from refinery.checks.answer_kinds import FACT_PROMPT_WORDS, Answers, Detected, can_hold_out_facts
from refinery.checks.manner import Manner
from refinery.checks.refusals import declines_topic
from refinery.data.settings import AimName, SourceSpec
from refinery.models.files.asking import find_shared_system
from refinery.models.replies import read_answer
from refinery.records import Example
from refinery.spec.auto.traits import find_manner
from refinery.text.negation import read_yes_or_no
from refinery.text.words import copied, estimate_words, words

DECLINING = 0.1
"""From this share of the answers on, declining is what a file teaches."""
MAX_FACTS = 2000
"""More rows of prose are not learnt by heart unasked: each would be trained on some twenty times."""
MAX_REPLIES = 4
REPLY = "I'm sorry, but that is outside my scope."
_OWN_AFFAIRS = re.compile(r"\d|\b(?:[Ww]e|[Oo]ur)\b")
_FIRST_PERSON = re.compile(r"\b(?:[Ww]e|[Oo]ur)\b")
_OPEN_QUESTION = re.compile(r"(?:how|what|why|who|where|when|tell|explain)\b[^:?\n]*\??", re.IGNORECASE)
_NAMES_SCOPE = re.compile(r"\b(?:only|scope|outside|beyond|topics?|related|speciali[sz]e|expertise)\b", re.IGNORECASE)


@dataclass(frozen=True)
class Aim:
    name: AimName
    reason: str
    """The evidence, as a clause."""
    manner: Manner = field(default_factory=Manner)
    replies: tuple[str, ...] = ()
    """With which a scope declines."""
    system: str = ""
    """The system prompt that all rows have."""

    @property
    def has_facts(self) -> bool:
        """Whether each answer is to be known."""
        return self.name in ("knowledge", "scope")

    @property
    def has_traits(self) -> bool:
        return self.manner != Manner()

    @property
    def learns_all(self) -> bool:
        """A manner that no rule can see is tested on held-out rows, like a task."""
        return self.has_facts or self.has_traits


def decide_aim(
    sample: Sequence[Example], detected: Detected, source: SourceSpec, *, count: int, has_other_test: bool = False
) -> Aim:
    """`count`: answers in the whole file. `has_other_test`: its author tests on rows with answers of their own."""
    exchanges = _read_exchanges(sample)
    is_prose = detected.kind == "prose" or (detected.rule == "decision" and _only_open_alike(exchanges))
    manner = find_manner(exchanges, is_given=source.aim == "manner") if is_prose or source.aim == "manner" else Manner()
    declining = [text for text in exchanges.texts if declines_topic(text)]
    out_of_scope = sum(_NAMES_SCOPE.search(text) is not None for text in declining) / exchanges.total
    are_facts = detected.kind == "facts" and not (detected.rule and can_hold_out_facts(exchanges))
    has_material = exchanges.share_of(map(_holds_material, exchanges.prompts, exchanges.texts, strict=True)) > 0.5
    states_task = bool(source.instruction) or exchanges.state_the_task
    tells_own_facts = exchanges.share_of(map(_OWN_AFFAIRS.search, exchanges.texts)) >= 0.5
    are_questions = exchanges.share_of("?" in prompt or "？" in prompt for prompt in exchanges.prompts) >= 0.5
    is_kind_given = source.answers != "auto"
    signs: list[tuple[AimName, bool, str]] = [
        *((name, source.aim == name, "you say so") for name in get_args(AimName)),
        ("knowledge", are_facts and source.answers == "facts" and not detected.rule, "you say that they are facts"),
        ("task", are_facts and has_other_test, "the test rows have answers of their own"),
        ("knowledge", are_facts and (is_kind_given or exchanges.ask_for_facts), "each row has a fact of its own"),
        ("task", is_kind_given, "you name the kind of answer"),
        ("task", are_facts, "the prompts ask for no facts"),
        ("task", detected.kind not in ("prose", "mixed", "decisions"), "other rows show how an answer is made"),
        ("task", states_task, "the prompts share an instruction"),
        ("task", has_material, "the prompts hold what the answers are made from"),
        ("task", detected.rule == "call_or_words", "some answers are calls"),
        ("task", count > MAX_FACTS and manner == Manner(), f"over {MAX_FACTS:,} answers are not learnt by heart"),
        ("scope", DECLINING <= out_of_scope < 1, f"{out_of_scope:.0%} of the answers decline other topics"),
        ("task", not is_prose, "a rule can mark new answers"),
        ("manner", manner != Manner() and (count > MAX_FACTS or not tells_own_facts), f"most answers have {manner}"),
        ("task", has_other_test, "the test rows have answers of their own"),
        ("knowledge", are_questions, "short questions are answered in prose"),
        ("knowledge", True, "nothing tells otherwise"),
    ]
    name, reason = next((name, reason) for name, holds, reason in signs if holds)
    replies = _pick_replies(declining, exchanges) if name == "scope" else ()
    return Aim(name, reason, manner if name == "manner" else Manner(), replies, find_shared_system(sample))


def have_known_answers(tested: Sequence[Example], trained: Sequence[Example]) -> bool:
    """Whether test rows ask for the training rows' facts."""
    answers = {row.answer for row in trained}
    return bool(tested) and fmean(row.answer in answers for row in tested) >= 0.5


def _read_exchanges(sample: Sequence[Example]) -> Answers:
    """A system prompt that differs from row to row holds a passage, and so belongs to the question."""
    systems = [find_shared_system([row]) for row in sample]
    passages = systems if len(set(systems)) > len(sample) / 2 else [""] * len(sample)
    prompts = [f"{passage}\n{row.question}".strip() for passage, row in zip(passages, sample, strict=True)]
    return Answers(prompts, [read_answer(row.answer) or row.answer for row in sample])


def _holds_material(prompt: str, answer: str) -> bool:
    is_edited = "?" not in prompt and copied(words(prompt[:2000]), words(answer[:2000]), 1) >= 0.7
    return estimate_words(prompt) > FACT_PROMPT_WORDS or "\n" in prompt.strip() or is_edited


def _only_open_alike(exchanges: Answers) -> bool:
    """A persona's "Aye," decides no open question, and a FAQ's "Yes," cannot be worked out."""
    are_open = exchanges.share_of(map(_OPEN_QUESTION.fullmatch, exchanges.prompts)) >= 0.5
    say_yes_or_no = exchanges.share_of(read_yes_or_no(text) is not None for text in exchanges.texts) >= 0.5
    return (are_open and not say_yes_or_no) or exchanges.share_of(map(_FIRST_PERSON.search, exchanges.texts)) >= 0.5


def _pick_replies(declining: Sequence[str], exchanges: Answers) -> tuple[str, ...]:
    """A reply that is given once may name its own question. In another language, only its recurring tells a reply."""
    times = Counter(declining) or Counter(exchanges.texts)
    least = 2 if declining else max(3, DECLINING * exchanges.total)
    recurring = tuple(text for text, count in times.most_common(MAX_REPLIES) if count >= least)
    return recurring or (min(declining, key=len, default=REPLY),)
