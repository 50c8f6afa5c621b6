"""Surface rules on a text: its last word, its last \\boxed{...}, the option letter it chooses."""

import re
import unicodedata
from collections.abc import Hashable
from functools import lru_cache

from refinery.text.bare_words import bare_words, is_glued, split_glued
from refinery.text.numbers import NUMBER, last_number, ungroup_digits
from refinery.text.sentences import cut_sentences
from refinery.text.words import UNSPACED, is_unspaced, marks


def exact(text: str) -> str | None:
    """Return the text in NFC with white space collapsed; None if nothing is left. Spaces next to a character of a
    language without spaces are removed: a line break in Chinese separates nothing."""
    plain = " ".join(unicodedata.normalize("NFC", text).split())
    if is_unspaced(plain):
        plain = re.sub(rf"(?<=[{UNSPACED}])[ \u200b]+|[ \u200b]+(?=[{UNSPACED}])", "", plain)
    return plain or None


def is_within(wanted: tuple[str, ...], found: tuple[str, ...]) -> bool:
    """Whether the words `wanted` occur consecutively in `found`."""
    size = len(wanted)
    return any(found[i : i + size] == wanted for i in range(len(found) - size + 1))


# --- the last word

_CLOSING = re.compile(
    r"(?:です|でした|である|であった|でございます|だった|になります|となります|(?<![ぁ-ん])だ)[ねよ]*$"
    r"|[的了吧啊呢哦呀]$|(?:입니다|이에요|예요|이다|이었습니다|였습니다)$"
    r"|(?:นะ)?(?:ครับ|ค่ะ|คะ|จ้ะ|จ้า)$|(?:ဖြစ်ပါတယ်|ဖြစ်ပါသည်|ဖြစ်သည်|ပါတယ်)$"
)
"""Sentence endings that follow the last content word in Japanese, Chinese, Korean, Thai and Burmese: "it is", "sir"."""
_NOT = ("不", "没", "沒", "非", "无", "無", "未", "ไม่", "ບໍ່", "មិន", "မ")
"""Negation prefixes."""


def last_word(text: str) -> str | None:
    """Return the last word, without polite sentence endings. In a language without spaces, return everything after the
    preceding punctuation; `same_ending` compares such texts."""
    found = bare_words(text)
    if not found or not is_glued(found[-1]):
        return found[-1] if found else None
    parts = [part for word in found for part in re.split(rf"[^\w%.\-{marks()}]+", word) if part]
    return next((left for part in reversed(parts) if (left := _CLOSING.sub("", part))), parts[-1])


def same_ending(found: str, wanted: str) -> bool:
    """Whether two `last_word` values match. In languages without spaces: whether one ends with the other, with no
    negation before it."""
    if found == wanted or not (is_unspaced(found) or is_unspaced(wanted)):
        return found == wanted
    short, long = sorted((split_glued(found), split_glued(wanted)), key=len)
    rest = "".join(long[: -len(short)])
    return bool(short) and long[-len(short) :] == short and not rest.endswith(_NOT)


# --- boxes


_BETWEEN_BOXES = re.compile(
    r"(?:[\s$,;]|\\[()\[\],;]|\\q?quad|\\text\{|\}|\b(?:and|or)\b|\b[a-z](?:_\{?\d\}?)? ?=){1,20}"
)
"""What stands between the boxes of one answer: \\boxed{2} or x = \\boxed{3}."""


def last_box(text: str) -> str | None:
    """Return the content of the last \\boxed{...} with balanced braces; None if there is none or it never closes.

    Boxes with only a comma, "and" or "or" between them are one answer, and their contents are joined by commas.
    """
    contents: list[str] = []
    following = len(text)
    for opening in reversed(list(re.finditer(r"\\boxed\s*\{", text))):
        end = _closing_brace(text, opening.end(), following)
        between = "" if end is None else text[end + 1 : following]
        if end is None or (contents and not (_BETWEEN_BOXES.fullmatch(between) and re.search(",|and|or", between))):
            break
        contents.append(text[opening.end() : end])
        following = opening.start()
    return ", ".join(dict.fromkeys(reversed(contents))) if contents else None


def _closing_brace(text: str, start: int, stop: int) -> int | None:
    depth, i = 1, start
    while i < stop:
        if text[i] == "\\":  # \{ and \\ are not braces
            i += 2
            continue
        depth += {"{": 1, "}": -1}.get(text[i], 0)
        if depth == 0:
            return i
        i += 1
    return None


def box_value(content: str) -> Hashable | None:
    """Strip formatting from a box's content; return (value, is_percent) if it is one number. 1\\frac{1}{2} and 1 1/2
    are 3/2."""
    text = re.sub(r"\\(?:left|right|displaystyle|,|!|;|:)|\\?\$", "", ungroup_digits(content))
    text = re.sub(r"\\[dt]frac", r"\\frac", text)
    text = re.sub(r"\\(?:text|mathrm|mathbf)\{([^{}]*)\}", r"\1", text)
    text = re.sub(r"\\frac\s*([0-9])\s*([0-9])", r"\\frac{\1}{\2}", text)
    text = " ".join(text.split()).rstrip(". ").replace("−", "-")
    joined = re.sub(r"(?<![0-9]) | (?![0-9])", "", text)  # 3 4 is not 34
    mixed = re.sub(r"^([-+]?[0-9]+)\\frac\{([0-9]+)\}\{([0-9]+)\}", r"\1 \2/\3", joined)
    for each in (text, mixed):
        if NUMBER.fullmatch(each) and not re.search(r"[.,] ", text):
            return last_number(each)
    return joined or None


# --- letters

LETTERS = "ABCDE"
_GO_ON = r"(?:because|since|as|or|and)\b"
_NOT_WRONG = r"(?![)\].:*]*\s+is\s+(?:wrong|incorrect|false|not)\b)"


@lru_cache(maxsize=64)
def _letter_rules(letters: str) -> tuple[re.Pattern[str], re.Pattern[str], re.Pattern[str], re.Pattern[str]]:
    """Return regexes for an option letter: (after "answer", at the start, standalone, a second one next to it).

    "A" and "I" before a lowercase word are the article and the pronoun, not options.
    """
    words = "".join(letter for letter in letters if letter in "AI")
    plain = "".join(letter for letter in letters if letter not in words)
    either = [rf"[{plain}](?![\w'’])"] if plain else []
    either += [rf"[{words}](?![\w'’])(?!\s+(?!{_GO_ON})[a-z])"] if words else []
    letter = f"(?:{'|'.join(either)})"
    tagged = rf"\\boxed\{{([{letters}])\}}|<answer>\s*\(?([{letters}])\)?\s*</answer>"
    answered = rf"(?i:\banswer\b(?:\s{{1,20}}is)?)[\s*]{{0,20}}:?[\s*(\[{{]{{0,20}}(?P<letter>{letter})|{tagged}"
    leading = rf"\s*[(\[*]*(?P<letter>[{letters}])[)\].:*]{_NOT_WRONG}"
    standalone = rf"(?<![\w'’])(?<!not )(?<!nor )({letter}){_NOT_WRONG}"
    beside = rf"[)\]}}*.:\s]*(?:,|/|&|\bor\b|\band\b)\s*(?:option\s+)?[(\[{{*]*[{letters}](?![\w'’])"
    return re.compile(answered), re.compile(leading), re.compile(standalone), re.compile(beside)


def letter_places(text: str, letter: str, letters: str = LETTERS) -> list[tuple[int, int]]:
    """Return (start, end) of each standalone `letter` in `text`; the article in "A remedy" does not count."""
    return [match.span(1) for match in _letter_rules(letters)[2].finditer(text) if match[1] == letter]


def choice_letter(text: str, letters: str = LETTERS) -> str | None:
    """Return the one option among `letters` that `text` chooses, or None.

    Tried in this order: the text is a letter ("b", "(B)"); the last "answer is B", "answer: B", \\boxed{B} or
    <answer>B</answer>; a leading "B)" or "B."; the only standalone letter. The last two skip a letter that "is wrong".
    A second letter next to the one found ("the answer is B or C") gives None. If several letters lead lines or
    sentences, the text is reviewing the options: the result is the single letter named after the last of them, else the
    only one that "is right".
    """
    alone = text.strip().strip("()[]{}*.:$ ")
    if len(alone) == 1 and alone.upper() in letters:
        return alone.upper()
    answered, leading, standalone, beside = _letter_rules(letters)
    found = [*answered.finditer(text)][-1:]
    leads = [] if found else [*_list_rules(letters)[0].finditer(text)]
    if len({match["letter"] for match in leads}) > 1:
        return _conclusion(text, leads[-1].end(), letters)
    found = found or [match for match in [leading.match(text)] if match]
    if found:
        (last,) = found
        settled = last["letter"] or next(group for group in last.groups() if group)
        return None if beside.match(text, last.end()) else settled
    different = set(standalone.findall(text))
    return different.pop() if len(different) == 1 else None


@lru_cache(maxsize=64)
def _list_rules(letters: str) -> tuple[re.Pattern[str], re.Pattern[str]]:
    """Return regexes for (a letter that leads a line or sentence, a letter that is called right)."""
    lead = rf"(?:^|(?<=[.!?])\s)[ \t]{{0,20}}[-•(\[*]*(?P<letter>[{letters}])[)\].:*]"
    right = (
        rf"(?<![\w'’])(?<!\bor )(?<!\bnor )(?<!\band )([{letters}])[)\].:*]*\s+is\s+(?:the\s+)?(?:right|correct)"
        r"(?:\s+(?:one|answer|option|choice))?(?=[*\s]*(?:[.!;]|$|(?:because|since)\b))"
    )
    return re.compile(lead, re.MULTILINE), re.compile(right, re.MULTILINE)


def _conclusion(text: str, after: int, letters: str) -> str | None:
    """Return the choice of a text that reviews the options; the last option begins before `after`."""
    later = "".join(cut_sentences(text[after:])[1:])
    named = set(_letter_rules(letters)[2].findall(later))
    named = named or set(_list_rules(letters)[1].findall(text))
    return named.pop() if len(named) == 1 else None
