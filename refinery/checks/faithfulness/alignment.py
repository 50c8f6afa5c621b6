"""Which sentences of a response stand for which of its reference."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from refinery.checks.faithfulness.claims import SENTENCE_END, Texts, read_parted_stems
from refinery.checks.faithfulness.options import ANNOUNCEMENT, compare_choice, read_choice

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
    old, new = cut_sentences(texts.reference, texts.response), cut_sentences(texts.response, texts.response)
    had, has = list(map(read_parted_stems, old)), list(map(read_parted_stems, new))
    asked = read_parted_stems(texts.request)  # a sentence that restates the question stands for none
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


def cut_sentences(text: str, response: str) -> list[str]:
    """Return pieces that add up to the text. What has no letter, such as "2.", belongs to the next one."""
    sentences, start = [], 0
    for end in (match.end() for match in SENTENCE_END.finditer(text)):
        around = text[max(end - 3, 0) : end + 2]
        is_name = text[end - 1] in ".)" and around in response  # torch.Tensor: a writer runs no sentences together
        if re.search(r"[^\W\d_]", text[start:end]) and not text[end : end + 1].isspace() and not is_name:
            sentences.append(text[start:end])
            start = end
    return [*sentences, text[start:]] if text[start:] else sentences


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
    """A text's last sentence has no white space after it, nor has one that ran into the next."""
    if text[-1].isspace() or text[-1] in "。！？":
        return text
    return text + (gap if text[-1] in ".!?" else "\n")
