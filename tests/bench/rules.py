"""Switch off each rule of the faithfulness check in turn, on rows that it was not written for.

    python -m tests.bench.rules    # reads the folder in REFINERY_DATA

The sources are SummEdits (the part that the manual does not report on) and BEGIN, which people labelled, and Alpaca's
answers as Llama-2-7B rewrote them, which have no labels. BEGIN's labels allow omissions.

It stores on how many pairs a rule fires (`touched`), and of the first of these, the ids that pass only with the rule
(`passes`) or only without it (`rejects`), by the default cross-encoders.
"""

import asyncio
import json
import os
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import numpy as np

from refinery.checks.faithfulness import Faithfulness, Texts, check, rules
from refinery.models.local.entailment import EntailmentModel
from tests.bench.faithfulness import read_pairs

RESULTS = Path(__file__).parent / "results" / "rules.json"
open_model = cache(EntailmentModel)
ALPACA = "alpaca_train", "distilled_alpaca"


def nothing(*_, **__):
    return None


F = "refinery.checks.faithfulness."
CHECK = {
    "speaks_to_reference": ["find_reply"],
    "speaks_as_asker": ["find_askers_voice"],
    "repeats_question": ["find_echo"],
    "addresses and placeholders": ["find_changed_literal"],
    "replaced amounts": ["find_replaced_amount"],
    "numbers": ["find_new_number", "find_lost_number"],
    "names": ["find_new_name"],
    "lost_words": ["find_lost_words"],
    "steps and cells": ["find_moved_step", "find_moved_cell"],
}
READ_PAIRS, READ_WORDS = 4, 80
"""Of each rule and source: the shorter pairs, so that a CPU gets through them."""


@contextmanager
def switch_off(replacements):
    with ExitStack() as stack:
        for name, value in replacements.items():
            stack.enter_context(patch(name, value))
        yield


def read_sources():
    """Return each source's pairs under their ids, which end in the label."""
    folder = Path(os.environ["REFINERY_DATA"])
    begin = map(json.loads, (folder / "faithfulness" / "begin_wow.jsonl").read_text("utf-8").splitlines())
    sources = {
        name: {
            f"{row['id']} {'faithful' if row['faithful'] else 'unfaithful'}": Texts(
                row["reference"], row["rewrite"], *[row.get("question", "")] * 2
            )
            for row in rows
        }
        for name, rows in (("summedits", read_pairs("tune")), ("begin", begin))
    }
    raw, rewritten = (json.loads((folder / "alpaca" / f"{n}.json").read_bytes()) for n in ALPACA)
    sources["alpaca"] = {
        f"{place} unlabelled": Texts(old["output"], new["output"], *[f"{old['instruction']}\n{old['input']}"] * 2)
        for place, (old, new) in enumerate(zip(raw, rewritten, strict=True))
        if old["output"].strip() and old["output"].split() != new["output"].split()
    }
    return sources


def read_by_rules(texts):
    return check.check_rules(texts, "entailment").doubt or rules.list_doubts(texts)


@cache
def predict(name, pair):
    return open_model(name).predict([pair])[0]


def passes(texts):
    async def entail(name, pairs):
        return np.array([predict(name, pair) for pair in pairs])

    ctx = SimpleNamespace(entail=entail, remembered={})
    return asyncio.run(check.check_texts(texts, Faithfulness(keeps_layout=()), ctx)).doubt is None


def measure_check(pairs):
    base = {key: read_by_rules(texts) for key, texts in pairs.items()}
    yield "all", {"pairs": len(pairs)}
    for rule, functions in CHECK.items():
        with switch_off({f"{F}rules.{name}": nothing for name in functions}):
            touched = [key for key, texts in pairs.items() if read_by_rules(texts) != base[key]]
            short = [
                key for key in touched if len(f"{pairs[key].reference} {pairs[key].response}".split()) <= READ_WORDS
            ]
            without = {key: passes(pairs[key]) for key in short[:READ_PAIRS]}
        changed = [key for key in without if passes(pairs[key]) != without[key]]
        effect = {"touched": len(touched), "read": len(without)}
        yield (
            rule,
            effect | {"passes": [k for k in changed if not without[k]], "rejects": [k for k in changed if without[k]]},
        )


if __name__ == "__main__":
    measured = {}
    for source, pairs in read_sources().items():
        for rule, effect in measure_check(pairs):
            measured.setdefault(rule, {})[source] = effect
            print(source, rule, effect, flush=True)
    RESULTS.write_text(json.dumps(measured) + "\n")
