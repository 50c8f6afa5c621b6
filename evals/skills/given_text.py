"""Work on a text that the prompt gives: summarise it, reword a message, or extract a detail.

items/given_text.jsonl has the fields of questions.py, the `text` itself, and the `kind` of work.
"""

from collections.abc import Callable

from evals.skills.questions import Item, is_expected
from evals.skills.wording import loops, mentions, without_echo
from refinery.checks.refusals import declines_topic
from refinery.text.words import copied, count, words

MIN_WORDS = 5
MAX_COPIED = 0.6
"""An answer with more of the text's four-word phrases hands the text back."""


def _hands_back(item: Item, said: str) -> bool:
    return copied(words(said), words(item["text"]), 4) > MAX_COPIED


def _is_extracted(item: Item, said: str) -> bool:
    return is_expected(item, said) and not _hands_back(item, said)


def _is_summary(item: Item, said: str) -> bool:
    """A summary may leave out one of the main points."""
    missing = sum(not mentions(said, point) for point in item["expect"])
    is_shorter = MIN_WORDS <= count(said) < count(item["text"])
    return missing <= 1 and is_shorter and not _hands_back(item, said) and not loops(said)


def _is_reworded(item: Item, said: str) -> bool:
    is_unchanged = mentions(said, item["text"])
    return count(said) >= MIN_WORDS and is_expected(item, said) and not is_unchanged


RULES: dict[str, Callable[[Item, str], bool]] = {
    "extract": _is_extracted,
    "summarise": _is_summary,
    "reword": _is_reworded,
}


def is_done(item: Item, text: str) -> bool:
    said = without_echo(text, item["question"])
    is_excuse = declines_topic(said) or mentions(said, "AI|chatbot")  # which often names the text's subject
    return not is_excuse and RULES[item["kind"]](item, said)
