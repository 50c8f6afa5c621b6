"""The words that a cross-encoder has no token for: rare names, technical terms and typos. It takes one for another that
looks like it, so they are compared by their letters."""

import re
import unicodedata
from collections.abc import Container, Iterator, Sequence
from itertools import pairwise

from refinery.checks.words import common_subsequence, rouge_l
from refinery.ops._alignment import Passage
from refinery.ops._claims import Doubt, Texts, part_words, read_parted_stems, split_sentences
from refinery.ops._spelling import MIN_LIKENESS

TERM_LETTERS = 5
"""A shorter word is mostly an abbreviation, which may be spelt out."""
_PRONOUN = re.compile(r"\b(?:it|this|these|they|them|he|she)\b", re.IGNORECASE)
_ENDING = re.compile(r"(?<=\w{4})(?:ing|ly|ed|e?s|e)$")


def find_changed_term(texts: Texts, passages: Sequence[Passage], vocabulary: Container[str]) -> Doubt | None:
    """Return the first term that the response has made up or misspelt, or else the first that a passage has lost."""
    had = _list_spellings(texts.reference)
    for sentence, term in _list_missing_terms(texts.response, f"{texts.prompt} {texts.reference}", vocabulary):
        if not any(_mends_typo(word, term, vocabulary) for word in had):
            return Doubt("new_term", "added", sentence, term)
    given = read_parted_stems(f"{texts.request} {texts.reference}")
    for passage in passages:
        said = passage.response or texts.response  # a sentence that only repeats another may go
        has = _list_spellings(said)
        # A pronoun may stand for a term of the question, but a new word may be a wrong guess at it.
        has_pronoun = len(_PRONOUN.findall(passage.response)) > len(_PRONOUN.findall(passage.reference))
        asked = texts.request if has_pronoun or read_parted_stems(passage.response) <= given else ""
        for sentence, term in _list_missing_terms(passage.reference, f"{asked} {said}", vocabulary):
            if not any(_mends_typo(term, word, vocabulary) for word in has):
                return Doubt("lost_term", "dropped", sentence, term)
    return None


def _list_missing_terms(text: str, other: str, vocabulary: Container[str]) -> Iterator[tuple[str, str]]:
    """Yield each term that the other text lacks, after its sentence. Spaces and hyphens do not count."""
    letters = "".join(_read_words(other))
    for sentence in split_sentences(text):
        for word in _read_words(sentence):
            if len(word) >= TERM_LETTERS and _ENDING.sub("", word) not in letters and not _is_known(word, vocabulary):
                yield sentence, word


def _mends_typo(typo: str, mended: str, vocabulary: Container[str]) -> bool:
    """Which of two unknown spellings is right cannot be told, so a term may only get its missing letters back. Another
    first letter may be a prefix that turns the meaning."""
    letters = mended.replace(" ", "")
    if typo[0] != letters[0] or rouge_l(typo, letters) < MIN_LIKENESS or _is_known(typo, vocabulary):
        return False
    return _is_known(mended, vocabulary) or common_subsequence(typo, letters) == len(typo)


def _is_known(spelling: str, vocabulary: Container[str]) -> bool:
    stems = {word: _ENDING.sub("", word) for word in spelling.split()}
    return all(word in vocabulary or stem in vocabulary or f"{stem}e" in vocabulary for word, stem in stems.items())


def _list_spellings(text: str) -> set[str]:
    """Each word, and each pair of words, which a typo may have joined."""
    words = _read_words(text)
    return {*words, *map(" ".join, pairwise(words))}


def _read_words(text: str) -> list[str]:
    """In lower case and without accents, which a writer may put back."""
    plain = re.sub("[\u0300-\u036f]", "", unicodedata.normalize("NFKD", text))
    return re.findall("[a-z]+", part_words(plain).lower())
