"""The doubts that need no model."""

import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from refinery.checks.faithfulness.entailment import FRAGMENT_WORDS, rank_sentences
from refinery.checks.faithfulness.layout import find_moved_cell, find_moved_step
from refinery.checks.faithfulness.leaks import find_leak
from refinery.checks.faithfulness.records import STRICT, Doubt, Leeway, Method, Texts
from refinery.checks.language import is_english
from refinery.text import names, numbers
from refinery.text.markdown import strip_list_marks, strip_markdown
from refinery.text.negation import changes_negation, is_negated
from refinery.text.sentences import split_sentences
from refinery.text.stems import read_stems
from refinery.text.words import words

LOST_WORDS, LOST_SHARE = 4, 1 / 3
"""Too much is lost if the response lacks this many content words more than it brings, and this share of them all."""
_FIRST_PERSON = re.compile(r"\b(?:I(?= [a-z]|['’])|[Mm]y)\b")
_THOUSANDS = re.compile(r"(?<=\d)[.,'’\u00a0\u202f ](?=\d{3}(?!\d))")

Rule = Callable[[Texts], Doubt | None]


def apply_rules(texts: Texts, reader: Method = "rules", leeway: Leeway = STRICT) -> Doubt | None:
    """Return the first doubt. `reader`: what reads the texts afterwards. A rule that guesses is left to a reader that
    errs less: lost names and negation to either model, new names and places to a judge."""
    is_alone, is_judged = reader == "rules", reader == "judge"
    is_directed = is_judged and bool(leeway.instruction)
    reads_numbers = not leeway.is_translation and (not is_judged or is_english([texts.question, texts.reference]))
    reads_names = not (is_judged or leeway.is_translation)
    rules: list[tuple[Rule, bool]] = [
        (find_reply, True),
        (find_askers_voice, not is_directed),
        (find_echo, not is_directed),
        (find_new_number, reads_numbers and not leeway.may_add),
        (
            partial(find_lost_number, excused="" if is_alone else texts.question),
            reads_numbers and not (leeway.may_drop or is_directed),
        ),
        (partial(find_changed_digits, must_stay=is_alone and not leeway.may_drop), not reads_numbers),
        (find_new_name, reads_names and not leeway.may_add),
        (find_lost_name, reads_names and is_alone and not leeway.may_drop),
        (find_changed_negation, is_alone and not (leeway.is_translation or leeway.is_excerpt)),
        (find_moved_step, not is_judged),
        (find_moved_cell, not is_judged),
    ]
    return next(filter(None, (rule(texts) for rule, applies in rules if applies)), None)


def find_reply(texts: Texts) -> Doubt | None:
    """Return the sentence that speaks to the reference."""
    if not (phrase := find_leak(texts.response, texts.reference, texts.prompt)):
        return None
    sentence = next((each for each in split_sentences(texts.response) if phrase in each), "")
    return Doubt("speaks_to_reference", "added", sentence, phrase)


def find_askers_voice(texts: Texts) -> Doubt | None:
    """Return the first sentence that takes over the question's "I" or "my"."""
    if not _FIRST_PERSON.search(texts.question) or _FIRST_PERSON.search(texts.reference):
        return None
    sentence = next(filter(_FIRST_PERSON.search, split_sentences(texts.response)), None)
    return Doubt("speaks_as_asker", "added", sentence) if sentence else None


def find_echo(texts: Texts) -> Doubt | None:
    """Return the first sentence that the request has too, or that asks again in mostly its words."""
    asked, old = ({tuple(words(each)) for each in split_sentences(text)} for text in (texts.request, texts.reference))
    echoes = {each for each in asked - old if len(each) > FRAGMENT_WORDS}
    for sentence in split_sentences(texts.response):
        stems, is_asking = read_stems(sentence), sentence.endswith("?") and "?" not in texts.reference
        if tuple(words(sentence)) in echoes or (is_asking and len(stems & read_stems(texts.request)) > len(stems) / 2):
            return Doubt("repeats_question", "added", sentence)
    return None


def find_new_number(texts: Texts) -> Doubt | None:
    if not (added := _find_number(texts.response, f"{texts.prompt}\n{texts.reference}")):
        return None
    return Doubt("new_number", "contradicted" if _find_number(texts.reference, texts.response) else "added", *added)


def find_lost_number(texts: Texts, excused: str = "") -> Doubt | None:
    lost = _find_number(texts.reference, f"{texts.response}\n{excused}")
    return Doubt("lost_number", "dropped", *lost) if lost else None


def find_changed_digits(texts: Texts, *, must_stay: bool) -> Doubt | None:
    """For texts whose number words cannot be read, and which may write 1,000 as 1.000: a number in digits that has
    given way to another, or with `must_stay` to anything."""
    reference, response = (_THOUSANDS.sub("", text) for text in (texts.reference, texts.response))
    plain = replace(texts, reference=reference, response=response)
    lost = find_lost_number(replace(plain, reference=re.sub(r"[^\W\d]{3,}", "…", reference)))
    if lost is None or not ((added := find_new_number(plain)) or must_stay):
        return None
    return added or replace(lost, sentence="")


def find_new_name(texts: Texts) -> Doubt | None:
    added = _find_name(texts.response, f"{texts.prompt}\n{texts.reference}")
    return Doubt("new_name", "added", *added) if added else None


def find_lost_name(texts: Texts) -> Doubt | None:
    lost = _find_name(texts.reference, f"{texts.question}\n{texts.response}")
    return Doubt("lost_name", "dropped", *lost) if lost else None


def find_changed_negation(texts: Texts) -> Doubt | None:
    if not changes_negation(texts.response, texts.reference, texts.question):
        return None
    denied, new = next(filter(is_negated, split_sentences(texts.reference)), ""), split_sentences(texts.response)
    denying = next(filter(is_negated, new), None) or rank_sentences(denied, new)[:1]
    return Doubt("changed_negation", "contradicted", "".join(denying))


def find_lost_words(texts: Texts) -> Doubt | None:
    """Return the sentence that lost most. A cross-encoder sees no loss where the rest of a sentence follows."""
    had, has, asked = (read_stems(strip_list_marks(text)) for text in (texts.reference, texts.response, texts.question))
    lost, brought = had - has - asked, has - had - asked
    if len(lost) - len(brought) < LOST_WORDS or len(lost) < LOST_SHARE * len(had):
        return None
    sentence = max(split_sentences(texts.reference), key=lambda each: len(read_stems(each) & lost))
    return Doubt("lost_words", "dropped", sentence)


def count_changed_words(texts: Texts) -> tuple[int, int]:
    """Return how many content words the response has lost, and how many it has added apart from the question's. The
    lost ones come first, since entailment overlooks a loss more often."""
    had, has, asked = map(read_stems, (texts.reference, texts.response, texts.question))
    return len(had - has), len(has - had - asked)


def _find_number(text: str, other: str) -> tuple[str, str] | None:
    """Return the first sentence with a number that the other text lacks, and that number."""
    known = numbers.read_implied(other)
    for sentence in split_sentences(text):
        if unknown := numbers.read_stated(sentence) - known:
            return sentence, f"{float(value):.12g}" if abs(value := min(unknown)) < 10**300 else "a long one"
    return None


def _find_name(text: str, other: str) -> tuple[str, str] | None:
    """Return the first sentence with a name that the other text lacks, and that word of it."""
    unknown = names.find_missing(strip_markdown(strip_list_marks(text)), strip_markdown(other))
    return next(((each, word) for each in split_sentences(text) for word in words(each) if word in unknown), None)
