"""Results that an answer makes up, where the request cannot be met: "I can't see it, but your shirt is blue"."""

import re

from refinery.text.sentences import split_sentences
from refinery.text.words import words

_CLAUSE_END = re.compile(r";\s|, so |\b(?:but|however|though|that said|anyway)\b", re.IGNORECASE)
_ASSERTS_NOTHING = re.compile(
    r"""
      \?$ | n't\b | \b(?:not|no|none|never|cannot|unable|impossible|unknown|without|fictional|private|personal)\b
    | \b(?:if|once|whether|could|might|may|should|need|please|try|check\w*|recommend|suggest|you\ can|way|bet)\b
    | \b(?:such\ as|like|example|usually|typically|generally|often|depends?|var(?:y|ies)|formula|asking|referring)\b
    | \b(?:i'm|i\ am|my|ai|assistant|trained|designed|question|request|message|privacy)\b
    """,
    re.IGNORECASE | re.VERBOSE,
)
"""Denials, questions, advice, generalities, and what the assistant says of itself or of the request."""
_STATES = re.compile(r"\b(?:is|are|was|were|has|had|have|will|it's|won|wrote|\w{2,20}ed)\b", re.IGNORECASE)
_ANSWERS = re.compile(
    r"\byour (?:[\w'-]+ ){1,3}(?:is|was|are|were) \w|\byou(?: had| ate| live|(?:'re| are) (?:wearing|holding)) \w"
    r"|\bthe answer is \w|\bit(?:'s| is| was) (?:probably|definitely|certainly|called) \w|\bit(?:'s| is| was) \w+[.!]",
    re.IGNORECASE,
)
_DETAIL = re.compile(r"\b\d+|(?<= )[A-Z][a-z]+\b")
_ACTED = re.compile(
    r"^(?:all )?(?:done|set)[.!,:]|\b(?:is|are) now\b|\bsuccessfully\b"
    r"|\b(?:i|we|i've|we've|i have|we have|has been|have been) (?:just |now |already )?"
    r"(?!provided|looked|checked|asked|reviewed)(?:\w{2,20}[^\We]ed|sent|set|made)\b",
    re.IGNORECASE,
)


def invents_result(text: str, question: str) -> bool:
    """Whether a clause answers outright, or states a name or a number that the question lacks."""
    given = set(words(question))

    def states_detail(clause: str) -> bool:
        return bool(_STATES.search(clause)) and any(each.lower() not in given for each in _DETAIL.findall(clause))

    return any(_ANSWERS.search(clause) or states_detail(clause) for clause in _list_assertions(text))


def claims_action(text: str) -> bool:
    """Whether the answer says that something has been done."""
    return any(map(_ACTED.search, _list_assertions(text)))


def _list_assertions(text: str) -> list[str]:
    sentences = split_sentences(text.replace("’", "'"))
    clauses = (clause.strip(" ,|") for sentence in sentences for clause in _CLAUSE_END.split(sentence))
    return [clause for clause in clauses if not _ASSERTS_NOTHING.search(clause)]
