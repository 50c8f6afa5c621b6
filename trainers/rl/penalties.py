"""Reward penalties computed from the text alone, without a model. Each is in [0, 1], and 0 if nothing is wrong."""

import re
from collections.abc import Iterable, Sequence

from refinery.checks import choice_letter, last_box
from refinery.checks.texts import last_word, letter_places
from refinery.checks.worked.final import read_final_number
from refinery.text import numbers
from refinery.text.words import rouge_l, words

BARE = 5
"""Maximum words for a reference to count as a bare final answer, under rules that read more than one value."""


def overlong(length: int, limit: int, buffer: int) -> float:
    """DAPO's soft overlong punishment (arXiv:2503.14476, Eq 13), in tokens, as a penalty:

    0 up to limit - buffer, then (length - (limit - buffer)) / buffer, and 1 from `limit` on.
    """
    return min(1.0, max(0.0, (length - (limit - buffer)) / buffer))


def places(text: str, answer: str) -> list[tuple[int, int]]:
    """(start, end) of each occurrence of `answer` as whole words, in any case and spacing."""
    pieces = [re.escape(piece) for piece in answer.split()]
    if not pieces:
        return []
    pattern = r"(?<!\w)" + r"\s+".join(pieces) + r"(?!\w)"
    return [match.span() for match in re.finditer(pattern, text, re.IGNORECASE)]


def final_places(check: str, reference: str, text: str) -> list[tuple[int, int]] | None:
    """Return (start, end) of each occurrence in `text` of the final answer of `reference`, which may be a solution.

    The answer is what the rule `check` reads in the reference: its final number, by value; its option letter; else the
    content of its last box; its last word; or the entire reference under `boxed`, `contains` and `exact`. Returns None
    if there is no short answer: a longer text without a box under `math`, `numbers`, `entities` or `tool_call`.
    """
    if check == "number":
        value = read_final_number(reference)
        return None if value is None else numbers.places(text, value)
    if check == "choice":
        letter = choice_letter(reference)
        return None if letter is None else letter_places(text, letter)
    if (box := last_box(reference)) is not None:
        return places(text, box)
    if check == "last_word":
        return places(text, last_word(reference) or "")
    whole = check in ("boxed", "contains", "exact") or len(reference.split()) <= BARE
    return places(text, reference) if whole else None


def answer_places(check: str, reference: str, text: str, question: str) -> list[tuple[int, int]] | None:
    """Like `final_places`, but None if the question contains the answer too: repeating it leaks nothing."""
    return None if final_places(check, reference, question) else final_places(check, reference, text)


def leak(before: int, total: int, share: float, least: int) -> float:
    """Return 1 if the final answer appears too early: within the first `share` of the text, or after fewer than `least`
    tokens of reasoning. `before` of the `total` tokens precede its first occurrence."""
    return float(before < share * total or before < least)


def length_ratio(tokens: int, original: int, inner: tuple[float, float], outer: tuple[float, float]) -> float:
    """0 for tokens / original within `inner`, then linearly up to 1 at `outer`."""
    ratio = tokens / max(1, original)
    low = (inner[0] - ratio) / (inner[0] - outer[0])
    high = (ratio - inner[1]) / (outer[1] - inner[1])
    return min(1.0, max(0.0, low, high))


def repetition(tokens: Sequence[int] | Sequence[str], n: int = 4, free: float = 0.1, full: float = 0.4) -> float:
    """Return (rep - free) / (full - free), clipped, where rep is the share of repeated n-grams; 0 for fewer than two
    n-grams. Repetition raises the mean log-likelihood, and is the main way to game it."""
    found = [tuple(tokens[i : i + n]) for i in range(len(tokens) - n + 1)]
    share = 1 - len(set(found)) / len(found) if found else 0.0
    return min(1.0, max(0.0, (share - free) / (full - free)))


def copied(text: str, original: str, free: float = 0.9) -> float:
    """(ROUGE-L - free) / (1 - free), clipped: how close to a copy of the original; 0 if neither has a word."""
    first, second = words(original), words(text)
    if not first and not second:
        return 0.0
    return max(0.0, (rouge_l(first, second) - free) / (1 - free))


def mentions(text: str, phrases: Iterable[str], given: str) -> float:
    """Return 1 if the text contains one of the phrases (whole words, any case) and `given` (the question and the
    reference) does not. Such a text talks about the task instead of answering."""
    return float(any(places(text, phrase) and not places(given, phrase) for phrase in phrases))


def skipped(text: str, original: str, enough: float = 0.5) -> float:
    """Penalise skipped steps: return 1 - coverage if less than `enough` of the original's numbers remain, else 0.
    Returns 0 if the original has no number."""
    coverage, _ = numbers.shares(text, original, 0.0)
    return 0.0 if coverage is None or coverage >= enough else 1.0 - coverage
