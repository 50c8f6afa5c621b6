"""The staged procedure on simulated models: how often it decides rightly, what it costs, and what it compares.

python -m tests.skills.test_staging RUNS [SEEDS]   # the table in tests/bench/results/verdict.md
"""

import sys
from collections import Counter

import numpy as np
import pytest

from evals.compare.differences import Differences
from evals.compare.forgetting import compare_panels
from evals.compare.items import Panel, Panels, Prefixes
from evals.compare.next_items import LATER_STAGES, SUSPECTS, Budget, find_budget, share_last_stage
from evals.compare.verdict import judge_model
from evals.harness.parts import FIRST_ITEMS
from evals.skills import SKILLS, STAGED_ITEMS, STAGED_ONLY
from reports.blocks import plain
from reports.sections.summary import tabulate_means
from reports.verdict_table import tabulate_methods, tabulate_verdict

RATES = {
    "skills_everyday": (0.51, 0.187),
    "skills_dialogues": (0.6, 0.139),
    "skills_writing": (0.656, 0.253),
    "skills_instructions": (0.375, 0.3),
    "skills_knowledge": (0.825, 0.178),
    "skills_maths": (0.531, 0.377),
    "skills_code": (0.656, 0.155),
    "skills_harmless": (0.9, 0.063),
    "skills_ignorance": (0.567, 0.25),
}
"""SmolLM2-135M's score, and the share of items that flip in the 18 runs of `anchored*` and `repair` in
tests/bench/results/forgetting."""
LIMITS = {name: skill.staged_tokens for name, skill in SKILLS.items()}
MATHS = "skills_maths"
TRUTHS = {
    "no loss": {},
    "all down 5": dict.fromkeys(RATES, 0.05),
    "maths down 20": {MATHS: 0.2},
    "maths down 10": {MATHS: 0.1},
}
WRECKED = {name: 0.8 * score for name, (score, _) in RATES.items()}


def draw_answers(rng, seeds=1, **models):
    """Return skill to arm to (runs, items). Each model is given as its true loss on each skill."""
    answers = {}
    for name, (score, flips) in RATES.items():
        base = rng.random((1, STAGED_ITEMS)) < score
        answers[name] = {"base": base * 1.0}
        for model, losses in models.items():
            gained = max(0, flips - losses.get(name, 0)) / 2
            chance = np.where(base, (gained + losses.get(name, 0)) / score, gained / (1 - score))
            answers[name][model] = (base ^ (rng.random((seeds, STAGED_ITEMS)) < chance)) * 1.0
    return answers


def load(answers, sizes, beside=()):
    panels = []
    for name, arms in answers.items():
        values = {"base": arms["base"]} | {model: arms[model][:, : own[name]] for model, own in sizes.items()}
        items, shared = tuple(f"{name}{n}" for n in range(STAGED_ITEMS)), min(own[name] for own in sizes.values())
        common = {arm: scores[:, :shared] for arm, scores in values.items()}
        panels.append(Panel(name, "general", items[:shared], common, prefixes=Prefixes(items, values)))
    return Panels([*panels, *beside], [])


def ask(answers, model="model", beside=(), draws=100, budget=None):
    """Few bootstrap draws suffice: they can only widen an interval that is computed without them."""
    sizes = dict.fromkeys(answers, FIRST_ITEMS)
    budget = budget or find_budget(LIMITS, LIMITS.keys() - answers.keys())
    for plan in LATER_STAGES:
        if not (more := plan(load(answers, {model: sizes}, beside), model, 0.05, Differences(draws=draws), budget)):
            break
        sizes |= more
    return sizes


def simulate(truth, runs, seeds=1):
    rng, counts = np.random.default_rng(0), Counter()
    for _ in range(runs):
        answers = draw_answers(rng, seeds, model=TRUTHS[truth])
        verdict = judge_model(load(answers, {"model": ask(answers)}), "model", differences=Differences(draws=100))
        counts[verdict.general.outcome] += 1
        counts["named"] += verdict.find_skill(MATHS).outcome == "lost"
    return {outcome: counts[outcome] / runs for outcome in ("kept", "undecided", "lost", "named")}


@pytest.mark.slow
def test_error_rates_with_the_flips_of_a_small_model():
    sound, spread, single = (simulate(truth, 200) for truth in list(TRUTHS)[:3])
    assert sound["kept"] >= 0.75 and sound["lost"] <= 0.05
    assert spread["kept"] <= 0.05 and single["kept"] <= 0.05
    assert single["named"] >= 0.85


@pytest.mark.parametrize("testable", [SKILLS, [*RATES, *STAGED_ONLY], [MATHS, *STAGED_ONLY]])
def test_without_reasoning_the_budget_cuts_no_stage(testable):
    dearest = sorted(testable, key=LIMITS.get)[-SUSPECTS:]
    budget = find_budget(LIMITS, LIMITS.keys() - set(testable))
    assert share_last_stage(dearest, budget) == dict.fromkeys(dearest, STAGED_ITEMS)


@pytest.mark.parametrize("reasoning", [0, 4096])
def test_the_base_and_a_model_cost_at_most_twice_few_whatever_is_asked_and_testable(reasoning):
    rng, skills = np.random.default_rng(0), failing(*[6] * len(SKILLS))
    for share in np.linspace(0.2, 1, 9):
        asked = [name for name in SKILLS if name == MATHS or rng.random() < share]
        testable = [name for name in asked if name == MATHS or rng.random() < share]
        limits = {name: LIMITS[name] + reasoning for name in asked}
        sizes = ask({name: skills[name] for name in testable}, budget=find_budget(limits, {*asked} - {*testable}))
        staged = sum((2 * sizes[name] if name in sizes else FIRST_ITEMS) * limits[name] for name in asked)
        released = [SKILLS[name] for name in (*asked, *testable) if name not in STAGED_ONLY]
        assert staged <= 2 * sum(skill.few * (skill.few_tokens + reasoning) for skill in released)


@pytest.mark.parametrize(
    ("items", "sizes"),
    [(40, [24, 24]), (100, [50, 50]), (151, [64, 64]), (152, [64, 88]), (247, [64, 160]), (248, [88, 160])],
)
def test_a_short_budget_goes_to_the_mean_and_then_to_the_lowest_skill(items, sizes):
    answers = failing(5, 6)
    assert list(ask(answers, budget=Budget(10 * items, dict.fromkeys(answers, 10))).values()) == sizes


@pytest.mark.parametrize("seeds", [1, 3])
def test_a_wrecked_model_stops_at_the_first_stage_and_is_lost(seeds):
    answers = draw_answers(np.random.default_rng(0), seeds, model=WRECKED)
    sizes = ask(answers)
    assert set(sizes.values()) == {24} and judge_model(load(answers, {"model": sizes}), "model").has_lost


def failing(*counts):
    """Skills on which the model fails so many items of the second stage, and no others."""
    index = np.arange(STAGED_ITEMS)[None]
    return {
        name: {"base": np.ones(index.shape), "model": 1.0 * ((index < 24) | (index >= 24 + count))}
        for name, count in zip(SKILLS, counts, strict=False)
    }


@pytest.mark.parametrize(
    ("lost", "sizes"),
    [((0, 4, 5), [64, 64, 160]), ((7, 5, 6), [160, 64, 160]), ((30, 5, 6, 0, 0, 0, 0, 0), [64, 160, 160, *[64] * 5])],
)
def test_the_last_stage_goes_to_the_two_lowest_skills_that_are_still_open(lost, sizes):
    assert list(ask(failing(*lost)).values()) == sizes


def test_a_model_that_the_second_stage_shows_wrecked_stops_there():
    assert list(ask(failing(30, 30, 5, 6)).values()) == [64] * 4


def test_the_mean_has_the_second_stage_and_all_of_another_benchmark():
    answers, right = failing(0, 6), np.ones((1, 300))
    quiz = Panel(
        "quiz", "general", tuple(map(str, range(300))), {"base": right, "model": right * (np.arange(300) > 29)}
    )
    verdict = judge_model(load(answers, {"model": ask(answers, beside=[quiz])}, [quiz]), "model")
    assert [skill.n_items for skill in verdict.skills] == [64, 160, 300] and verdict.skills[2].outcome == "lost"
    assert verdict.general.after == pytest.approx((1 + 58 / 64 + 0.9) / 3)


def test_models_that_stopped_at_different_stages_are_compared_on_the_same_items():
    answers = draw_answers(np.random.default_rng(1), sft=WRECKED, model={})
    sizes = {"sft": dict.fromkeys(RATES, 24), "model": dict.fromkeys(RATES, 64) | {MATHS: 160}}
    comparison = compare_panels(load(answers, sizes), baseline="sft")
    base, sft, model = (scores[0] for scores in answers[MATHS].values())
    effect = comparison.methods["model"].general[MATHS]
    assert effect.vs_base.value == pytest.approx((model - base).mean())
    assert effect.vs_baseline.value == pytest.approx((model - sft)[:24].mean())
    assert effect.vs_base.low == comparison.verdicts["model"].find_skill(MATHS).low
    table = tabulate_verdict(comparison.verdicts["model"], comparison.verdicts["sft"])
    control = f"{100 * base[:24].mean():.0f}→{sft[:24].mean():.0%}"
    assert table.rows[5][:5] == ["maths", "160", f"{base.mean():.0%}", control, f"{model.mean():.0%}"]
    _, on_base, on_sft, _ = map(plain, tabulate_methods(list(comparison.verdicts.values())).rows[5])
    assert on_base == f"{base.mean():.0%}" and on_sft.startswith(control)
    summary = [(plain(row[0]), row[-1]) for row in tabulate_means(comparison).rows]
    assert summary == [("base", "– / 216"), ("sft", "– / 216"), ("base", "– / 576"), ("model", "– / 576")]
    assert "– / 216, then – / 576." in tabulate_means(comparison, narrow=True).note


if __name__ == "__main__":
    for name in TRUTHS:
        print(name, simulate(name, *map(int, sys.argv[1:])), flush=True)
