"""Tell what kind of answers a data set has, and so which rule can check them. All thresholds are shares of the rows."""

import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import takewhile
from math import sqrt
from typing import Literal, get_args

from refinery.checks import calls, formats, texts
from refinery.checks.words import count, words

AnswerKind = Literal["labels", "facts", "numbers", "calls", "json", "prose"]
ANSWER_KINDS: tuple[AnswerKind, ...] = get_args(AnswerKind)

MOST = 0.8
"""A file is of the kind that this share of its answers has."""
SOME = 0.2
"""A file is mixed if a kind with a rule of its own has more than this share, but not MOST."""
SHORT_WORDS = 5
"""An answer of at most this many words is a label or a short fact."""
LABEL_WORDS = 12
"""An answer that recurs may be a label up to this length."""

_NUMBER = r"[-−+]?[$€£]?\d[\d,]*(?:\.\d+)?(?:/\d+)?\s?%?"
_SUM = r"\d ?[-+*/x×÷] ?[$€£]?[\d.,]+ ?="
"""An equals sign alone also ends queries and code."""
_BARE_NUMBER = re.compile(rf"{_NUMBER}\.?")
_RESULT = re.compile(
    rf"(?:####|\b(?:answer|result|total)(?:\s+is)?:?|{_SUM}|\bso)[\s*]*{_NUMBER}(?: \w+)?[\s.*]*\Z", re.I
)
_DIGIT = re.compile(r"\d")
"""A number is a fact, such as a year, if its prompt has none to compute it from."""
_CALL = re.compile(r"""\s*(?:```\w*\s*)?(?:[\[{]|<tool_call>|[A-Za-z_][\w.]*\()|.*(?:<tool_call>|Action ?:)""", re.S)
_CLASSIFYING = re.compile(r"\b(?:classif\w+|categor\w+|label|sentiment|intent|topic)\b", re.IGNORECASE)

_NAMES = {"calls": "function calls", "json": "JSON", "numbers": "worked numbers", "short": "labels or short facts"}


@dataclass(frozen=True)
class Detected:
    kind: AnswerKind
    rule: str | None
    """The rule of refinery/checks that fits; None for prose."""
    reason: str
    """The evidence, as a clause: "200 answers take 10 different values"."""


class MixedAnswers(ValueError):
    """No one rule can check these answers. The message lists the kinds with their shares."""


def detect_kind(prompts: Sequence[str], answers: Sequence[str]) -> Detected:
    """Raises MixedAnswers."""
    answers = [answer.strip() for answer in answers]
    times, total = Counter(answers), len(answers)
    forms = Counter(_form_of(answer, times[answer]) for answer in answers)
    short = forms["short"] + forms["unique_short"] + forms["bare_number"]

    def found(kind: AnswerKind, reason: str) -> Detected:
        return Detected(kind, rule_for(kind, answers), reason)

    if forms["calls"] >= MOST * total:
        return found("calls", f"{forms['calls']:,} of {total:,} answers are function calls")
    if (structured := forms["json"] + forms["calls"]) >= MOST * total and forms["calls"] <= SOME * total:
        return found("json", f"{structured:,} of {total:,} answers are JSON")
    if short >= MOST * total and _are_labels(prompts, times):
        return found("labels", f"{total:,} answers take {len(times):,} different values")
    recalled = forms["bare_number"] > total / 2 and sum(map(bool, map(_DIGIT.search, prompts))) < total / 2
    if not recalled and (numeric := forms["numbers"] + forms["bare_number"]) >= MOST * total:
        return found("numbers", f"{numeric:,} of {total:,} answers end in a result")
    if short >= MOST * total:
        return found("facts", f"{short:,} of {total:,} answers have a few words, and {len(times):,} are different")
    if any(forms[form] > SOME * total for form in _NAMES if form != "short") or _are_partly_short(answers, times):
        shares = {name: forms[form] for form, name in _NAMES.items()} | {"other text": 0}
        shares["other text"] = total - sum(shares.values())
        raise MixedAnswers(", ".join(f"{n / total:.0%} {name}" for name, n in shares.items() if n >= total / 100))
    median = sorted(map(count, answers))[total // 2]
    return found("prose", f"they are free text with a median of {median:,} words")


def rule_for(kind: AnswerKind, answers: Sequence[str]) -> str | None:
    """Return the rule that checks these answers as this kind. A label must be exact, as "not spam" contains "spam"."""
    if kind == "labels":
        return "choice" if {answer.strip() for answer in answers} <= set(texts.LETTERS) else "exact"
    if kind == "numbers":
        return "boxed" if sum("\\boxed" in answer for answer in answers) >= MOST * len(answers) else "number"
    return {"facts": "contains", "calls": "tool_call", "json": "json"}.get(kind)


def can_hold_out_facts(prompts: Sequence[str], answers: Sequence[str]) -> bool:
    """Whether a held-out row can be answered after training on the others: its prompt holds the answer, or other rows
    ask for the same fact. Rows are taken to do so if they alone share a word, and all have one answer."""
    answers_by_word: dict[str, list[str]] = defaultdict(list)
    for prompt, answer in zip(prompts, answers, strict=True):
        for word in set(words(prompt)):
            answers_by_word[word].append(answer)
    subjects = {word for word, said in answers_by_word.items() if len(said) > 1 and len(set(said)) == 1}
    answerable = sum(
        answer.casefold() in prompt.casefold() or not subjects.isdisjoint(words(prompt))
        for prompt, answer in zip(prompts, answers, strict=True)
    )
    return answerable >= len(prompts) / 2


def shared_prefix(texts: Sequence[str]) -> str:
    letters = zip(min(texts), max(texts), strict=False)
    return "".join(first for first, _ in takewhile(lambda pair: pair[0] == pair[1], letters))


def _form_of(answer: str, times: int) -> str:
    if _BARE_NUMBER.fullmatch(answer):
        return "bare_number"
    if _CALL.match(answer) and calls.read(answer):
        return "calls"
    if answer[:1] in "[{`" and formats.json_value(answer) is not None:
        return "json"
    if count(answer) <= (LABEL_WORDS if times > 2 else SHORT_WORDS):
        return "short" if times > 1 else "unique_short"
    return "numbers" if "\\boxed" in answer or _RESULT.search(answer[-200:]) else "prose"


def _are_labels(prompts: Sequence[str], times: Counter[str]) -> bool:
    """Labels come from a closed set. So may the answers of facts (cities), but those are names or numbers, and their
    prompts share no instruction."""
    total = times.total()
    if len(times) <= sqrt(total) or sum(n for answer, n in times.items() if "_" in answer) > total / 2:
        return True
    if len(times) > total / 2:
        return False
    named = sum(n for answer, n in times.items() if not answer.split()[-1][0].islower())
    shared = max(count(shared_prefix(prompts)), count(shared_prefix([prompt[::-1] for prompt in prompts])))
    instructed = shared >= 6 or sum(_CLASSIFYING.search(prompt) is not None for prompt in prompts) >= MOST * total
    return instructed or named < total / 2


def _are_partly_short(answers: Sequence[str], times: Counter[str]) -> bool:
    """Instruction data has short answers too, but they do not recur."""
    return sum(times[answer] > 1 and count(answer) <= SHORT_WORDS for answer in answers) > SOME * len(answers)
