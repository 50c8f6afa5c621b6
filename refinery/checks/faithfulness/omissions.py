"""What an English response has left out where a cross-encoder sees no loss, since the rest of the sentence follows."""

import re

from refinery.checks.faithfulness.claims import (
    Doubt,
    Texts,
    rank_sentences,
    read_parted_stems,
    read_stems,
    split_sentences,
)
from refinery.text.markdown import strip_list_marks
from refinery.text.words import count

LEAST_ITEMS, ITEM_WORDS = 3, 3
"""Of a list within a sentence."""
LOST_WORDS, LOST_SHARE = 4, 1 / 3
"""Too much is lost if the response lacks this many content words more than it brings, and this share of them all."""
_ITEM_END = re.compile(r"[,;:]\s|\b(?:and|or)\b")
_ASIDE = re.compile(r"\b(?:namely|for (?:example|instance)|from above|etc|ref)\b", re.IGNORECASE)
"""Neither an item nor a fact."""
_RARELY = re.compile(r"\b(?:sometimes|occasional(?:ly)?|rare(?:ly)?|seldom|at times|in some cases)\b", re.IGNORECASE)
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
