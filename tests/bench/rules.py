"""Switch off each rule of the faithfulness check and of the constraint in turn, on rows that it was not written for.

    python -m tests.bench.rules check         # reads the folder in REFINERY_DATA
    python -m tests.bench.rules constraint

The sources are SummEdits (the part that the manual does not report on) and BEGIN, which people labelled, and Alpaca's
answers as Llama-2-7B rewrote them, which have no labels. BEGIN's labels allow omissions.

check       on how many pairs a rule fires (`touched`), and of the first of these, the ids that pass only with the rule
            (`passes`) or only without it (`rejects`), by the default cross-encoders
constraint  how many references get another constraint (`touched`), and the texts that only the rule allows or refuses:
            the reference itself, and the reference with each of its rewrite's edits
"""

import asyncio
import json
import os
import re
import sys
from collections import Counter
from contextlib import ExitStack, contextmanager
from difflib import SequenceMatcher
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import numpy as np

from refinery.checks.faithfulness import Faithfulness, Texts, check, rules
from refinery.models.encoder import DEFAULT, Encoder
from refinery.models.local.constraint import Matcher
from refinery.models.local.entailment import EntailmentModel
from refinery.ops._constrained import lexicon, slots
from tests.bench.faithfulness import read_pairs

RESULTS = Path(__file__).parent / "results" / "rules.json"
NEVER = re.compile(r"(?!)")
open_model = cache(EntailmentModel)
ALPACA = "alpaca_train", "distilled_alpaca"
CONSTRAINED_PAIRS, CONSTRAINED_WORDS, EDITS = 150, 80, 4


def nothing(*_, **__):
    return None


F, C = "refinery.checks.faithfulness.", "refinery.ops._constrained."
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
CONSTRAINT = {
    "items stay apart": {C + "slots.BINDING": ()},
    "needed grammar": {C + "slots.NEEDED": set()},
    "passives": {C + "slots._PASSIVE": NEVER},
    "participles": {C + "slots._PARTICIPLE": NEVER},
    "an opening from the question": {C + "slots._STATEMENT": re.compile("")},
    "quotations and code": {C + "slots._LITERAL": NEVER},
    "list marks": {C + "slots.find_list_marks": lambda _: []},
    "loose marks": {C + "slots._LOOSE_MARK": NEVER},
    "spoken marks": {C + "slots.SPOKEN": {"\n": ()}},
    "spellings": {C + "slots._list_spellings": lambda *_: []},
    "other forms": {C + "lexicon.Lexicon.list_forms": lambda *_: []},
}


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


def list_edited(texts):
    old, new = (re.findall(r"\s*\S+", text) for text in (texts.reference, texts.response))
    edits = [each[1:] for each in SequenceMatcher(None, old, new, autojunk=False).get_opcodes() if each[0] != "equal"]
    edits.sort(key=lambda edit: edit[1] - edit[0] + edit[3] - edit[2])
    return ["".join(old[:i] + new[k:m] + old[j:]).strip() for i, j, k, m in edits[:EDITS]]


@cache
def load_lexicon():
    async def embed(_, texts):
        return Encoder(DEFAULT).encode(texts)

    loaded = asyncio.run(lexicon.Lexicon.embed(DEFAULT, SimpleNamespace(embed=embed)))
    for name in ("list_forms", "list_spellings"):
        remembered = cache(getattr(loaded, name))
        patch.object(lexicon.Lexicon, name, lambda _, word, remembered=remembered: remembered(word)).start()
    return loaded


def measure_constraint(pairs):
    short = [(key, texts) for key, texts in pairs.items() if len(texts.reference.split()) <= CONSTRAINED_WORDS]
    pairs, words = dict(short[:CONSTRAINED_PAIRS]), load_lexicon()

    def allow(constraint, texts):
        return [
            Matcher(constraint).advance(text).is_complete for text in (texts.reference.strip(), *list_edited(texts))
        ]

    base = {key: slots.build_constraint(texts, words) for key, texts in pairs.items()}
    allowed = {key: allow(base[key], texts) for key, texts in pairs.items()}
    edits = [is_allowed for each in allowed.values() for is_allowed in each[1:]]
    refused = sum(not each[0] for each in allowed.values())
    yield "all", {"pairs": len(pairs), "references_refused": refused, "edits": len(edits), "edits_allowed": sum(edits)}
    for rule, replacements in CONSTRAINT.items():
        counts = Counter(touched=0)
        with switch_off(replacements):
            for key, texts in pairs.items():
                constraint = slots.build_constraint(texts, words)
                counts["touched"] += constraint != base[key]
                if constraint == base[key]:
                    continue
                for place, (on, off) in enumerate(zip(allowed[key], allow(constraint, texts), strict=True)):
                    if on != off:
                        counts[f"{'allows' if on else 'refuses'} {key.split()[-1] if place else 'reference'}"] += 1
        yield rule, dict(counts)


if __name__ == "__main__":
    part, measured = sys.argv[1], {}
    for source, pairs in read_sources().items():
        for rule, effect in {"check": measure_check, "constraint": measure_constraint}[part](pairs):
            measured.setdefault(rule, {})[source] = effect
            print(source, rule, effect, flush=True)
    stored = json.loads(RESULTS.read_text()) if RESULTS.exists() else {}
    RESULTS.write_text(json.dumps(stored | {part: measured}) + "\n")
