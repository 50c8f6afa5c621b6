"""Tell apart texts whose embeddings are near only because they share a passage, an instruction or earlier turns."""

from collections import Counter
from collections.abc import Sequence

from refinery.text.sentences import cut_sentences

LONG = 200
"""Characters of shared sentences from which they are taken for a passage, even if they fill no whole line."""


def without_shared(texts: Sequence[str]) -> list[str] | None:
    """Return the texts without the sentences that all of them have or, failing that, most of them. None if they share
    no whole line and no long passage: the embeddings then saw the difference.

    A text of which nothing is left is "". So is one that adds only a word or two to such a text.
    """
    split = [[[each.strip() for each in cut_sentences(line)] for line in text.split("\n")] for text in texts]
    counts = Counter(sentence for lines in split for sentence in {each for line in lines for each in line})
    for least in (len(texts), len(texts) // 2 + 1):
        shared = {sentence for sentence, count in counts.items() if count >= least}
        fills_line = any(len(lines) > 1 and any(line and shared.issuperset(line) for line in lines) for lines in split)
        if fills_line or sum(map(len, shared)) >= LONG:
            left = ([" ".join(each for each in line if each not in shared) for line in lines] for lines in split)
            rests = ["\n".join(filter(None, lines)) for lines in left]
            return ["" if _is_slight(rest) else rest for rest in rests] if "" in rests else rests
    return None


def _is_slight(text: str) -> bool:
    return text.isascii() and len(text.split()) < 3 and "?" not in text
