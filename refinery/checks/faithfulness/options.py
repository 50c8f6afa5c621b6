"""Answers to a question with lettered options: which option they choose, and what they say besides."""

import re
from dataclasses import dataclass, replace

from refinery.checks.faithfulness.records import Doubt, Texts
from refinery.checks.texts import LETTERS, choice_letter, letter_places
from refinery.text.markdown import strip_markdown
from refinery.text.sentences import split_sentences

ANNOUNCEMENT = "The correct answer is "
_OPTION = re.compile(rf"^[ \t]*\(?([{LETTERS}])[.):][ \t]+(\S.*)$", re.MULTILINE)
_MARKS = r"[\s.,:;*'\"()\-–—]{0,8}"
_ANNOUNCING = rf"(?i:(?:the\s)?(?:(?:correct|right|best)\s)?(?:answer|option|choice)\b{_MARKS}(?:is\b{_MARKS})?)"


@dataclass(frozen=True, slots=True)
class Choice:
    stem: str
    """The question without its options."""
    letter: str
    text: str
    letters: str
    """Of all options."""

    def lead(self, explanation: str) -> str:
        return f"{self.letter}. {self.text}. {explanation}"


def read_choice(texts: Texts) -> Choice | None:
    """Return the option that the reference chooses, if the question has options."""
    found = list(_OPTION.finditer(texts.question))
    options = {match[1]: match[2].strip().rstrip(".") for match in found}
    letters = "".join(options)
    letter = _read_letter(texts.reference, letters) if len(letters) > 1 and LETTERS.startswith(letters) else None
    if letter is None or letter not in options:
        return None
    return Choice(" ".join(texts.question[: found[0].start()].split()), letter, options[letter], letters)


def compare_choice(texts: Texts) -> Doubt | None:
    """The letter must stay, since it is what a test of such rows scores."""
    if (choice := read_choice(texts)) is None:
        return None
    if (letter := _read_letter(texts.response, choice.letters)) == choice.letter:
        return None
    if letter is None:
        return Doubt("lost_option", "dropped", _find_sentence(texts.reference, choice.letter), choice.letter)
    return Doubt("other_option", "contradicted", _find_sentence(texts.response, letter), letter)


def restore_choice(texts: Texts) -> str:
    """Return the response, after the reference's option if it names none."""
    if (choice := read_choice(texts)) is None or _read_letter(texts.response, choice.letters):
        return texts.response
    return choice.lead(texts.response)


def remove_choice(texts: Texts) -> Texts:
    """Return both explanations, under a question that is already answered. To a cross-encoder "The answer is B" follows
    from nothing."""
    if (choice := read_choice(texts)) is None:
        return texts
    named = rf"(?i:(?:the\s)?{re.escape(choice.text)})s?(?![\w'’]| [a-z])"  # unless it is a sentence's subject
    option = rf"{choice.letter}\b{_MARKS}(?:i\.e\.{_MARKS})?(?:{named}{_MARKS})?(?<!\()"
    choosing = re.compile(rf"(?:\b(?:{_ANNOUNCING}){{1,2}}|\A{_MARKS}(?!A [a-z])){option}")
    within = re.compile(rf"\b{choice.letter}[.,:)] (?=(?i:{re.escape(choice.text)}))")  # "the tree is B. Holly"
    reference, response = (within.sub("", choosing.sub("", text)) for text in (texts.reference, texts.response))
    return replace(texts, reference=reference, response=response, question=f"{choice.stem} {choice.text}.")


def _read_letter(text: str, letters: str) -> str | None:
    """Where an explanation names other letters too, as in hepatitis B, the opening decides."""
    text = re.sub(r"° ?[CF]\b|\bA (?=\d)", " ", text)  # a unit, an article
    opening = "".join(split_sentences(text)[:1])
    return choice_letter(strip_markdown(text), letters) or choice_letter(strip_markdown(opening), letters)


def _find_sentence(text: str, letter: str) -> str:
    return next((each for each in split_sentences(text) if letter_places(each, letter)), "")
