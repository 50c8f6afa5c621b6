"""Items that are sorted under labels. A cross-encoder sees that each is there, but not under which label."""

import re
from collections.abc import Sequence
from itertools import islice, pairwise

from refinery.checks.faithfulness.alignment import Passage
from refinery.checks.faithfulness.claims import Doubt, Texts, split_sentences, split_words
from refinery.text.names import FUNCTION_WORDS

_LABELLED_LIST = re.compile(r"[^:,]+: ([^:]+)")
_SEPARATOR = re.compile(r",\s(?:and\s)?|\sand\s")


def find_moved_item(texts: Texts) -> Doubt | None:
    """Return an item of "Fruit: plum, fig" that the response lists with those of another label. One list of them all
    moves none."""
    lists = _read_labelled_lists(texts.reference)
    if not any(len(each) > 1 for each in lists):  # "Skin: red" and "Flesh: soft" sort nothing
        return None
    known = set[str]().union(*lists)
    for sentence in split_sentences(texts.response):
        items = _read_last_items(sentence, known)
        closest = max(lists, key=lambda each: len(each & items))
        if (moved := items - closest) and items != known:
            return Doubt("moved_item", "contradicted", sentence, min(moved))
    return None


def find_borrowed_item(passages: Sequence[Passage]) -> Doubt | None:
    """Return an item that has joined a list of one passage, though the reference has it in another: "Plum, pecan, fig
    and pear are fruit. Pecan is a nut"."""
    whole = _join_words(" ".join(each.reference for each in passages))
    for passage in passages:
        own, said = _join_words(passage.reference), _join_words(passage.response)
        listed = {item for each in split_sentences(passage.reference) for item in _split_items(each)[1:]}
        listed = {item for item in listed if said.count(f" {item} ") == 1}  # else a list of them all may lead in
        for sentence in split_sentences(passage.response):
            items = [item for item in _split_items(sentence) if item and item not in FUNCTION_WORDS]
            beside = (item for pair in pairwise(items) if not listed.isdisjoint(pair) for item in pair)
            if item := next((each for each in beside if f" {each} " not in own and f" {each} " in whole), None):
                return Doubt("moved_item", "contradicted", sentence, item)
    return None


def _join_words(text: str) -> str:
    return f" {' '.join(split_words(text))} "


def _read_labelled_lists(reference: str) -> list[set[str]]:
    matches = filter(None, map(_LABELLED_LIST.fullmatch, split_sentences(reference)))
    return [set(filter(None, _split_items(match[1]))) for match in matches]


def _read_last_items(sentence: str, known: set[str]) -> set[str]:
    """Return the items that end a sentence. Earlier ones may belong to two clauses: "fruit are plum, fig, and pecan and
    acorn are nuts"."""
    parts, items = _split_items(sentence), list[str]()
    while parts and parts[-1] in known:
        items.append(parts.pop())
    before = parts[-1].split() if parts and items else []
    endings = (" ".join(before[start:]) for start in range(len(before)))
    return {*items, *islice(filter(known.__contains__, endings), 1)}


def _split_items(text: str) -> list[str]:
    return [" ".join(split_words(part)).removeprefix("the ") for part in _SEPARATOR.split(text)]
