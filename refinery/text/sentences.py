"""Where sentences end. A line break always ends one; within a line sentencex decides, by its rules for English, which
also know other scripts' full stops."""

import re
from collections.abc import Iterator
from itertools import pairwise

from sentencex import get_sentence_boundaries

from refinery.text.markdown import find_list_marks, strip_list_marks
from refinery.text.words import find_words

_UNSPACED_STOPS = "。！？"
_STOP = re.compile(rf"[.!?…।؟۔։።{_UNSPACED_STOPS}]")
_CLOSING = r"\"'”’»«“)\]）」』*_`"
_HIDDEN = re.compile(rf"[^\S ]|(?!(?<=\w)['’_]\w)[{_CLOSING}‘„(\[（「『\ud800-\udfff]")
"""sentencex ends no sentence within quotes or brackets, though a whole answer may stand in them. Some other spaces
make it panic."""
_FINISHED = re.compile(rf"{_STOP.pattern}[{_CLOSING}]*+\s*+\Z")
_ABBREVIATION = re.compile(r"\b(?:[Aa]pprox|max|incl|excl|[Vv]ol|[Tt]el|est)\.\Z")
"""Those that sentencex lacks."""
_MAY_GO_ON = re.compile(rf"(?:[{_CLOSING}]|\b[^\W\d]{{1,3}}\.)\Z")
"""In lower case: "Why?" she asked, or 2 lbs. of flour."""
_COUNTED = re.compile(r"\b\d{1,2}\.\s+\Z")
_GAP = re.compile(rf"[{_CLOSING}]*+(?:\[\d+\])*+\s++")
_UNSPACED_GAP = re.compile(r"[”’）」』]*\s*")


def cut_sentences(text: str) -> list[str]:
    """Return pieces that add up to the text: each sentence with its list mark and the white space after it."""
    return [text[start:end] for start, end in pairwise([0, *_find_starts(text), len(text)]) if text]


def split_sentences(text: str) -> list[str]:
    """Return the sentences that have a word, without list marks and the white space around them."""
    return [each.strip() for each in cut_sentences(strip_list_marks(text)) if any(find_words(each))]


def is_finished(sentence: str) -> bool:
    """Whether it ends in a full stop, a question mark or the like."""
    return _FINISHED.search(sentence) is not None


def keep_whole_sentences(text: str) -> str:
    """Return the text up to the end of its last finished sentence, or "". A small number before the cut may be an
    ordinal or count an item, so it finishes none."""
    sentences = cut_sentences(text.rstrip())
    while sentences and (not is_finished(sentences[-1]) or _COUNTED.search(sentences[-1])):
        sentences.pop()
    return "".join(sentences).rstrip()


def _find_starts(text: str) -> Iterator[int]:
    """Yield the offsets of all sentences but the first."""
    marks = {mark.line_start: mark.end for mark in find_list_marks(text)}
    lines = [line for line in re.finditer(r"[^\r\n]+", text) if not line[0].isspace()]
    for number, line in enumerate(lines):
        if number:
            yield line.start()
        start = marks.get(line.start(), line.start())
        yield from (start + offset for offset in _find_starts_in_line(text[start : line.end()].rstrip()))


def _find_starts_in_line(line: str) -> list[int]:
    if not _STOP.search(line, 0, len(line) - 1):
        return []
    starts, is_lower_case = [], line[0].islower()
    for boundary in get_sentence_boundaries("en", _HIDDEN.sub(" ", line)):
        end = boundary["start_index"] + len(boundary["text"].rstrip())
        gap = (_UNSPACED_GAP if line[end - 1] in _UNSPACED_STOPS else _GAP).match(line, end)
        if not gap or gap.end() == len(line):  # ASP.NET
            continue
        before = line[max(end - 8, 0) : gap.end()].rstrip()
        goes_on = line[gap.end()].islower() and not is_lower_case and _MAY_GO_ON.search(before)
        if not goes_on and not _ABBREVIATION.search(before):
            starts.append(gap.end())
    return sorted(set(starts))
