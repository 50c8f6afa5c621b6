"""Find the traits that set a file's answers apart from an ordinary assistant's. Needs no model."""

import math
import re
from collections import Counter
from functools import cache
from statistics import median

from refinery.checks.answer_kinds import MOST, Answers
from refinery.checks.language import is_english
from refinery.checks.manner import Manner, shows_manner
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.text.words import estimate_words, words

RECURRING = 0.15
"""Share of the answers that must have a word or phrase."""
MAX_MARKERS, PHRASE_WORDS = 8, 5
BRIEF_WORDS = 25
_CLAUSE_END = re.compile(r"[,.!?:;~\n，。！？～]+")
_ORDINARY = re.compile(r"(?:yes|no|sure|however|first|then|also|for example|ja|nein|oui|non|sí|да|нет|ano|ne)$|.*\d")


def find_manner(answers: Answers, *, is_given: bool) -> Manner:
    """`is_given`: the user says that there is one. Brevity and rare words count only then, since a FAQ has them too."""
    traits: list[dict[str, object]] = [{"case": "upper"}, {"case": "lower"}, {"emoji": True}]
    traits += [{"foreign": True}] if is_english(answers.prompts) and not is_english(answers.texts) else []
    traits += [{"words": markers}] if (markers := _find_markers(answers, with_words=is_given)) else []
    shared = {key: value for trait in traits if _is_shared(trait, answers) for key, value in trait.items()}
    lengths = sorted(map(estimate_words, answers.texts))
    if is_given and not shared and median(lengths) <= BRIEF_WORDS:
        shared["max_words"] = math.ceil(1.5 * max(1, lengths[len(lengths) * 9 // 10]))
    return Manner.model_validate(shared)


def _is_shared(trait: dict[str, object], answers: Answers) -> bool:
    manner = Manner.model_validate(trait)
    return answers.share_of(shows_manner(text, manner) for text in answers.texts) >= MOST


def _find_markers(answers: Answers, *, with_words: bool) -> tuple[str, ...]:
    """A catchphrase or a form of address stands between punctuation. The words of a topic are in the prompts too."""
    texts, asked = dict.fromkeys(answers.texts), {word for prompt in answers.prompts for word in words(prompt)}
    times = Counter[str]()
    for text in texts:
        clauses = {clause.strip(" *_\"'()").casefold() for clause in _CLAUSE_END.split(text)}
        markers = {each for each in clauses if 0 < estimate_words(each) <= PHRASE_WORDS}
        markers |= {word for word in words(text) if word not in _read_ordinary_words()} if with_words else set()
        times.update(sorted(each for each in markers - asked if not _ORDINARY.match(each)))
    least = max(3, RECURRING * len(texts))
    return tuple(marker for marker, count in times.most_common(MAX_MARKERS) if count >= least)


@cache
def _read_ordinary_words() -> frozenset[str]:
    sources = SourceSpec(shipped="general_prompts"), SourceSpec(shipped="rehearsal_prompts")
    rows = (outcome.example for source in sources for outcome in read_source(source))
    return frozenset(word for row in rows if row for word in words(row.conversation))
