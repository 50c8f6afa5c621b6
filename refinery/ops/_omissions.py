"""What an English response has left out where a cross-encoder sees no loss, since the rest of the sentence follows."""

import re
from collections.abc import Sequence

from refinery.checks.markdown import strip_list_marks
from refinery.checks.words import common_subsequence, count, words
from refinery.ops._alignment import Passage
from refinery.ops._claims import (
    Doubt,
    Texts,
    rank_sentences,
    read_parted_stems,
    read_stems,
    split_sentences,
    split_words,
)
from refinery.ops._phrases import list_lost_clauses, list_replacements
from refinery.ops._spelling import find_respellings

LEAST_ITEMS, ITEM_WORDS = 3, 3
"""Of a list within a sentence."""
LOST_WORDS, LOST_SHARE = 4, 1 / 3
"""Too much is lost if the response lacks this many content words more than it brings, and this share of them all."""
_ITEM_END = re.compile(r"[,;:]\s|\b(?:and|or)\b")
_ABBREVIATION = re.compile(r"\b[A-Z]{3,}\b")
_CAPITALISED = re.compile(r"\b[A-Z]{3,}(?:['’]?S? [A-Z]{2,}){2,}\b|\b[A-Z]{7,}\b")
"""A heading or title, whose words are no abbreviations."""
_ASIDE = re.compile(r"\b(?:namely|for (?:example|instance)|from above|etc|ref)\b", re.IGNORECASE)
"""Neither an item nor a fact."""
_PARTICLES = frozenset(["up", "out", "s"])
"""They count with the word before them."""
_RARELY = re.compile(r"\b(?:sometimes|occasional(?:ly)?|rare(?:ly)?|seldom|at times|in some cases)\b", re.IGNORECASE)
_MAY = re.compile(r"\b(?:may|might)\b")
_PERHAPS = re.compile(r"\b(?:may|might|can|could|possibl[ey]|some|not always|uncommon|infrequent\w*)\b", re.IGNORECASE)


def find_omission(texts: Texts) -> Doubt | None:
    """Return the first item of a list that is gone, or a "sometimes", or else the sentence that lost most words."""
    old = split_sentences(texts.reference)
    clauses = [clause for each in split_sentences(texts.response) for clause in _ITEM_END.split(each)]
    had, has, asked = map(_read_content, (texts.reference, texts.response, texts.question))
    for sentence in old:
        if item := next((each for each in _list_items(sentence) if has.isdisjoint(read_parted_stems(each))), None):
            return Doubt("lost_item", "dropped", sentence, item)
        hedge = None if _RARELY.search(texts.response) else _RARELY.search(sentence)
        if hedge and not _PERHAPS.search("".join(rank_sentences(_read_hedged(sentence, hedge), clauses)[:1])):
            return Doubt("lost_hedge", "dropped", sentence, hedge[0])
    lost, brought = had - has - asked, has - had - asked
    if len(lost) - len(brought) >= LOST_WORDS and len(lost) >= LOST_SHARE * len(had):
        return Doubt("lost_words", "dropped", max(old, key=lambda each: len(read_parted_stems(each) & lost)))
    return None


def find_shortening(texts: Texts, passages: Sequence[Passage], max_lost_words: int) -> Doubt | None:
    """Return the first passage that has lost an abbreviation, or too many content words with no others in their
    place."""
    had, has, asked = map(_read_content, (texts.reference, texts.response, texts.question))
    initials = "".join(word[0] for word in re.findall(r"\w+", texts.response)).upper()
    kept = f"{texts.question} {texts.response} {initials}"
    respelt = find_respellings(split_words(texts.reference), split_words(texts.response))
    has |= read_stems(" ".join(respelt)) | _PARTICLES
    had |= read_stems(" ".join(respelt.values()))
    spelt = set(re.findall(r"\b[a-z]+\b", texts.reference))  # DOSE is no abbreviation in a text that has "dose"
    for passage in passages:
        lost = _read_content(passage.reference) - has - asked
        old = sorted(split_sentences(passage.reference), key=lambda each: -len(read_parted_stems(each) & lost))
        for sentence in old:
            abbreviations = _ABBREVIATION.findall(_CAPITALISED.sub(" ", sentence))
            if name := next((each for each in abbreviations if each not in kept and each.lower() not in spelt), None):
                return Doubt("lost_name", "dropped", sentence, name)
        if len(lost) - len(_read_content(passage.response) - had - asked) > max_lost_words:
            return Doubt("lost_words", "dropped", old[0])
    return None


def find_cut_phrase(texts: Texts, passages: Sequence[Passage]) -> Doubt | None:
    """Return the first phrase, clause or qualifier that a passage has lost."""
    has = _read_content(f"{texts.request}\n{texts.response}")
    for passage in passages:
        if lost := [*_list_cut_phrases(passage, has), *list_lost_clauses(passage), *_list_lost_qualifiers(passage)]:
            sentences, phrase = split_sentences(passage.reference), split_words(lost[0])
            sentence = max(sentences, key=lambda each: common_subsequence(phrase, split_words(each)), default="")
            return Doubt("lost_phrase", "dropped", sentence, lost[0])
    return None


def _list_cut_phrases(passage: Passage, has: set[str]) -> list[str]:
    """Those between words that stay. An item counts even if its stems are among those that the response `has`."""
    cut = (each.reference.strip(" ,\n") for each in list_replacements(passage) if not words(each.response))
    return [phrase for phrase in cut if _read_content(phrase) - has or "and" in words(phrase)]


def _list_lost_qualifiers(passage: Passage) -> list[str]:
    """A "may" that has become a certainty, and a "many" that has become "some"."""
    old, new = set(words(passage.reference)), set(words(passage.response))
    hedges = [] if _PERHAPS.search(passage.response) else _MAY.findall(passage.reference)
    amounts = sorted((old - new) & {"many", "most"}) if "some" in new - old else []
    return hedges + amounts


def _read_content(text: str) -> set[str]:
    return read_parted_stems(_ASIDE.sub(" ", strip_list_marks(text)))


def _read_hedged(sentence: str, hedge: re.Match[str]) -> str:
    """Return the rest of the hedge's clause, or the sentence if nothing follows."""
    rest = _ITEM_END.split(sentence[hedge.end() :])[0]
    return rest if read_stems(rest) else sentence


def _list_items(sentence: str) -> list[str]:
    parts = (part.strip(" .") for part in _ITEM_END.split(sentence))
    items = [part for part in parts if count(part) <= ITEM_WORDS and _read_content(part)]
    return items if len(items) >= LEAST_ITEMS else []
