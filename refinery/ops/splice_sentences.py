"""Put English texts together from the candidates' sentences that keep their reference's content words.

A long rewrite seldom has no slip, but several rewrites seldom slip in the same sentence. A sentence is usable if it
passes the rule of `faithfulness_filter`'s `word_encoder`, at once or with a few of the reference's words put back.
The new texts are up to four mixtures of usable sentences, from cautious to free, and each candidate's own; the
reference fills the gaps. Word order is not checked, so this step goes before that filter. No model writes anything.
"""

import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice, pairwise

from refinery.checks.markdown import read_list_marks
from refinery.checks.words import common_subsequence, words
from refinery.models.local.entailment import DEFAULT
from refinery.ops._alignment import Passage, align_sentences, cut_sentences, join_passages
from refinery.ops._claims import Texts, apply_rules, read_parted_stems
from refinery.ops._context import Context
from refinery.ops._faithfulness import CHECK_VERSION, find_checked_form, read_texts, suits_entailment
from refinery.ops._options import compare_choice, read_choice, remove_choice
from refinery.ops._phrases import MIN_CONTEXT, Replacement, list_replacements
from refinery.ops._row import RowParams, candidates_of, settle
from refinery.ops._word_changes import ENCODER, WordChanges, compare_words
from refinery.params import EncoderName
from refinery.records import Example, Outcome

VERSION = 4 + CHECK_VERSION
PRICES = (32, 12, 5, 1)
"""The reworded words that one changed content word must be worth, from the most cautious text to the freest."""
MAX_REVERTED = 3
REPEATED_WORDS = 6
"""Content words that two passages in a row share, if one says the other again."""
_GOES_ON = re.compile(r"(?:Additionally|Also|In addition|Furthermore|Moreover|In contrast|On the other hand),")


class Params(RowParams):
    word_encoder: EncoderName = ENCODER
    """As in `faithfulness_filter`."""
    cross_encoder: EncoderName = DEFAULT
    """Only its vocabulary is read, to tell a typo from a word."""


@dataclass(frozen=True, slots=True)
class Piece:
    start: int
    """In the reference."""
    passage: Passage
    rewording: float = 0.0
    distance: float = 0.0


async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
    """The new texts stand before the given candidates; the first becomes the response.

    scores: `spliced` (how many are new). Reason of a row that is left as it is: nothing_spliced.
    """
    given = candidates_of(example)
    read = {text: read_texts(example, text) for text in given}
    usable = [texts for text, texts in read.items() if _can_be_cut(text, texts)]
    drafts = {texts: await _cut_pieces(remove_choice(texts), params, ctx) for texts in usable}
    if spliced := [text for text in dict.fromkeys(_list_texts(drafts)) if text not in given]:
        return settle(example, spliced[0], [*spliced, *given], {"spliced": len(spliced)})
    return settle(example, example.response, example.candidates, {}, "nothing_spliced")


def _can_be_cut(text: str, texts: Texts) -> bool:
    """Reasoning, code, a calculation and the case for another option hold only as a whole."""
    is_prose = texts.response.strip() == text.strip() and not find_checked_form(texts.reference)
    return is_prose and suits_entailment(texts) and not compare_choice(texts)


def _list_texts(drafts: Mapping[Texts, Sequence[Piece]]) -> Iterator[str]:
    pooled = [piece for pieces in drafts.values() for piece in pieces]
    leads = {texts: _read_lead(texts) for texts in drafts}
    first_lead = next(filter(None, leads.values()), "")
    paths = [(texts, first_lead, _choose_path(pooled, price)) for texts in islice(drafts, 1) for price in PRICES]
    paths += [(texts, leads[texts], _choose_path(pieces, 0)) for texts, pieces in drafts.items()]
    for texts, lead, path in paths:
        old, new = [each.reference for each in path], [each.response for each in path]
        if new != old and _count_repeats(new) <= _count_repeats(old):
            yield join_passages([Passage("", lead), *path], replace(texts, response=texts.reference)).response


def _count_repeats(passages: Sequence[str]) -> int:
    """An opening that takes up the question may already have said the next sentence."""
    shared = (read_parted_stems(first) & read_parted_stems(second) for first, second in pairwise(passages))
    return sum(len(stems) >= REPEATED_WORDS for stems in shared)


def _read_lead(texts: Texts) -> str:
    """Return a sentence that names the option in full, such as "The answer is B, holly.", or ""."""
    lead, choice = texts.response.removesuffix(remove_choice(texts).response), read_choice(texts)
    is_sentence = lead != texts.response and lead.startswith("The") and lead.rstrip().endswith(".")
    if not (is_sentence and choice):
        return ""
    after_letter = re.split(rf"(?i)\b{choice.letter}\b", lead, maxsplit=1)[-1]
    return lead if choice.text.lower() in after_letter.lower() else ""


async def _cut_pieces(texts: Texts, params: Params, ctx: Context) -> list[Piece]:
    """Return the reference's sentences, and the response's passages that may stand for them."""
    vocabulary, embed = await ctx.read_vocabulary(params.cross_encoder), partial(ctx.embed, params.word_encoder)
    compare = partial(compare_words, request=texts.request, vocabulary=vocabulary, embed=embed)
    pieces, start = [], 0
    for passage in align_sentences(texts):
        if not (old := passage.reference):
            continue
        if _fits_in(passage, start):
            new, changes = await _revert_doubted(passage, partial(compare, is_opening=start == 0))
            if not (changes.doubt or apply_rules(replace(texts, reference=old, response=new), are_alone=False)):
                spaced = Passage(old, new.strip() + old[len(old.rstrip()) :])
                pieces.append(Piece(start, spaced, _measure_rewording(spaced), changes.distance))
        for sentence in cut_sentences(old, texts.response):
            pieces.append(Piece(start, Passage(sentence, sentence)))
            start += len(sentence)
    return pieces


async def _revert_doubted(
    passage: Passage, compare: Callable[[Passage], Awaitable[WordChanges]]
) -> tuple[str, WordChanges]:
    """Return the response with the reference's wording at each doubted word, as far as that fits."""
    changes = await compare(passage)
    for _ in range(MAX_REVERTED):
        if not changes.doubt or not (phrase := _find_phrase(passage, changes.doubt.detail)):
            break
        passage = replace(passage, response=phrase.revert(passage.response))
        changes = await compare(passage)
    return passage.response, changes


def _find_phrase(passage: Passage, word: str) -> Replacement | None:
    """One word is swapped, put back or taken out. Around a longer phrase the grammar has often changed."""
    for each in list_replacements(passage):
        old, new = words(each.reference), words(each.response)
        is_in_place = len(old) == len(new) == 1 or (len(old + new) == 1 and each.context >= MIN_CONTEXT)
        if each.is_reversible and is_in_place and word in old + new:
            return each
    return None


def _fits_in(passage: Passage, start: int) -> bool:
    """Whether it can stand between another text's sentences."""

    def read_frame(text: str) -> tuple[object, ...]:
        is_open = text.rstrip().endswith((":", ",", ";", "..."))
        goes_on = start == 0 and bool(_GOES_ON.match(text))
        return read_list_marks(text), text.count("(") - text.count(")"), text.count('"') % 2, is_open, goes_on

    return bool(passage.response) and read_frame(passage.reference) == read_frame(passage.response)


def _choose_path(pieces: Sequence[Piece], price: float) -> list[Passage]:
    """Return the way through the whole reference that has the most rewording, less `price` times its distance."""
    best: dict[int, tuple[float, list[Passage]]] = {0: (0.0, [])}
    for piece in sorted(pieces, key=lambda each: each.start):
        (total, path), end = best[piece.start], piece.start + len(piece.passage.reference)
        total += piece.rewording - price * piece.distance
        if end not in best or total > best[end][0]:
            best[end] = total, [*path, piece.passage]
    return best[max(best)][1]


def _measure_rewording(passage: Passage) -> float:
    """The words that are lost, brought or moved; a mended comma counts for half of one."""
    old, new = words(passage.reference), words(passage.response)
    return len(old) + len(new) - 2 * common_subsequence(old, new) + (passage.reference != passage.response) / 2
