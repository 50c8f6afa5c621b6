"""Which items each value of `skill_items` asks."""

import json
import re
from collections import Counter
from operator import add, mul, sub, truediv
from pathlib import Path

import pytest

from evals.benchmarks._suites import SUITES
from evals.benchmarks.skill_suite import _pick_part, find_chat, passes_skill, pick_items, pick_staged_items, task
from evals.skills import SKILLS, STAGED_ITEMS, STAGED_ONLY, THINKING, arithmetic
from refinery.data.settings import SourceSpec
from refinery.data.sources import read_source
from refinery.records import digest
from refinery.spec.sections import EvaluateSpec
from refinery.text.words import ngrams, words

PROMPTS = Path(__file__).parents[2] / "refinery" / "data" / "prompts"
SUITE = SUITES["skills"]


def list_items(skill):
    return [*pick_items(skill), *pick_items(skill, reserved=True), *pick_staged_items(skill)]


def read_levels(items):
    return {json.dumps(item["messages"]): item["level"] for item in items}


@pytest.mark.parametrize(
    ("few", "released"), [(True, "49decf7b4dbcdb9521adc362ea9d4ce6"), (False, "fa306c79cf0cc35c9f3c5e4dbe12e493")]
)
def test_few_and_all_keep_their_items_and_skills(few, released):
    parts = [[skill, pick_items(skill, few=few), pick_items(skill, few=few, reserved=True)] for skill in SUITE]
    assert digest(parts) == released and (*SUITE, *STAGED_ONLY) == tuple(SKILLS)


@pytest.mark.parametrize("skill", SKILLS)
def test_every_prefix_of_staged_is_as_hard_as_the_whole_and_none_is_reserved(skill):
    staged = read_levels(pick_staged_items(skill))
    levels = list(staged.values())
    assert len(staged) == STAGED_ITEMS and levels.count(3) >= 24
    assert staged.keys().isdisjoint(read_levels(pick_items(skill, reserved=True)))
    assert list(staged) == list(read_levels(pick_staged_items(skill)))
    for size in (24, 64):
        assert all(
            abs(levels[:size].count(level) - n * size / len(levels)) <= 1 for level, n in Counter(levels).items()
        )


@pytest.mark.parametrize(("skill_items", "tokens"), [("few", 96), ("staged", 80), ("all", 512)])
def test_token_limit(skill_items, tokens):
    built = task("skills_maths", settings=EvaluateSpec(skill_items=skill_items))
    assert built["generation_kwargs"]["max_gen_toks"] == tokens


@pytest.mark.parametrize("skill", SKILLS)
def test_staged_chooses_among_candidates_as_few_does(skill):
    assert _pick_part(skill, "staged", reserved=True) == _pick_part(skill, "few", reserved=True)


@pytest.mark.parametrize("skill", SKILLS)
def test_references_pass(skill):
    thought = "<think>Let me work this out with care, one step after the other.</think>" * (skill == THINKING)
    items = [item for item in list_items(skill) if "reference" in item]
    assert [item["question"] for item in items if not passes_skill(skill, item, thought + item["reference"])] == []


def test_no_item_shares_eight_words_with_a_rehearsed_prompt():
    def phrases(chat):
        return {" ".join(phrase) for turn in chat for phrase in ngrams(words(turn["content"]), 8)}

    rows = [json.loads(line) for file in PROMPTS.glob("*.jsonl") for line in file.read_text("utf-8").splitlines()]
    rehearsed = set().union(*(phrases(row.get("messages") or [{"content": row["question"]}]) for row in rows))
    asked = set().union(*(phrases(item["messages"]) for skill in SKILLS for item in list_items(skill)))
    assert len(rows) > 1000 and asked & rehearsed == set()


def test_the_rehearsed_sums_are_right_and_none_is_an_item_in_other_words():
    signs = {"plus": "+", "minus": "-", "times": "*", "x": "*", "half of": "0.5 *"}
    asked = {
        (frozenset(re.findall(r"\d+", each["question"])), each["reference"]) for each in list_items("skills_maths")
    }
    rows = [each.example for each in read_source(SourceSpec(shipped="sum_prompts"))]
    assert len(rows) == 240
    for row in rows:
        results = re.findall(r"= (\d+)", row.response) or [row.response]
        for text, result in zip(row.question.split(": ")[1].split(", "), results, strict=True):
            left, sign, right = re.sub("|".join(signs), lambda word: signs[word[0]], text).split()
            assert {"+": add, "-": sub, "*": mul, "/": truediv}[sign](float(left), float(right)) == int(result)
            assert (frozenset(re.findall(r"\d+", text)), result) not in asked


def test_make_problems_goes_on_without_a_kind_that_is_used_up(monkeypatch):
    assert len({each["question"] for each in arithmetic.make_problems(300, "easy", max_level=1)}) == 300
    monkeypatch.setattr(arithmetic, "PROBLEMS", [each for each in arithmetic.PROBLEMS if "half of" in each[1]])
    assert len(arithmetic.make_problems(300, "easy")) == 17


def test_a_staged_item_is_found_in_its_prompt():
    question = pick_staged_items("skills_writing")[0]["question"]
    assert find_chat("skills_writing", f"<user>{question}<assistant>") == question
