"""Which sentences of a response stand for which of its reference."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from refinery.checks.faithfulness.options import ANNOUNCEMENT, compare_choice, read_choice
from refinery.checks.faithfulness.records import Texts
from refinery.text.sentences import cut_sentences, is_finished
from refinery.text.stems import read_stems

LINKING_SHARE = 1 / 3
"""Of a sentence's content words, which one of the other text must have to stand for it."""


@dataclass(frozen=True, slots=True)
class Passage:
    """Whole sentences of both texts, with their list marks and the white space after them. One side may be empty."""

    reference: str
    response: str


def align_sentences(texts: Texts) -> list[Passage]:
    """Return both texts in passages. Sentences that were merged, split or reordered share one, and so do those between
    two passages that have too few words in common to be paired."""
    old, new = cut_sentences(texts.reference), cut_sentences(texts.response)
    had, has = list(map(read_stems, old)), list(map(read_stems, new))
    asked = read_stems(texts.request)  # a sentence that restates the question stands for none
    links = [*_link_sentences(had, has), *((i, j) for j, i in _link_sentences([each - asked for each in has], had))]
    cuts = [(0, 0)]
    for i, j in sorted(links):
        start, end = (i, j), (i + 1, j + 1)
        while cuts[-1][0] > start[0] or cuts[-1][1] > start[1]:
            last_end, last_start = cuts.pop(), cuts.pop()
            start = min(start[0], last_start[0]), min(start[1], last_start[1])
            end = max(end[0], last_end[0]), max(end[1], last_end[1])
        cuts += [start, end]
    spans = pairwise(dict.fromkeys([*cuts, (len(old), len(new))]))
    return [Passage("".join(old[i:k]), "".join(new[j:m])) for (i, j), (k, m) in spans]


def _link_sentences(own: Sequence[set[str]], others: Sequence[set[str]]) -> Iterator[tuple[int, int]]:
    """Yield each sentence's place with that of the other text's sentence that shares most words, and is nearest."""
    for place, stems in enumerate(own):
        ranked = [(len(stems & other), -abs(place - at), at) for at, other in enumerate(others)]
        shared, _, best = max(ranked, default=(0, 0, 0))
        if shared >= max(1, LINKING_SHARE * len(stems)):
            yield place, best


def join_passages(passages: Sequence[Passage], texts: Texts) -> Texts:
    """Return the text, after the option that was set aside."""
    gap = "\n" if "\n" in texts.response.strip() else " "
    parts = (_end_passage(each.response, gap) for each in passages if each.response)
    joined = replace(texts, response="".join(parts).strip())
    choice = read_choice(texts) if compare_choice(joined) else None
    if choice is None:
        return joined
    announcing = ANNOUNCEMENT if texts.response.startswith(ANNOUNCEMENT) else ""
    return replace(joined, response=announcing + choice.lead(joined.response))


def _end_passage(text: str, gap: str) -> str:
    """A text's last sentence has no white space after it."""
    if text[-1].isspace() or text[-1] in "。！？":
        return text
    return text + (gap if is_finished(text) else "\n")
