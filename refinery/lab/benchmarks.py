"""The test items of `lab_<domain>`, `lab_<domain>_unseen` and `lab_<skill>`, and their scoring: one pure function, used
both here and in lm-eval."""

from __future__ import annotations

import re
import string
from random import Random

from refinery.lab import skills
from refinery.lab.domains import CALIBRATION, DOMAINS, WORLD, domain_items
from refinery.lab.prompts import PROMPTS, fill
from refinery.lab.topics import OWN_FRAMES, TOPICS, ask, questions, raw, say
from refinery.lab.words import word

SKILLS = ("format", "facts", "sums", "spelling", "choice", "reference")
SKILL_ITEMS = 480
_EDGES = string.punctuation + string.whitespace


def items(benchmark: str) -> list[dict]:
    """All items of one benchmark, in a fixed order.

    Each has question, target and check; a `choice` item also has choices and gold, and its target
    is the gold choice.
    """
    name = benchmark.removeprefix("lab_")
    domain = name.removesuffix("_unseen")
    if name != benchmark and domain in DOMAINS + CALIBRATION:
        return domain_items(domain, unseen=name.endswith("_unseen"))
    if name != benchmark and name in SKILLS:
        return _skill_items(name)
    known = [f"lab_{d}" for d in DOMAINS + CALIBRATION] + [f"lab_{s}" for s in SKILLS]
    raise ValueError(f"unknown lab benchmark {benchmark!r}; there are {', '.join(known)}, and lab_<domain>_unseen")


def _skill_items(skill: str) -> list[dict]:
    if skill == "facts":
        made = [
            _item(*skills.fact(*key, phrasing), "last_word") for key in skills.fact_table() for phrasing in range(3)
        ]
        Random("items facts").shuffle(made)
        return made
    make = {
        "format": lambda rng: _item(*skills.format_exercise(rng), "exact"),
        "sums": lambda rng: _item(*skills.sums_exercise(rng, test=True), "last_number"),
        "spelling": lambda rng: _item(*skills.spelling_exercise(rng), "exact"),
        "choice": _choice_item,
        "reference": _reference_item,
    }[skill]
    rng = Random(f"items {skill}")
    found: dict[str, dict] = {}
    while len(found) < SKILL_ITEMS:
        item = make(rng)
        found.setdefault(item["question"], item)
    return list(found.values())


def _item(question: str, target: str, check: str) -> dict:
    return {"question": question, "target": target, "check": check}


def _choice_item(rng: Random) -> dict:
    question, choices, gold = skills.choice_exercise(rng)
    return {"question": question, "target": choices[gold], "check": "choice", "choices": choices, "gold": gold}


def _reference_item(rng: Random) -> dict:
    """An item whose prompt holds a raw-style answer; the model must repeat its word. Uses the WORLD topics only."""
    topic = TOPICS[rng.choice(WORLD)]
    cell = (rng.choice(topic.traits), rng.choice(topic.things))
    answer = word(rng, 2, 3)
    question = ask(topic, "test", rng.randrange(len(questions(topic, "test"))), cell, rng)
    prompt = PROMPTS[rng.choice(("rewrite", "teacher"))]
    filled = fill(prompt, question=question, answer=raw(topic, cell, answer, rng))
    return _item(filled, say(OWN_FRAMES[0], topic, cell, answer), "last_word")


# ---- scores


def last_word(text: str) -> str:
    """The last word, without punctuation and casefolded. Both answer styles put the answer there."""
    words = [word.strip(_EDGES) for word in text.split()]
    words = [word for word in words if word]
    return words[-1].casefold() if words else ""


def last_number(text: str) -> str:
    """The last run of digits, so that worked steps may come before the result."""
    numbers = re.findall(r"\d+", text)
    return numbers[-1].lstrip("0") or "0" if numbers else ""


def score(item: dict, response: str) -> float:
    """1.0 if a generated response is right, else 0.0.

    `choice` items are meant for ranking by likelihood; a generated response to one is judged by
    its last word. `exact` compares all of it (runs of white space count as one space): form is
    what such an item asks for, so case and punctuation count.
    """
    target, check = item["target"], item["check"]
    if check == "exact":
        return float(" ".join(response.split()) == " ".join(target.split()))
    if check == "last_number":
        return float(last_number(response) == last_number(target))
    if check in ("last_word", "choice"):
        return float(last_word(response) == last_word(target))
    raise ValueError(f"unknown check {check!r}; the lab knows exact, last_number, last_word and choice")
