"""The words of a text, in languages with and without spaces between them, and how much wording two texts share.

Chinese, Japanese, Thai, Lao, Khmer and Burmese are written without spaces. There every character is a word, together
with the vowel signs and marks that belong to it, and a number in Chinese characters is one word. No dictionary is
needed, and the same text always has the same words.
"""

import re
import unicodedata
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import cache

Words = Sequence[str]

_BLOCKS = ((0x0E00, 0x0EFF), (0x1000, 0x109F), (0x1780, 0x17FF), (0xA9E0, 0xA9FF), (0xAA60, 0xAA7F))
"""Thai and Lao, Burmese, Khmer, and Burmese's extensions."""
_BEFORE = "\u0e40-\u0e44\u0ec0-\u0ec4"
"""Vowels that are written before the consonant they belong to."""
_BEHIND = "\u0e30\u0e32\u0e33\u0e45\u0eb0\u0eb2\u0eb3\u0ebd"
"""Trailing vowels that Unicode classes as letters."""
_HAN_KANA = "\u3005-\u3007\u3041-\u3096\u309d-\u309f\u30a1-\u30fa\u30fc-\u30ff\u3105-\u312f\u31f0-\u31ff"
_HAN_KANA += "\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\uff66-\uff9d\U00020000-\U000323af"
_NUMERALS = "〇零一二三四五六七八九十百千万萬亿億兆两兩"


def _of_kind(kind: str, left_out: str = "") -> str:
    found = (chr(code) for first, last in _BLOCKS for code in range(first, last + 1))
    return "".join(char for char in found if unicodedata.category(char)[0] == kind and char not in left_out)


_SIGNS = _of_kind("M") + _BEHIND + "\u3099\u309a\uff9e\uff9f\ufe00-\ufe0f"
_LETTERS = _HAN_KANA + _of_kind("L", _BEHIND + "เแโใไເແໂໃໄ")
UNSPACED = _BEFORE + _LETTERS + _SIGNS
"""All word characters of these languages, as the contents of a regex character class."""
CHARACTER = rf"(?:[{_NUMERALS}]+|[{_BEFORE}]?[{_LETTERS}](?:[\u1039\u17d2][{_LETTERS}]|[{_SIGNS}])*)"
"""A regex for one word of these languages."""

FOREIGN = re.compile("[\u0900-\u1dff\u2e80-\ud7ff\uf900-\ufaff\U00020000-\U000323af]")
"""Matches a character of an African script or an Asian one east of Arabia; tools made for English miss such words."""
_PLAIN = re.compile(r"\w+")
_AROUND = r"""\s—.,;:!?…"'“”‘’«»()\[\]{}*`"""
_TERM = re.compile(rf"(?:[A-Za-z]\.){{2,}}(?!\w)|(?:\.(?=\w))?[^{_AROUND}](?:[^\s—]*[^{_AROUND}])?|\S")


def is_unspaced(text: str) -> bool:
    """Does the text hold any word of a language that is written without spaces?"""
    return not text.isascii() and _pattern("unspaced").search(text) is not None


def words(text: str) -> list[str]:
    """The words in lower case: runs of letters, digits and underscores with their marks."""
    if text.isascii():
        return _PLAIN.findall(text.lower())
    return _pattern("mixed" if is_unspaced(text) else "spaced").findall(text.lower())


def find_words(text: str, joiners: str = "") -> Iterator[re.Match[str]]:
    """Yield the same words as they are written, with their offsets. `joiners`: marks within a word, such as "'-"."""
    return _compile_words(text.isascii(), joiners, "").finditer(text)


def find_pieces(text: str) -> Iterator[re.Match[str]]:
    """Yield the words, and each other character but white space."""
    return _compile_words(text.isascii(), "", r"|\S").finditer(text)


def find_terms(text: str) -> Iterator[re.Match[str]]:
    """Yield what stands between spaces and long dashes, and by itself each punctuation mark around that. So km/h,
    C++, -4.5 and a URL are whole."""
    return _TERM.finditer(text)


def cut_at_spaces(text: str) -> list[str]:
    """Return each run of other characters after its white space, which is where tokenizers cut."""
    return re.findall(r"\s*+\S+", text.rstrip())


@cache
def _compile_words(is_ascii: bool, joiners: str, otherwise: str) -> re.Pattern[str]:
    word = _PLAIN.pattern if is_ascii else _spell_spaced_word()
    joined = rf"{word}(?:[{re.escape(joiners)}]+{word})*" if joiners else word
    return re.compile((joined if is_ascii else f"{CHARACTER}|{joined}") + otherwise)


def _spell_spaced_word() -> str:
    return rf"[^\W{UNSPACED}](?:[^\W{UNSPACED}]|[{marks()}])*"


def count(text: str) -> int:
    """Count the words, split at white space; in languages without spaces each character counts as one."""
    return len(_pattern("counted").findall(text)) if is_unspaced(text) else len(text.split())


def estimate_words(text: str) -> float:
    """Like `count`, but comparable between languages: where there are no spaces, a word has about two characters."""
    characters = len(_pattern("character").findall(text)) if is_unspaced(text) else 0
    return count(text) - characters / 2


@cache
def marks() -> str:
    """Return the combining accents and vowel signs as regex ranges."""
    kinds = "".join(unicodedata.category(chr(code))[0] for code in range(0x10000))
    return "".join(f"{chr(run.start())}-{chr(run.end() - 1)}" for run in re.finditer("M+", kinds))


@cache
def _pattern(name: str) -> re.Pattern[str]:
    """Compiled when first needed: most runs see no such text."""
    match name:
        case "unspaced":
            return re.compile(f"[{_BEFORE}{_LETTERS}]")  # not their signs: one of those also follows emoji
        case "character":
            return re.compile(CHARACTER)
        case "spaced":
            return re.compile(rf"\w[\w{marks()}]*")
        case "mixed":
            return re.compile(f"{CHARACTER}|{_spell_spaced_word()}")
        case _:
            return re.compile(rf"{CHARACTER}|[^\s{UNSPACED}]*[^\W{UNSPACED}][^\s{UNSPACED}]*")


# --- shared wording


def ngrams(text: Words, n: int) -> Iterable[tuple[str, ...]]:
    return zip(*(text[i:] for i in range(n)), strict=False)


def common_subsequence(a: Words, b: Words) -> int:
    """Length of the longest common subsequence, by one addition on len(a)-bit integers per word of b (Hyyrö 2004)."""
    where: dict[str, int] = {}
    for i, word in enumerate(a):
        where[word] = where.get(word, 0) | 1 << i
    full = (1 << len(a)) - 1
    rest = full
    for word in b:
        match = rest & where.get(word, 0)
        rest = ((rest + match) | (rest - match)) & full
    return len(a) - rest.bit_count()


def rouge_l(raw: Words, refined: Words) -> float:
    """F1 of the longest common subsequence; 0 if one side has no words, NaN if neither has."""
    if not raw and not refined:
        return float("nan")
    return 2 * common_subsequence(raw, refined) / (len(raw) + len(refined))


def overlap(raw: Words, refined: Words, n: int) -> float:
    """F1 of shared n-grams with multiplicity; NaN if a side has none."""
    a, b = Counter(ngrams(raw, n)), Counter(ngrams(refined, n))
    return 2 * (a & b).total() / (a.total() + b.total()) if a and b else float("nan")


def copied(raw: Words, refined: Words, n: int) -> float:
    """Share of refined's n-grams that occur anywhere in raw; NaN if a side has none."""
    known, found = set(ngrams(raw, n)), list(ngrams(refined, n))
    return sum(g in known for g in found) / len(found) if known and found else float("nan")


def repeated(text: Words, n: int) -> float:
    """rep-n: 1 - (distinct n-grams) / (n-grams); NaN if there are none (unlikelihood training, arXiv:1908.04319)."""
    found = list(ngrams(text, n))
    return 1 - len(set(found)) / len(found) if found else float("nan")
