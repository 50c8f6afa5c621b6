"""Find proper names and quoted texts with a simple English heuristic, to check whether a rewrite kept them.

- A quoted text is up to 100 characters on one line between “ ”, " ", « », „ “ or backticks.
- A name is a run of capitalised words, which may contain of, de, von and the like. A function word that opens the run
  ("In Paris", "The Hague") is not part of it. A single word that opens a sentence or line is a name only if it has a
  capital or digit inside (NASA, GPT-4) or is capitalised mid-sentence elsewhere in the text.

So a one-word name that only ever opens sentences is missed, a headline in Title Case counts as one long name, all
German nouns count, and scripts without capitals yield only quoted texts.
"""

import re

from refinery.text.grammar import FUNCTION_WORDS
from refinery.text.words import find_words, words

_QUOTED = re.compile(r"“([^”\n]{1,100})”|\"([^\"\n]{1,100})\"|«([^»\n]{1,100})»|„([^“\n]{1,100})“|`([^`\n]{1,100})`")
_JOINERS = "'’&.-"
_INSIDE = frozenset("of the de la le du des del da di van von der den".split())
_SIGNPOST = (
    r"(?:Final|Short|Detailed|Given|Step(?:[- ][Bb]y[- ]Step|s)?|Answer|Solution|Result|Explanation|Calculations?)"
)
_SIGNPOSTS = re.compile(rf"\b{_SIGNPOST}(?: {_SIGNPOST})*\b(?=[ *_]*(?:\d+[ *_]*)?(?::|$))", re.MULTILINE)


def strip_signposts(text: str) -> str:
    """Remove headings such as "Final Answer:", which name nobody."""
    return _SIGNPOSTS.sub("", text)


def read(text: str) -> frozenset[tuple[str, ...]]:
    """Every name and quoted text, as words."""
    quoted = [next(group for group in match if group) for match in _QUOTED.findall(text)]
    found = {tuple(_words(piece)) for piece in [*quoted, *_names(text)]}
    return frozenset(found - {()})


def shares(candidate: str, reference: str) -> tuple[float | None, float | None]:
    """Return (recall, precision): the share of one text's names that occur in the other as consecutive words, ignoring
    case; None if the text has no names."""
    return _share(reference, candidate), _share(candidate, reference)


def find_missing(text: str, other: str) -> set[str]:
    """Return the words of a text's names that the other text lacks, in lower case. They are compared whole, but for a
    plural's s: Indiana is not India. Quotation marks alone make no name here, and United States is not new after US."""
    own, others = (_names(re.sub(r'["“”«»„]', " ", each)) for each in (strip_signposts(text), other))
    said, short = {*words(other), *words(other.replace(".", ""))}, re.findall(r"\b[A-Z]{2,}\b", other.replace(".", ""))
    said |= {_abbreviate(name).lower() for name in others} & {name.lower() for name in own if name.isupper()}
    spelt_out = (name for name in own if _abbreviate(name) not in short)
    named = {word for name in spelt_out for word in words(name) if len(word) > 1 and word.isalpha()} - FUNCTION_WORDS
    return {word for word in named if said.isdisjoint((word, f"{word}s", word.removesuffix("s")))}


def _abbreviate(name: str) -> str:
    return "".join(word[0] for word in name.split() if word[0].isupper())


def _share(of: str, within: str) -> float | None:
    found = read(of)
    line = f" {' '.join(_words(within))} "
    return sum(f" {' '.join(name)} " in line for name in found) / len(found) if found else None


def _words(text: str) -> list[str]:
    """Casefolded, without a possessive 's."""
    return [re.sub(r"['’]s$", "", word[0].strip("_").casefold()) for word in find_words(text, _JOINERS)]


def _names(text: str) -> list[str]:
    runs = _runs(text)
    inside = {word for run, opens in runs for word in run[opens:]}
    names = []
    for run, opens in runs:
        while run and run[0].casefold() in FUNCTION_WORDS and not _is_marked(run[0]):
            run, opens = run[1:], False
        certain = len(run) > 1 or (run and (not opens or _is_marked(run[0]) or run[0] in inside))
        if certain and (len(run) > 1 or len(run[0]) > 1):
            names.append(" ".join(run))
    return names


def _is_marked(word: str) -> bool:
    """A capital or digit after the first letter."""
    return any(char.isupper() or char.isdigit() for char in word[1:])


def _runs(text: str) -> list[tuple[list[str], bool]]:
    """Runs of capitalised words, each with whether its first word opens a sentence or line."""
    runs: list[tuple[list[str], bool]] = []
    run: list[str] = []
    waiting: list[str] = []
    opens, end, marked = False, 0, False
    for match in find_words(text, _JOINERS):
        word, gap = match[0].strip("_") or match[0], text[end : match.start()]
        starts = end == 0 or marked or any(mark in gap for mark in "\n.!?:") or gap.endswith((*'“"«„*',))
        marked = starts and word.isdigit()  # "1) Cost of living": the word after a list number opens the sentence
        if run and (starts or gap.strip()):
            runs.append((run, opens))
            run, waiting = [], []
        if word[0].isupper():
            opens = starts if not run else opens
            run, waiting = [*run, *waiting, word], []
        elif run and word in _INSIDE:
            waiting.append(word)
        elif run:
            runs.append((run, opens))
            run, waiting = [], []
        end = match.end()
    return [*runs, (run, opens)] if run else runs
