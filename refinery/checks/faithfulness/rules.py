"""What needs no model: faults that are certain, and doubts that a reader must settle."""

import re
from collections.abc import Iterator
from dataclasses import replace

from refinery.checks.faithfulness.layout import find_moved_cell, find_moved_step
from refinery.checks.faithfulness.leaks import find_leak
from refinery.checks.faithfulness.records import STRICT, Change, Doubt, Leeway, Texts
from refinery.checks.faithfulness.statements import FRAGMENT_WORDS
from refinery.checks.language import is_english
from refinery.text import names, numbers
from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.literals import read_literals, strip_literals
from refinery.text.markdown import strip_list_marks, strip_markdown
from refinery.text.negation import changes_negation, is_negated, read_yes_or_no
from refinery.text.sentences import is_finished, split_sentences
from refinery.text.stems import read_stems
from refinery.text.words import words

LOST_WORDS, LOST_SHARE = 4, 1 / 3
"""Too much is lost if the response lacks this many content words more than it brings, and this share of them all."""
_FIRST_PERSON = re.compile(r"\b(?:I(?= [a-z]|['’])|[Mm]y)\b")
_THOUSANDS = re.compile(r"(?<=\d)[.,'’\u00a0\u202f ](?=\d{3}(?!\d))")
_AMOUNT = re.compile(
    r"(?<![\w.,:/-])(?P<currency>[$€£¥])?(?P<digits>\d{1,3}(?:\.\d\d?)?)(?![.,:/]?\d| \d) ?(?P<unit>%|[^\W\d]+)?"
)
"""Without groups of thousands, which languages write differently."""


def find_fault(texts: Texts, leeway: Leeway, *, has_judge: bool) -> Doubt | None:
    """Return what rejects a text before any model reads it. An instruction may ask for another voice, or for an
    address to go; and a judge sees the order of steps, which entailment does not."""
    is_directed = has_judge and bool(leeway.instruction)
    fault = find_reply(texts) or find_changed_literal(texts, leeway, may_lose=leeway.may_drop or is_directed)
    if not is_directed:
        fault = fault or find_askers_voice(texts) or find_echo(texts)
    if not (is_directed or leeway.may_add or leeway.may_drop):
        fault = fault or find_replaced_amount(texts)
    if leeway.is_translation and not is_directed:
        fault = fault or find_untranslated(texts)
    if not has_judge:
        fault = fault or find_moved_step(texts) or find_moved_cell(texts)
    return fault


def list_doubts(texts: Texts, leeway: Leeway = STRICT) -> list[Doubt]:
    """Return what a reader should look at: "two weeks" may be 14 days, and a capital may make no name."""
    return [doubt for doubt in _suspect(texts, leeway) if doubt]


def _suspect(texts: Texts, leeway: Leeway) -> Iterator[Doubt | None]:
    if leeway.is_translation or not is_english([texts.question, texts.reference]):
        yield find_changed_digits(texts, must_stay=False)
        return
    if not leeway.may_add:
        yield find_new_number(texts)
        yield find_new_name(texts)
    if not (leeway.may_drop or leeway.instruction):
        yield find_lost_number(texts, excused=texts.question)
        yield find_lost_words(texts)


def judge_by_rules(texts: Texts, leeway: Leeway = STRICT) -> Doubt | None:
    """Where no model reads a text, every doubt counts against it."""
    if leeway.is_translation:
        return find_changed_digits(texts, must_stay=not leeway.may_drop)
    doubts = [
        None if leeway.may_add else find_new_number(texts),
        None if leeway.may_drop else find_lost_number(texts),
        None if leeway.may_add else find_new_name(texts),
        None if leeway.may_drop else find_lost_name(texts),
        None if leeway.is_excerpt else find_changed_negation(texts),
    ]
    return next(filter(None, doubts), None)


def find_changed_literal(texts: Texts, leeway: Leeway, *, may_lose: bool) -> Doubt | None:
    """Return an address or a placeholder that has not come through letter for letter. Code is part of the layout."""
    for kind in ("address", "placeholder"):
        had, has, asked = (read_literals(text, kind) for text in (texts.reference, texts.response, texts.prompt))
        new, lost = sorted(has - had - asked), sorted(had - has)
        if new and (lost or not leeway.may_add):
            change: Change = "contradicted" if lost else "added"
            return Doubt(f"changed_{kind}", change, _find_holding(texts.response, new[0]), new[0])
        if lost and not may_lose:
            return Doubt(f"changed_{kind}", "dropped", _find_holding(texts.reference, lost[0]), lost[0])
    return None


def find_replaced_amount(texts: Texts) -> Doubt | None:
    """Return digits that have taken the place of others before the same unit: 15 euros for 12 euros. With another
    unit they may be the same amount."""
    lost = _list_unmatched_amounts(texts.reference, texts.response)
    for unit, amount in _list_unmatched_amounts(texts.response, f"{texts.prompt}\n{texts.reference}").items():
        if unit in lost:
            return Doubt("new_number", "contradicted", _find_holding(texts.response, amount), amount)
    return None


def _list_unmatched_amounts(text: str, other: str) -> dict[str, str]:
    """Return, by their unit, the amounts whose value the other text has in no form."""
    amounts, known = {}, numbers.read_implied(other)
    for amount in _AMOUNT.finditer(strip_list_marks(text)):
        unit = amount["currency"] or amount["unit"]
        if unit and unit.lower() not in FUNCTION_WORDS and known.isdisjoint(numbers.read_stated(amount[0])):
            amounts[unit] = amount["digits"]
    return amounts


def find_untranslated(texts: Texts) -> Doubt | None:
    """Return a sentence that stands as it stood, which entailment would find true. A title or a name may stay."""
    given = set(split_sentences(texts.reference))
    for sentence in split_sentences(texts.response):
        lower_case = [word for word in strip_literals(sentence).split() if word.isalpha() and word.islower()]
        is_prose = len(lower_case) > FRAGMENT_WORDS or (is_finished(sentence) and len(lower_case) > 1)
        if sentence in given and is_prose:
            return Doubt("untranslated", "changed", sentence)
    return None


def _find_holding(text: str, phrase: str) -> str:
    return next((each for each in split_sentences(text) if phrase in each), "")


def find_reply(texts: Texts) -> Doubt | None:
    """Return the sentence that speaks to the reference."""
    if not (phrase := find_leak(texts.response, texts.reference, texts.prompt)):
        return None
    return Doubt("speaks_to_reference", "added", _find_holding(texts.response, phrase), phrase)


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
    lost = _find_name(texts.reference, f"{texts.question}\n{texts.response}") or _find_lost_answer(texts)
    return Doubt("lost_name", "dropped", *lost) if lost else None


def _find_lost_answer(texts: Texts) -> tuple[str, str] | None:
    """A reference of one word, such as "Paris", opens its sentence, so no capital shows that it is a name. Numbers, yes
    and no have rules of their own."""
    said = words(texts.reference)
    if len(said) != 1 or read_yes_or_no(texts.reference) is not None or numbers.read_stated(texts.reference):
        return None
    is_lost = not read_stems(texts.reference) <= read_stems(texts.response)
    return (texts.reference, said[0]) if is_lost else None


def find_changed_negation(texts: Texts) -> Doubt | None:
    if not changes_negation(texts.response, texts.reference, texts.question):
        return None
    denied, new = next(filter(is_negated, split_sentences(texts.reference)), ""), split_sentences(texts.response)
    nearest = max(new, key=lambda each: len(read_stems(each) & read_stems(denied)), default="")
    return Doubt("changed_negation", "contradicted", next(filter(is_negated, new), nearest))


def find_lost_words(texts: Texts) -> Doubt | None:
    """Return the sentence that lost most."""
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
