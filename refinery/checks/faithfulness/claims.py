"""The sentences of a reference and a response: those that a rule doubts, and what each must follow from."""

import re
from dataclasses import dataclass
from typing import Literal

from refinery.checks.faithfulness.leaks import find_leak
from refinery.checks.texts import is_within
from refinery.text import names, numbers
from refinery.text.markdown import strip_list_marks, strip_markdown
from refinery.text.words import count, words

PREMISE_WORDS = 80
"""The cross-encoder was trained on single sentences, and loses track of longer premises."""
QUESTION_WORDS = 40
FRAGMENT_WORDS = 4
"""An item of a list, a heading or a bare answer is no statement that could follow from anything."""
STEM = 4
"""Letters by which words are compared, so that Italian is no news after Italy."""
SENTENCE_END = re.compile(
    r"(?<!\b[A-Z]\.)(?<!\b(?:Mr|Ms|Dr|St|Mt|vs|Jr|al)\.)(?<!\b(?:Mrs|Ref)\.)(?<!\b[a-z]\.[a-z]\.)"
    r"(?<![Aa]pprox\.)"
    r"(?:(?<=[.!?])|(?<=[.!?][\"”')]))\s+(?![a-z\s])|(?<=[。！？])|\n"
    r"|(?:(?<=[a-z]{3}\.)|(?<=\)\.)|(?<=\)))(?=[A-Z][a-z])"  # in text that has lost its line breaks
    r"|(?<=[a-z]{3}\.)(?=\([A-Z])"
)
_CLAUSE_END = re.compile(
    r"[,;:]\s|[;*•()]|\s[-–—]\s|(?:(?<=[a-z]{2})\.|(?<=[a-z]{5}))(?=[A-Z][a-z])|\b(?:and|but|which|while|because)\b"
)
"""Also where two lines run together and no sentence is sure to end, as in "is.The"; not within MacBook."""
CLAUSE_WORDS, CLAUSE_SHARE = 2, 2 / 3
"""A clause is read by itself if the other text lacks this many of its content words, and this share of them."""
_RUN_TOGETHER = re.compile(r"(?<=[a-z]{4})(?=[A-Z])|(?<=[A-Z]{2})(?=[A-Z][a-z]{2})")
_OPENERS = frozenset(["according", "inside", "outside", "within", "during", "unlike", "among", "despite"])
"""Before a name, or after a bracket, their capital would make them one."""
_FILLER = re.compile(
    r"\bit(?:['’]s| is) (?:also )?(?:important to note|worth noting) that |, on the other hand,"
    r"|^(?:on the other hand|additionally|in addition|furthermore|moreover|of course), ",
    re.IGNORECASE,
)
_LABELLED = re.compile(r"(\w+(?: \w+){0,2}): ([^\W\d]+(?: [^\W\d]+){0,3})")
_CITING = re.compile(r"\W*(?:Ref|Reference|Source)s?(?:\.?:|\.| (?=[A-Z]))(.*\d.*)")
_PROSE_WORD = re.compile(r"\b(?!(?:and|the|vol|page|edition|chapter)s?\b)[a-z]{3,}")
"""A citation that has one may have run into a statement."""
_SCALE = re.compile(r"(?<=\d) ?(?:[°º]|deg(?:rees?)?)? ?([CF])\b")
_NUMBERING = re.compile(r"(?<![\w.,])(\d{1,2})[.)](?!\d)")
_ORDER = re.compile(r"(?:^|, )(?:please )?((?:classify|categori[sz]e|identify|tell me|give me|list|name) \w+)", re.I)
_FIRST_PERSON = re.compile(r"\b(?:I(?= [a-z]|['’])|[Mm]y)\b")
_NEGATION = re.compile(r"\b(?:no|not|never|none|nothing|nobody|neither|nor|cannot)\b|n['’]t\b", re.IGNORECASE)
_YES_OR_NO = re.compile(r"\W*(yes|no|true|false)(?:[^\w\s]|$)", re.IGNORECASE)

Change = Literal["added", "dropped", "contradicted", "changed"]
"""changed: a judge has not said how."""


@dataclass(frozen=True, slots=True)
class Texts:
    reference: str
    response: str
    question: str = ""
    prompt: str = ""
    """The whole conversation, whose numbers and names a response may use."""

    @property
    def request(self) -> str:
        """The question's first line. What follows is a passage to quote from, or options that are wrong."""
        return self.question.strip().partition("\n")[0]


@dataclass(frozen=True, slots=True)
class Doubt:
    """Why a response may not say what its reference says."""

    reason: str
    change: Change
    sentence: str
    """As it stands in the reference if it was dropped, else in the response; "" if none is known."""
    detail: str = ""
    """The number, name or phrase that a rule found, or the clause that does not follow."""

    @property
    def label(self) -> str:
        """ "dropped (lost number: 24)"."""
        return self.change + (f" ({self.reason.replace('_', ' ')}: {self.detail})" if self.detail else "")

    def __str__(self) -> str:
        return f"{self.label}: {self.sentence}" if self.sentence else self.label


def split_sentences(text: str) -> list[str]:
    """Return sentences and lines as they stand in the text, without the marks of lists."""
    return [part.strip() for part in SENTENCE_END.split(strip_list_marks(text)) if words(part)]


def split_words(text: str) -> list[str]:
    """Split at every mark, so that "Paris-based" and "Paris's" both hold Paris."""
    return words(re.sub(r"['’&.\-_/]", " ", text))


def part_words(text: str) -> str:
    """Words run together in a text that has lost its line breaks: "yearsNOF", "IIIRef"."""
    return _RUN_TOGETHER.sub(" ", text)


# --- rules


def apply_rules(texts: Texts, *, are_alone: bool = True) -> Doubt | None:
    """Return the first doubt that needs no model. `are_alone`: no model reads the texts afterwards, so lost names,
    negation and lost numbers that the question has count too, at which a model errs less."""
    reference, response = texts.reference, texts.response
    old, new, given = split_sentences(reference), split_sentences(response), f"{texts.prompt}\n{reference}"
    if reply := find_reply(texts):
        return reply
    if asking := _find_askers_voice(texts, new):
        return Doubt("speaks_as_asker", "added", asking)
    if echo := _find_echo(texts, old, new):
        return Doubt("repeats_question", "added", echo)
    counted = _list_numbering(reference) + _list_numbering(response)
    if added := _find_number(new, f"{given}\n{counted}"):
        return Doubt("new_number", "contradicted" if _find_number(old, response) else "added", *added)
    if lost := _find_number(old, "\n".join([response, counted, "" if are_alone else texts.question])):
        return Doubt("lost_number", "dropped", *lost)
    if added := _find_name(response, new, given):
        return Doubt("new_name", "added", *added)
    if are_alone and (lost := _find_name(reference, old, f"{texts.question}\n{response}")):
        return Doubt("lost_name", "dropped", *lost)
    if are_alone and changes_negation(texts):
        denied = next(filter(_NEGATION.search, old), "")
        denying = next(filter(_NEGATION.search, new), None) or rank_sentences(denied, new)[:1]
        return Doubt("changed_negation", "contradicted", "".join(denying))
    return None


def _list_numbering(text: str) -> str:
    """Return the numbers that only count a list's items, wherever these stand: "1) salt, 2) oil"."""
    found = [int(number) for number in _NUMBERING.findall(text)]
    return "".join(f"{number}; " for number in found) if len(found) > 1 and found == [*range(1, len(found) + 1)] else ""


def find_reply(texts: Texts) -> Doubt | None:
    """Return the sentence that speaks to the reference."""
    if not (phrase := find_leak(texts.response, texts.reference, texts.prompt)):
        return None
    sentence = next((each for each in split_sentences(texts.response) if phrase in each), "")
    return Doubt("speaks_to_reference", "added", sentence, phrase)


def _find_askers_voice(texts: Texts, sentences: list[str]) -> str | None:
    """Return the first sentence that takes over the question's "I" or "my"."""
    is_askers = _FIRST_PERSON.search(texts.question) and not _FIRST_PERSON.search(texts.reference)
    return next(filter(_FIRST_PERSON.search, sentences), None) if is_askers else None


def _find_echo(texts: Texts, old: list[str], new: list[str]) -> str | None:
    """Return the first sentence that the request has too, that gives its order, or that asks again in mostly its
    words."""

    def asks_again(sentence: str) -> bool:
        stems, is_asking = read_stems(sentence), sentence.endswith("?") and "?" not in texts.reference
        return is_asking and len(stems & read_stems(texts.request)) > len(stems) / 2

    def read_orders(*sentences: str) -> set[str]:
        return {order.lower() for each in sentences for order in _ORDER.findall(each)}

    orders = read_orders(*split_sentences(texts.request)) - read_orders(*old)
    asked = {tuple(words(each)) for each in split_sentences(texts.request)}
    echoes = {each for each in asked - {tuple(words(each)) for each in old} if len(each) > FRAGMENT_WORDS}
    repeating = (each for each in new if tuple(words(each)) in echoes or asks_again(each) or orders & read_orders(each))
    return next(repeating, None)


def count_changed_words(texts: Texts) -> tuple[int, int]:
    """Return how many content words the response has lost, and how many it has added apart from the question's. The
    lost ones come first, since entailment overlooks a loss more often."""
    had, has, asked = map(read_stems, (texts.reference, texts.response, texts.question))
    return len(had - has), len(has - had - asked)


def _find_number(sentences: list[str], other: str) -> tuple[str, str] | None:
    """Return the first sentence with a number that the other text lacks, and that number."""
    parted = re.sub(r"(?<=[a-z])(?=-?[0-9])", " ", other)  # p238 is page 238
    known = {number for text in {other, parted} for number in numbers.read_implied(text)}
    for sentence in sentences:
        if unknown := numbers.read_stated(sentence) - known:
            return sentence, f"{float(value):.12g}" if abs(value := min(unknown)) < 10**300 else "a long one"
    return None


def _find_name(text: str, sentences: list[str], other: str) -> tuple[str, str] | None:
    """Return the first sentence with a name that the other text lacks, and that word of it. Quotation marks alone make
    no name here, and United States is not new after US."""
    other += f" {spell_out_scales(other)}" if _SCALE.search(other) else ""
    known = {word[:STEM] for word in split_words(f"{other} {part_words(other)}") + words(other.replace(".", ""))}
    plain = re.sub(r'["“”«»„]', " ", strip_markdown(strip_list_marks(text)))
    short = set(re.findall(r"\b[A-Z]{2,}\b", other))
    new = (name for name in names.read(plain) if "".join(word[0] for word in name).upper() not in short)
    named = {word for name in new for word in split_words(" ".join(name))} - names.FUNCTION_WORDS
    named -= _OPENERS
    unknown = {word for word in named if word.isalpha() and known.isdisjoint((word[:STEM], word.removesuffix("s")))}
    found = ((each, word) for each in sentences for word in split_words(each) if word in unknown and len(word) > 1)
    return next(found, None)


def spell_out_scales(text: str) -> str:
    """Write "39 °C" as "39 degrees Celsius"."""
    return _SCALE.sub(lambda match: " degrees Celsius" if match[1] == "C" else " degrees Fahrenheit", text)


def changes_negation(texts: Texts) -> bool:
    """In English: whether an opening yes or no is lost, or only one of the texts denies anything."""
    sides = texts.response, texts.reference
    opening, wanted = (match[1].lower() if (match := _YES_OR_NO.match(each)) else None for each in sides)
    denies, should_deny = (_NEGATION.search(each) is not None for each in sides)
    may_deny = should_deny or _NEGATION.search(texts.question) is not None
    return not (wanted in (None, opening) and (may_deny if denies else not should_deny))


# --- premises for entailment


@dataclass(frozen=True, slots=True)
class Claim:
    """A sentence of one text, which holds if one of its premises from the other text entails it."""

    change: Change
    """What it is if none does."""
    sentence: str
    premises: tuple[str, ...]
    clause: str = ""
    """The part of the sentence that must follow, if not the whole."""

    @property
    def hypothesis(self) -> str:
        return _read_statement(self.clause or self.sentence)


def _read_statement(text: str) -> str:
    """No premise entails that something is worth noting."""
    return _FILLER.sub("", _read_label(text))


def _read_label(sentence: str) -> str:
    """The cross-encoder takes "Plum: Fruit" for no statement."""
    plain = strip_markdown(sentence)
    return f"{match[1]} is {match[2].lower()}." if (match := _LABELLED.fullmatch(plain)) else plain


def list_claims(texts: Texts) -> list[Claim]:
    """Return the sentences of either text whose words do not show that the other has them, and their unmatched
    clauses."""
    question = texts.request if count(texts.request) <= QUESTION_WORDS else ""
    sides: dict[Change, tuple[str, str]] = {
        "added": (texts.response, texts.reference),
        "dropped": (texts.reference, texts.response),
    }
    claims = []
    for change, (own, other) in sides.items():
        others, stems = split_sentences(other), read_stems(f"{question} {other}")
        same, running = {tuple(words(each)) for each in others}, _read_singulars(other)
        for sentence in split_sentences(own):
            said, singulars = tuple(words(sentence)), _read_singulars(sentence)
            is_repeated = said in same or (len(said) <= FRAGMENT_WORDS and is_within(singulars, running))
            if not (is_repeated or _keeps_label(sentence, others) or _keeps_citation(sentence, other)):
                premises, clauses = _list_premises(sentence, others, question), _list_unmatched(sentence, stems)
                claims += [Claim(change, sentence, premises, clause) for clause in ("", *clauses)]
    return claims


def _keeps_label(sentence: str, others: list[str]) -> bool:
    """Whether one clause has both sides of "Oyster: Water", whose verb a cross-encoder would have to guess."""
    if not _LABELLED.fullmatch(label := strip_markdown(sentence)):
        return False
    clauses = (clause for each in others for clause in _CLAUSE_END.split(each))
    is_negated, singulars = bool(_NEGATION.search(label)), set(_read_singulars(label))
    agreeing = (clause for clause in clauses if bool(_NEGATION.search(clause)) == is_negated)
    return any(singulars.issubset(_read_singulars(clause)) for clause in agreeing)


def _read_singulars(text: str) -> tuple[str, ...]:
    return tuple(word.removesuffix("s") for word in words(text))


def _keeps_citation(sentence: str, other: str) -> bool:
    """Nothing entails "(Ref: Marlow 4/e p12)", so it holds if the other text has its names and digits."""
    if not (cited := _CITING.fullmatch(sentence)) or _PROSE_WORD.search(cited[1]):
        return False
    has_names = set(filter(str.isalpha, read_parted_stems(cited[1]))) <= read_parted_stems(other)
    return has_names and set(re.findall(r"\d+", cited[1])) <= set(re.findall(r"\d+", other))


def _list_unmatched(sentence: str, known: set[str]) -> list[str]:
    """Return the clauses that have few of the `known` stems. The cross-encoder passes a long sentence if most of it
    follows."""
    clauses = {clause.strip(): read_stems(clause) for clause in _CLAUSE_END.split(_read_statement(sentence))}
    unmatched = (
        clause
        for clause, stems in clauses.items()
        if len(stems - known) >= max(CLAUSE_WORDS, CLAUSE_SHARE * len(stems))
    )
    return list(unmatched) if len(clauses) > 1 else []


def _list_premises(sentence: str, others: list[str], question: str) -> tuple[str, ...]:
    """The other text's sentences that share most words with this one, in their order; then these after the question,
    which an answer may repeat or lean on; then the closest alone, since a second subject reads as a contradiction."""
    ranked, chosen, room = rank_sentences(sentence, others), set[str](), PREMISE_WORDS
    for each in ranked:
        room -= count(each)
        if chosen and room < 0:
            break
        chosen.add(each)
    premise = " ".join(_read_label(each) for each in dict.fromkeys(others) if each in chosen)
    closest = [f"{question} {_read_label(each)}" for each in ranked[:1]]
    return tuple(dict.fromkeys(filter(None, map(str.strip, [premise, f"{question} {premise}", *closest]))))


def rank_sentences(sentence: str, others: list[str]) -> list[str]:
    stems = read_stems(sentence)
    return sorted(others, key=lambda other: -len(stems & read_stems(other)))


def read_stems(text: str) -> set[str]:
    return {word[:STEM] for word in words(text) if word not in names.FUNCTION_WORDS}


def read_parted_stems(text: str) -> set[str]:
    """Also of words that are joined by a mark, or have run together."""
    return read_stems(" ".join(split_words(part_words(text))))
