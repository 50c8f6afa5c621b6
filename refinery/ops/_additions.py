"""Cutting from a rewrite what its writer has added: a remark after a comma, a gloss, a sentence of its own."""

import re
from dataclasses import replace

from refinery.ops._claims import Texts, count_changed_words, read_stems, split_sentences

MAX_LOST_SHARE = 1 / 4
"""Of the reference's content words. Where more are gone, new words may be their paraphrase."""
MIN_NEW_WORDS = 3
"""Fewer only join or reword."""
_REMARK = re.compile(r", (?:which|as|because|since|so|thus|thereby|(?!including)[a-z]{3,}ing)\b(?=.*[.!]$)")
_GLOSS = re.compile(r" \([^()\n]+\)")


def cut_additions(texts: Texts) -> str:
    """Return the response without the parts that bring new words and hold none of the reference's alone."""
    wanted, asked = read_stems(texts.reference), read_stems(texts.question)
    lost, _ = count_changed_words(texts)
    if lost > MAX_LOST_SHARE * len(wanted):
        return texts.response
    for part in _list_parts(texts.response):
        shorter = texts.response.replace(part, "", 1)
        gone = read_stems(texts.response) - read_stems(shorter)
        if gone.isdisjoint(wanted) and len(gone - asked) >= MIN_NEW_WORDS:
            texts = replace(texts, response=shorter)
    return texts.response


def _list_parts(response: str) -> list[str]:
    """Return what can go and leave whole sentences, the smaller parts first. Others may lean on the first sentence."""
    sentences = split_sentences(response)
    remarks = [each[found.start() : -1] for each in sentences for found in _REMARK.finditer(each)]
    return [*_GLOSS.findall(response), *remarks, *(f" {each}" for each in reversed(sentences[1:]))]
