"""How much of the references' wording the responses keep, and how varied each side's wording is.

At most 10,000 rows are drawn, by id. `diff` measures lengths on the same rows.
"""

from collections import Counter
from collections.abc import Iterable, Sequence

import numpy as np

from refinery.diagnostics._numbers import Meanings, Row, exchanges, fraction_row, mean_row, p_value, row, wilson
from refinery.diagnostics._pairs import Pair, Pairs
from refinery.text.words import Words, copied, ngrams, overlap, rouge_l, words

VERSION = 2
NEEDS, USES, LIBRARIES = (), (), ()

MEANINGS: Meanings = {
    "identical": ("share of answers left as they were", "Rows the step did not touch, those that fell back included."),
    "rouge_l": ("ROUGE-L of reference and response", "1 same words in the same order, 0 none in common."),
    "overlap_1": ("shared words (F1)", "High with a low ROUGE-L: the same words in another order."),
    "overlap_2": ("shared 2-grams (F1)", "Short phrases that both answers contain."),
    "overlap_3": ("shared 3-grams (F1)", "Phrases that both answers contain."),
    "overlap_4": ("shared 4-grams (F1)", "Long phrases that both answers contain."),
    "copied_4": ("4-grams of the response copied from the reference", "High: copied rather than put in own words."),
    "distinct_1_change": ("different words over all, change", "Below 0: the responses use fewer different words."),
    "distinct_2_change": ("different 2-grams over all, change", "Below 0: responses repeat phrases more."),
    "distinct_4_change": ("different 4-grams over all, change", "Below 0: responses repeat phrases more."),
    "unigram_js": ("Jensen–Shannon divergence of the words, bits", "0 same word use, 1 no word in common."),
}

LIMIT = 10_000
"""Maximum pairs compared, sampled by id."""

BLOCKS, EXCHANGES = 10, 199
"""Sample blocks for the interval of `distinct`; permutations for the p value of `unigram_js`."""


def measure(pairs: Pairs, *, seed: int = 0) -> list[Row]:
    """Rows of the family "ngram".

    identical: share of pairs that are equal as texts. rouge_l: F1 on the longest common subsequence of words. overlap_1
    to overlap_4: F1 on shared n-grams, counted with multiplicity (ROUGE-n). copied_4: share of the refined text's
    4-grams that occur in its raw text. A pair is left out if a side has no n-gram of that length (n says how many
    count). Then each side as one corpus: distinct_<k> (see `distinct`; its _change is the mean over blocks of rows,
    with their t interval), type_token_ratio (mean per text of distinct words over words), and unigram_js, the
    Jensen-Shannon divergence of the two word distributions in bits (0 equal, 1 no word in common), with a p value from
    swapping raw and refined.

    Words are runs of letters, digits and underscores in lower case, and single characters where a language is written
    without spaces (refinery/text/words.py).
    """
    chosen = pairs.sample(LIMIT, seed)
    x, y = [words(pair.raw) for pair in chosen], [words(pair.refined) for pair in chosen]
    same = [pair.raw == pair.refined for pair in chosen]
    both, n = list(zip(x, y, strict=True)), len(chosen)
    rows = [row("ngram", "identical", sum(same) / n if n else None, n, wilson(sum(same), n))]
    rows.append(fraction_row("ngram", "rouge_l", _values(rouge_l(*p) for p in both)))
    for k in (1, 2, 3, 4):
        rows.append(fraction_row("ngram", f"overlap_{k}", _values(overlap(a, b, k) for a, b in both)))
    rows.append(fraction_row("ngram", "copied_4", _values(copied(a, b, 4) for a, b in both)))
    for k in (1, 2, 4):
        rows += _distinct_rows(x, y, k, seed)
    for side, texts in (("raw", x), ("refined", y)):
        rows.append(fraction_row("ngram", f"type_token_ratio_{side}", _values(_type_token_ratio(t) for t in texts)))
    return [*rows, _unigram_js(x, y, seed)]


def measure_rouge(pairs: Sequence[Pair]) -> Row:
    return fraction_row("ngram", "rouge_l", _values(rouge_l(words(pair.raw), words(pair.refined)) for pair in pairs))


def _distinct_rows(x: Sequence[Words], y: Sequence[Words], k: int, seed: int) -> list[Row]:
    values, total = distinct(x, y, k, seed)
    sides = zip(("raw", "refined"), values, strict=True)
    rows = [row("ngram", f"distinct_{k}_{side}", value, len(x), ngrams=total) for side, value in sides]
    parts = [distinct(x[i::BLOCKS], y[i::BLOCKS], k, seed)[0] for i in range(BLOCKS)]
    changes = np.array([b - a for a, b in parts if a is not None and b is not None])
    change = mean_row("ngram", f"distinct_{k}_change", changes, blocks=len(changes))
    return [*rows, {**change, "n": len(x)}]


def _unigram_js(x: Sequence[Words], y: Sequence[Words], seed: int) -> Row:
    """The permutation test swaps blocks of rows, not single rows, so it needs only the word counts of 64 blocks."""
    value = jensen_shannon(x, y)
    if value is None or len(x) < 8:
        return row("ngram", "unigram_js", value, len(x))
    blocks = min(64, len(x))
    vocabulary: dict[str, int] = {}
    counts = [[Counter(w for text in side[i::blocks] for w in text) for i in range(blocks)] for side in (x, y)]
    for counter in (*counts[0], *counts[1]):
        for word in counter:
            vocabulary.setdefault(word, len(vocabulary))
    tables = np.zeros((2, blocks, len(vocabulary)), dtype=np.float32)
    for table, side in zip(tables, counts, strict=True):
        for line, counter in zip(table, side, strict=True):
            line[[vocabulary[w] for w in counter]] = list(counter.values())
    middle, half = tables.sum((0, 1), dtype=np.float64) / 2, (tables[0] - tables[1]) / 2
    moved = exchanges(blocks, seed, EXCHANGES).astype(np.float32) @ half
    swapped = np.array([_divergence(middle + m, middle - m) for m in moved])
    return row("ngram", "unigram_js", value, len(x), p=p_value(value, swapped), exchanges=EXCHANGES, blocks=blocks)


def distinct(raw: Sequence[Words], refined: Sequence[Words], k: int, seed: int) -> tuple[list[float | None], int]:
    """Return ([share of distinct k-grams in raw, in refined], k-grams counted on each side).

    The share falls as a corpus grows, so longer answers would look less varied just for their length. Both sides are
    therefore read in the same random row order and truncated to the smaller side's number of k-grams.
    """
    order = np.random.default_rng(seed).permutation(len(raw)).tolist()
    sides = [[g for i in order for g in ngrams(texts[i], k)] for texts in (raw, refined)]
    total = min(map(len, sides))
    return [len(set(side[:total])) / total if total else None for side in sides], total


def jensen_shannon(raw: Sequence[Words], refined: Sequence[Words]) -> float | None:
    """Jensen-Shannon divergence in bits of the two corpora's word distributions; None if a side has no words."""
    a, b = (Counter(word for text in side for word in text) for side in (raw, refined))
    if not a or not b:
        return None
    vocabulary = list(a | b)
    return _divergence(*(np.array([c[w] for w in vocabulary], dtype=np.float64) for c in (a, b)))


def _divergence(a: np.ndarray, b: np.ndarray) -> float:
    """Jensen-Shannon divergence of two arrays of counts, in bits."""
    p, q = a / a.sum(), b / b.sum()
    middle = (p + q) / 2
    return max(0.0, float(sum(np.sum(s[s > 0] * np.log2(s[s > 0] / middle[s > 0])) for s in (p, q)) / 2))


def _type_token_ratio(text: Words) -> float:
    return len(set(text)) / len(text) if text else float("nan")


def _values(numbers: Iterable[float]) -> np.ndarray:
    return np.fromiter(numbers, dtype=np.float64)
