"""What a constrained rewrite of an English answer may say: its content words in their order, each as it is, inflected,
respelt or as a synonym. The grammar and punctuation between them are the writer's.

The reference is always allowed, apart from how it names an option, and none of its words can be split.
"""

import re
from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import NamedTuple

from refinery.checks.faithfulness import ANNOUNCEMENT, Texts, read_choice, remove_choice
from refinery.models.local.constraint import MAX_SPACES, Constraint, Slot
from refinery.ops._constrained.lexicon import Lexicon
from refinery.ops._constrained.thesaurus import LINK, PHRASE_WORDS, load_thesaurus, read_senses
from refinery.text import names
from refinery.text.grammar import GRAMMAR, list_words
from refinery.text.literals import find_literals
from refinery.text.markdown import find_list_marks
from refinery.text.sentences import cut_sentences, is_finished, split_sentences
from refinery.text.stems import stem_word
from refinery.text.words import find_terms, find_words, words

ROOM, OPENING_ROOM = 5, 16
"""The words and marks that the writer may put between two of the reference's, and before its first."""
MARKS = (",", ":", ";", "-")
ROLES = list_words("persons", "directions")
"""They say who, and which way. So they stay, and the writer adds none but the "to" of an infinitive."""
NEEDED = ROLES | {"when", "since", "than"}
NEEDED_FIRST = list_words("prepositions") | {"while"}
"""Without its first word, an opening phrase would be taken for the subject."""
BINDING = (
    *sorted(list_words("prepositions", "interrogatives")),
    "to",
    "that",
    "having",
    "i.e.",
    "namely",
    "specifically",
)
"""Fillers that would make one item of a list a part of another."""
SPOKEN = {
    "&": ("and",),
    "and": ("as well as", "while", ".", ";"),
    "=": ("is", "are", "equals"),
    ">": ("more than", "greater than"),
    "<": ("less than",),
    ".": (";", ", and", ", while", ", whereas"),
    "\n": (".", ":", ",", ";", "and"),
}
"""What may stand for a mark, or for "and"."""
_LOOSE_MARK = re.compile(r"[-–—,;:*']")
_PASSIVE = re.compile(r"\w+ed by")
_PARTICIPLE = re.compile(r"\w+[^e\W]ed\b")
_IN_FULL = {"can't": "cannot", "won't": "will not"}
_STATEMENT = re.compile(r"\b(?:is|are|was|were|has|have|can|will|would|should|do|does)\b|n['’]t\b|\w(?::| -) \w")
"""A verb or a label. An opening from the question's words would give it a second one."""
_LITERAL = re.compile(r"[\"“][^\"“”]*[\"”]|\d [-–*] \d", re.DOTALL)
"""A quotation, or a sign between two numbers."""


class Phrase(NamedTuple):
    """A word, a mark or a set phrase of the reference."""

    start: int
    text: str
    gap: str
    """The white space before it."""


def build_constraint(texts: Texts, lexicon: Lexicon) -> Constraint:
    reference, thesaurus = remove_choice(texts).reference.strip(), load_thesaurus()
    slots = list(_separate_items(_list_slots(reference, lexicon)))
    if not is_finished(reference):
        slots.append(Slot((".",), is_optional=True))
    if choice := read_choice(texts):
        option = " ".join(choice.text.split()) or choice.letter
        full_stop = Slot((".",), is_optional=reference.startswith("("))
        slots = [Slot((f"{ANNOUNCEMENT}{choice.letter}.",)), Slot((option,)), full_stop, *slots]
    elif not _STATEMENT.search("".join(split_sentences(reference)[:1])):
        asked = tuple(dict.fromkeys(word[0] for word in find_words(texts.request, "'’-")))
        slots[0] = slots[0]._replace(room=OPENING_ROOM, fillers=asked, is_fenced=False)
    fillers = {*(GRAMMAR - ROLES), "to", *thesaurus.forms[LINK], *MARKS} - thesaurus.claiming
    return Constraint(tuple(slots), tuple(sorted(fillers)), guide=texts.question)


def _list_slots(text: str, lexicon: Lexicon) -> Iterator[Slot]:
    quoted = {place for match in _LITERAL.finditer(text) for place in range(match.start() + 1, match.end())}
    quoted |= {place for span in find_literals(text) for place in range(span.start + 1, span.end)}
    marks = find_list_marks(text) if "\n" in text else []  # a list stays one, since the question may have asked for it
    listing = {place for mark in marks for place in range(mark.line_start, mark.end)}
    used, in_names, last = set(read_senses(text)), _find_names(text), Phrase(-1, "", "")
    for phrase in _cut_phrases(text):
        is_name = phrase.start in in_names
        if phrase.start in quoted or phrase.start in listing:
            slot = Slot((phrase.text,))
        else:
            slot = _choose_slot(phrase.text, lexicon, used, is_name=is_name)
        if is_name and last.start in in_names and phrase.gap == " ":
            slot = slot._replace(room=0)
        yield from _keep_gap(last, phrase, is_item=phrase.start in listing)
        yield slot._replace(is_joined=not phrase.gap)
        last = phrase


def _find_names(text: str) -> set[int]:
    """Return the offsets of the terms that are not in lower case, unless they only open a sentence."""
    named, offsets = {word for name in names.read(text) for word in name}, set[int]()
    sentences = cut_sentences(text)
    for start, sentence in zip(accumulate(map(len, sentences), initial=0), sentences, strict=False):
        terms = [term for term in find_terms(sentence) if any(map(str.isalpha, term[0]))]
        inner = (term for place, term in enumerate(terms) if place or term[0].casefold() in named)
        offsets |= {start + term.start() for term in inner if not term[0].islower()}
    return offsets


def _keep_gap(last: Phrase, phrase: Phrase, *, is_item: bool) -> Iterator[Slot]:
    """Yield a slot for white space that ends a line's item or a paragraph, or is longer than the writer's may be."""
    breaks, ending = phrase.gap.count("\n"), last.text[-1:]
    is_open = ending.isalnum() or ending == ")"
    if breaks and is_item:
        indented = "\n" + phrase.gap.rpartition("\n")[2]
        yield Slot((phrase.gap, indented), room=1, fillers=(".", ":"), is_fenced=True)
    elif breaks > 1 and (is_open or is_finished(last.text)):
        yield Slot((phrase.gap, "\n\n"), room=2)
    elif breaks and is_open and not phrase.text[0].islower():
        yield Slot((phrase.gap, "\n", *SPOKEN["\n"]), room=2)
    elif len(phrase.gap) > MAX_SPACES:
        yield Slot((phrase.gap,), is_optional=True)


def _separate_items(slots: Iterable[Slot]) -> Iterator[Slot]:
    """Ban `BINDING` from a comma or an "and" up to the next content word. A participle is no item: "a tool, used"."""
    is_between, last = False, ""
    for slot in slots:
        phrase = slot.wordings[0]
        is_between = phrase in (",", "and", "&") or (is_between and not (last == "," and _PARTICIPLE.match(phrase)))
        yield slot._replace(banned=BINDING) if is_between else slot
        is_between, last = is_between and (slot.is_optional or phrase in ("&", "and")), phrase


def _cut_phrases(text: str) -> Iterator[Phrase]:
    """Several words are one phrase if the thesaurus has them, or if they are a passive."""
    terms, thesaurus, place, end = list(find_terms(text)), load_thesaurus(), 0, 0

    def is_phrase(said: str) -> bool:
        return said in thesaurus.senses or said in thesaurus.alternatives or bool(_PASSIVE.fullmatch(said))

    while place < len(terms):
        start = terms[place].start()
        ahead = [text[start : term.end()] for term in terms[place : place + PHRASE_WORDS]]
        size = next((size for size in range(len(ahead), 1, -1) if is_phrase(ahead[size - 1].lower())), 1)
        yield Phrase(start, ahead[size - 1], text[end:start])
        place, end = place + size, start + len(ahead[size - 1])


def _choose_slot(phrase: str, lexicon: Lexicon, used: set[str], *, is_name: bool) -> Slot:
    word = phrase.lower()
    if phrase in SPOKEN or not words(phrase):
        return Slot((phrase, *SPOKEN.get(phrase, ())), bool(_LOOSE_MARK.fullmatch(phrase)), room=2)
    if is_name:
        return Slot((phrase,), room=ROOM)
    listed = tuple(sorted(load_thesaurus().alternatives.get(word, ())))
    if not read_senses(phrase):
        is_needed = word in NEEDED or (phrase != word and word in NEEDED_FIRST)
        return Slot((phrase,), not is_needed, ROOM, substitutes=listed)
    if _PASSIVE.fullmatch(phrase):  # its verb's synonyms could turn it round: "results in" for "caused by"
        return Slot((phrase,), room=ROOM, substitutes=listed)
    others, stems = _list_synonyms(word, used), set(map(stem_word, word.split()))
    substitutes = {each for each in others if stem_word(each.split()[0]) not in stems}
    wordings = {*others, *lexicon.list_forms(word), *_list_spellings(word, lexicon)} - {word, *substitutes}
    return Slot((phrase, *sorted(wordings)), room=ROOM, substitutes=tuple(sorted(substitutes)))


def _list_spellings(word: str, lexicon: Lexicon) -> list[str]:
    if word.isalpha():
        return [] if word in lexicon.places else [f"{word}s", *lexicon.list_spellings(word)]
    plain = word.replace("’", "'")
    return [plain, _IN_FULL.get(plain, plain.replace("n't", " not"))]


def _list_synonyms(word: str, used: set[str]) -> set[str]:
    """With their inflections. `used`: the text's senses. It tells them apart, so none stands for another."""
    thesaurus, taken = load_thesaurus(), used - set(read_senses(word))
    same = thesaurus.forms[thesaurus.senses[word]] if word in thesaurus.senses else ()
    others = {*same, *(each for each in thesaurus.alternatives.get(word, ()) if taken.isdisjoint(read_senses(each)))}
    is_participle = bool(_PARTICIPLE.fullmatch(word))  # "delivered to a house" is not "provides a house"
    offered = others - thesaurus.not_offered
    return {each for each in offered if not (is_participle and each.split()[0].endswith(("s", "ing")))}
