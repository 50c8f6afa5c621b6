"""Offer each English rewrite again with its reference's own words, where it has swapped or added one.

A writer's slips are often of that kind, "native" for "endemic", and entailment overlooks them. The new text keeps how
the rewrite has built its sentences, its everyday synonyms, and the spellings that it has mended. This step goes before
`faithfulness_filter`, whose `keep: closest` prefers that text. No model writes anything.
"""

from refinery.checks.words import words
from refinery.ops._alignment import Passage, align_sentences
from refinery.ops._claims import Texts, read_stems, split_words
from refinery.ops._content_words import read_senses
from refinery.ops._context import Context
from refinery.ops._faithfulness import read_texts, suits_entailment
from refinery.ops._options import remove_choice
from refinery.ops._phrases import MIN_CONTEXT, Replacement, list_replacements
from refinery.ops._row import RowParams, candidates_of, settle
from refinery.ops._spelling import find_respellings
from refinery.records import Example, Outcome

VERSION = 5


class Params(RowParams):
    pass


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """Each new text stands before the candidate that it was made of; the first candidate becomes the response.

    scores: `restored` (the indices of the new texts). Reason of a row that is left as it is: nothing_replaced.
    """
    given = candidates_of(example)
    pairs = ((_restore_text(text, read_texts(example, text)), text) for text in given)
    candidates = list(dict.fromkeys(text for pair in pairs for text in pair))
    if restored := [index for index, text in enumerate(candidates) if text not in given]:
        return settle(example, candidates[0], candidates, {"restored": restored})
    return settle(example, example.response, example.candidates, {}, "nothing_replaced")


def _restore_text(text: str, texts: Texts) -> str:
    """Reasoning and the option's letter, which precede the passages, stay as they are."""
    for passage in align_sentences(remove_choice(texts)) if suits_entailment(texts) else []:
        if passage.response:
            text = _restore_passage(passage).join(text.rsplit(passage.response, 1))
    return text


def _restore_passage(passage: Passage) -> str:
    text = passage.response
    for each in reversed(list(filter(_fits_back, list_replacements(passage)))):
        text = each.revert(text)
    return text


def _fits_back(replacement: Replacement) -> bool:
    """Only in the place of one content word, or of a guess at an abbreviation. With more words or none, the grammar
    around them has often changed."""
    old, new = replacement.reference, replacement.response
    is_mended = bool(find_respellings(split_words(old), split_words(new)))
    is_one_word = len(words(new)) == len(read_stems(new)) == 1
    is_spelt_out = old.isupper() and bool(read_stems(new))
    is_in_place = len(words(old)) == 1 or replacement.context >= MIN_CONTEXT
    is_synonym = read_senses(old) == read_senses(new)
    fits = (is_one_word or is_spelt_out) and is_in_place and replacement.is_reversible
    return fits and not is_mended and not is_synonym
