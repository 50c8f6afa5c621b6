"""What a constrained rewrite of an English answer may say: its content words in their order, each as it is, inflected,
respelt or as a synonym. The grammar and punctuation between them are the writer's."""

import re
from collections.abc import Iterable, Iterator
from itertools import filterfalse

from refinery.checks.faithfulness.claims import Texts, part_words, split_sentences
from refinery.checks.faithfulness.options import ANNOUNCEMENT, read_choice, remove_choice
from refinery.models.local.constraint import Constraint, Slot
from refinery.ops._constrained.content_words import PHRASE_WORDS, read_senses, read_words, split_plain_words, stem_word
from refinery.ops._constrained.lexicon import CLAIMING, Lexicon, load_alternatives
from refinery.ops._constrained.thesaurus import GRAMMAR, NOT_OFFERED

ROOM, OPENING_ROOM = 5, 16
"""The words and marks that the writer may put between two of the reference's, and before its first."""
MARKS = (",", ":", ";", "-")
SEAM_ROOM, SEAM_FILLERS = 3, (*MARKS, ".", *"and the a an it they is are".split())
"""Where a line break may have been lost. They part two items, and cannot make one explain the other."""
BINDING = tuple("with of in on at by for from to which who whose that where having i.e. namely specifically".split())
"""Fillers that would make one item of a list a part of another."""
SHORT_WORD = 5
"""Letters of an unknown word whose stem may be another's by chance: "stas", for "starts", is no form of "stay"."""
SPOKEN = {
    "&": ("and",),
    "and": ("as well as", "while", ".", ";"),
    "*": (".",),
    "=": ("is", "are", "equals"),
    ">": ("more than", "greater than"),
    "<": ("less than",),
    ".": (";", ", and", ", while", ", whereas"),
    "\n": (".", ":", ",", ";", "and"),
}
"""What may stand for a mark, or for "and"."""
_UNIT = re.compile(
    r"https?://[^\s)]*[\w/]|(?:[A-Za-z]\.){2,}|(?<!\w)-?\w+(?:[-/'’]\w+|(?<=\d)[.,:]\d+)*|\S"
    r"|\n *(?=[-*+•] |\d+[.)] )|(?<=[\w).!?])\n\n|(?<=[\w)])\n(?![a-z])"
)
"""A word, a mark, or a line break that ends an item or a paragraph, or indents a list."""
_RUN_INTO = re.compile(r"(?<=[\da-z])(?=[A-Z][a-z]{3})")
"""A sentence that has run into a number or a short word: "p56Rust"."""
_LOST_STOP = re.compile(r"(?<=[a-z]{5}) ?(?=(?:The|This|These|There|They|It|In|If|When) [a-z])")
"""Before a sentence of notes that have lost their line breaks. A writer would make one of both."""
_LOOSE_MARK = re.compile(r"[-–—,;:*•']")
_NEEDED = re.compile(r"(?i:when|since|than|from|\w+(?:ion|ment)s?)|answer|With|By|In|On|At|During|While|As")
"""Though it reads as grammar or a link. "foundation" has the stem of "found", and without its first word an opening
phrase would be taken for the subject."""
_PASSIVE = re.compile(r"\w+ed by")
_PARTICIPLE = re.compile(r"\w+[^e\W]ed\b")
_IN_FULL = {"can't": "cannot", "won't": "will not"}
_STATEMENT = re.compile(r"\b(?:is|are|was|were|has|have|can|will|would|should|do|does)\b|n['’]t\b|\w(?::| -) \w")
"""A verb or a label. An opening from the question's words would give it a second one."""
_LITERAL = re.compile(r"[\"“][^\"“”]*[\"”]|`[^`]*`|\d ?[-–*] ?\d|(?s:.)/")
"""A quotation, code, a sign between two numbers, or a slash."""
_ITEM = re.compile(r"(?:\A|\n+) *(?:[-*+•]|\d+[.)]) ")
"""A list stays one, since the question may have asked for it."""


def build_constraint(texts: Texts, lexicon: Lexicon) -> Constraint:
    reference = _LOST_STOP.sub(". ", remove_choice(texts).reference)
    slots = list(_separate_items(_list_slots(reference, lexicon)))
    if not reference.rstrip().endswith((".", "!", "?")):
        slots.append(Slot((".",), is_optional=True))
    if choice := read_choice(texts):
        option = " ".join(choice.text.split()) or choice.letter
        full_stop = Slot((".",), is_optional=reference.startswith("("))
        slots = [Slot((f"{ANNOUNCEMENT}{choice.letter}.",)), Slot((option,)), full_stop, *slots]
    elif not _STATEMENT.search("".join(split_sentences(reference)[:1])):
        asked = tuple(dict.fromkeys(re.findall(r"\w[\w'’-]*", texts.request)))
        slots[0] = slots[0]._replace(room=OPENING_ROOM, fillers=asked, is_fenced=False)
    fillers = {*GRAMMAR.split(), *lexicon.by_sense[""], *MARKS} - CLAIMING
    return Constraint(tuple(slots), tuple(sorted(fillers)), guide=texts.question)


def _list_slots(reference: str, lexicon: Lexicon) -> Iterator[Slot]:
    text = "\n".join(map(str.rstrip, _RUN_INTO.sub(" ", part_words(reference)).strip().splitlines()))
    quoted = {place for match in _LITERAL.finditer(text) for place in range(match.start() + 1, match.end())}
    listing = {place for match in _ITEM.finditer(text) if "\n" in text for place in range(*match.span())}
    used, last = set(read_senses(text)), Slot(())
    for start, phrase in _cut_phrases(text, lexicon):
        before = text[max(start - 5, 0) : start]
        is_name = not phrase.islower() and not re.search(r"(?:\A|[.!?\n]\s*)\Z", before)
        slot = Slot((phrase,)) if start in quoted else _choose_slot(phrase, lexicon, used, is_name=is_name)
        slot = _keep_word_class(slot, before)
        is_joined = before.rstrip() + phrase in reference
        slot = slot._replace(fillers=() if phrase.islower() or phrase in ".!?,;:" else (".",), is_joined=is_joined)
        if start in listing:
            slot = Slot((phrase,), room=phrase.count("\n"), fillers=(".", ":"), is_joined=is_joined, is_fenced=True)
        elif _is_seam(last, slot, before):
            slot = slot._replace(room=min(slot.room, SEAM_ROOM), fillers=SEAM_FILLERS, is_fenced=True)
        yield (last := slot)


def _is_seam(last: Slot, slot: Slot, before: str) -> bool:
    """Whether a new line may have begun here: "gumsFatigue", or a capital straight after a content word."""
    is_after_word = before.rstrip(" ")[-1:].isalnum()
    return is_after_word and slot.wordings[0][0].isupper() and (slot.is_joined or not last.is_optional)


def _keep_word_class(slot: Slot, before: str) -> Slot:
    """Or "oddly shaped" becomes "oddly, shaped", and "gets a copy" "is copied"."""
    if before.endswith("ly "):
        return slot._replace(room=0)
    if re.search(r"(?i)\b(?:an?|the) \Z", before) and not _PARTICIPLE.match(slot.wordings[0]):
        wordings, substitutes = (
            tuple(filterfalse(_PARTICIPLE.match, each)) for each in (slot.wordings, slot.substitutes)
        )
        return slot._replace(wordings=wordings, substitutes=substitutes)
    return slot


def _separate_items(slots: Iterable[Slot]) -> Iterator[Slot]:
    """Ban `BINDING` from a comma or an "and" up to the next content word. A participle is no item: "a tool, used"."""
    is_between, last = False, ""
    for slot in slots:
        phrase = slot.wordings[0]
        is_between = phrase in (",", "and", "&") or (is_between and not (last == "," and _PARTICIPLE.match(phrase)))
        yield slot._replace(banned=BINDING) if is_between else slot
        is_between, last = is_between and (slot.is_optional or phrase in ("&", "and")), phrase


def _cut_phrases(text: str, lexicon: Lexicon) -> Iterator[tuple[int, str]]:
    """Yield each word, mark or set phrase, after its place."""
    units, start = list(_UNIT.finditer(text)), 0
    while start < len(units):
        ahead = [unit[0] for unit in units[start : start + PHRASE_WORDS + 1]]
        size = next((size for size in range(len(ahead), 1, -1) if _is_phrase(" ".join(ahead[:size]), lexicon)), 1)
        yield units[start].start(), " ".join(ahead[:size])
        start += size


def _is_phrase(words: str, lexicon: Lexicon) -> bool:
    """An entry of the thesaurus, a passive, or one word in two: "head quarters"."""
    is_entry = [word.said for word in read_words(split_plain_words(words))] == [words.lower().replace(" the ", " ")]
    is_parted = bool(re.fullmatch(r"\w{4,} [a-z]{4,}", words)) and words.lower().replace(" ", "") in lexicon.places
    return is_entry or is_parted or words.lower() in load_alternatives() or bool(_PASSIVE.fullmatch(words))


def _choose_slot(phrase: str, lexicon: Lexicon, used: set[str], *, is_name: bool) -> Slot:
    if phrase in SPOKEN or not re.search(r"\w", phrase):
        return Slot((phrase, *SPOKEN.get(phrase, ())), bool(_LOOSE_MARK.fullmatch(phrase)), room=2)
    listed = () if is_name else tuple(sorted(load_alternatives().get(phrase.lower(), ())))
    if not read_senses(phrase):
        return Slot((phrase,), not is_name and not _NEEDED.fullmatch(phrase), ROOM, substitutes=listed)
    if is_name:
        return Slot((phrase,), room=ROOM, banned=BINDING if phrase.istitle() else ())  # it may begin a lost line
    if _PASSIVE.fullmatch(phrase):  # its verb's synonyms could turn it round: "results in" for "caused by"
        return Slot((phrase,), room=ROOM, substitutes=listed)
    word = phrase.lower()
    others, stems = _list_synonyms(word, lexicon, used), set(map(stem_word, word.split()))
    substitutes = {each for each in others if stem_word(each.split()[0]) not in stems}
    wordings = {*others, *lexicon.list_derived(word), *_list_spellings(word, lexicon)} - {word, *substitutes}
    return Slot((phrase, *sorted(wordings)), room=ROOM, substitutes=tuple(sorted(substitutes)))


def _list_spellings(word: str, lexicon: Lexicon) -> list[str]:
    if "-" in word and (first := word.partition("-")[0]).isalpha() and first not in lexicon.places:
        return [each + word.removeprefix(first) for each in lexicon.list_spellings(first)]
    if word.isalpha():
        return [] if word in lexicon.places else [f"{word}s", *lexicon.list_spellings(word)]
    plain = word.replace("’", "'")
    return [plain, plain.replace(" ", ""), _IN_FULL.get(plain, plain.replace("n't", " not"))]


def _list_synonyms(word: str, lexicon: Lexicon, used: set[str]) -> set[str]:
    """With its inflections. `used`: the text's senses. It tells them apart, so none stands for another."""
    senses = read_senses(word)
    same = lexicon.by_sense.get(senses[0], ()) if len(senses) == 1 and re.fullmatch(r"[a-z. ]+", word) else ()
    same = same if word in same or len(word) > SHORT_WORD else ()
    taken = used - set(senses)
    others = {*same, *(each for each in load_alternatives().get(word, ()) if taken.isdisjoint(read_senses(each)))}
    is_participle = bool(_PARTICIPLE.fullmatch(word))  # "delivered to a house" is not "provides a house"
    return {each for each in others - NOT_OFFERED if not (is_participle and each.split()[0].endswith(("s", "ing")))}
