"""Whether a response says what its reference says. `check_text` decides; import from here alone.

check.py        the order: rules, then entailment or a judge
settings.py     the keys
records.py      the texts of a row, and a doubt about them
rules.py        what needs no model: certain faults, and doubts for the reader
layout.py       lists, tables, code and closing lines; the order of steps, and the places of cells
leaks.py        words that speak to the reference ("I agree")
options.py      the letter of an answer to a question with options
statements.py   a text's statements, each with its context
claims.py       which statements must follow from which
entailment.py   whether they do, by one or two cross-encoders
judge.py        a model's verdict
known_pairs.py  what a model is tried on before it judges
support.py      a written question and its answer against their passage
alignment.py    which sentences stand for which, so that `restore_sentences` can put one back

Before adding a rule, count the verdicts that it changes on rows that it was not written for: tests/bench/rules.py.
"""

from refinery.checks.faithfulness.alignment import Passage, align_sentences, join_passages
from refinery.checks.faithfulness.check import (
    CHECK_VERSION,
    are_english,
    ask_judge,
    check_entailment,
    check_rules,
    check_text,
    has_judge,
    score_judge,
)
from refinery.checks.faithfulness.judge import write_request
from refinery.checks.faithfulness.known_pairs import KNOWN_PAIRS, KNOWN_SOLUTIONS, MIN_JUDGE_RIGHT
from refinery.checks.faithfulness.layout import Part, find_changed_layout
from refinery.checks.faithfulness.leaks import find_leak, find_pointer
from refinery.checks.faithfulness.options import ANNOUNCEMENT, read_choice, remove_choice, restore_choice
from refinery.checks.faithfulness.records import Checked, Doubt, Leeway, Texts, read_texts
from refinery.checks.faithfulness.rules import (
    count_changed_words,
    find_changed_negation,
    find_echo,
    find_lost_name,
    find_lost_number,
    find_new_name,
    find_new_number,
)
from refinery.checks.faithfulness.settings import Faithfulness
from refinery.checks.faithfulness.statements import is_lead_in, split_statements
from refinery.checks.faithfulness.support import Support, check_support, find_support
