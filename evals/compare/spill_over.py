"""Count the everyday questions that a model answers in the form of its task."""

import re
from collections import Counter
from collections.abc import Callable, Sequence

from evals.compare.items import Panel
from evals.compare.outcomes import SpillOver
from refinery.checks import calls, formats
from refinery.checks.answer_kinds import LABEL_WORDS
from refinery.text.words import ngrams, words

MIN_COUNT = 3
"""More such answers than the reference model gives; fewer may be chance."""
MAX_REFERENCES = 2000
SENTENCE_WORDS = 5
"""A reference this long is not given by chance. A FAQ's answers recur in its tests, and would pass for labels."""
_IDENTIFIER = re.compile(r"\W*[^\W_]+(?:_[^\W_]+)+\W*")


def find_spill_over(everyday: Panel, domain: Sequence[Panel], model: str, reference: str) -> SpillOver | None:
    """Return the commonest form among the model's wrong answers, if the reference model rarely gives it."""
    targets = [target for panel in domain for target in panel.targets[:MAX_REFERENCES]]
    counts = {
        form: [sum(map(has_form, everyday.wrong_answers.get(arm, ()))) for arm in (model, reference)]
        for form, has_form in _forms_of(targets).items()
    }
    form = max(counts, key=lambda name: counts[name][0] - counts[name][1])
    own, usual = counts[form]
    return SpillOver(form, own, len(everyday.items)) if own - usual >= MIN_COUNT else None


def _forms_of(references: Sequence[str]) -> dict[str, Callable[[str], bool]]:
    """No everyday question asks for an identifier, a call or JSON, so these count even where the task is unknown."""
    worded = [tuple(words(reference)) for reference in references]
    is_closed_set = len(set(worded)) <= len(worded) / 2
    labels = {said for said in worded if is_closed_set and 0 < len(said) <= LABEL_WORDS}
    sentences = {said for said in worded if len(said) >= SENTENCE_WORDS}
    phrases = Counter(phrase for said in worded for phrase in set(ngrams(said, 3)))
    stock = {phrase for phrase, times in phrases.items() if times > max(2, len(worded) / 2)}
    return {
        "one of the task's answers": lambda text: tuple(words(text)) in sentences,
        "a label": lambda text: tuple(words(text)) in labels or _IDENTIFIER.fullmatch(text) is not None,
        "a function call": lambda text: calls.read(text) is not None,
        "JSON": lambda text: formats.json_value(text) is not None,
        "the wording of the training rows": lambda text: not stock.isdisjoint(ngrams(words(text), 3)),
    }
