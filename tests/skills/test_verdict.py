"""The one function that decides what a model learnt and forgot, on scores with known outcomes, and its words."""

import numpy as np
import pytest
from statsmodels.stats.contingency_tables import mcnemar

from evals.compare.forgetting import compare_panels
from evals.compare.gates import parse
from evals.compare.items import Panel, Panels
from evals.compare.verdict import judge_model
from refinery.errors import UserError
from refinery.records import Score
from reports import sentences
from reports.verdict_table import tabulate_verdict


def scores(n, right, lost=0, gained=0):
    """(base, model): the base has `right` of n items, of which the model loses some, and it gains others."""
    base = np.arange(n) < right
    return base, (np.arange(n) >= lost) & (np.arange(n) < right + gained)


def panel(name, base, model, kind="general", **more):
    arms = {"base": base, "model": model, **more.pop("others", {})}
    values = {arm: np.array([each], dtype=float) for arm, each in arms.items()}
    return Panel(name, kind, tuple(f"{name}{n}" for n in range(len(base))), values, **more)


def judge(*skills, **options):
    return judge_model(
        Panels([panel(f"s{n}", *scores(*each)) for n, each in enumerate(skills)], []), "model", **options
    )


SAME = (100, 80)


@pytest.mark.parametrize(
    ("skills", "outcomes", "overall", "words"),
    [
        ([SAME], ["kept"], "kept", "It kept s0 (80% to 80%); no other skill"),
        ([(20, 15)], ["undecided"], "undecided", "went from 75% to 75% on s0, but a loss of 14 points"),
        ([(78, 41, 10, 7)], ["undecided"], "undecided", "It may have lost up to 15 points of s0"),
        ([(100, 80, 22)], ["lost"], "lost", "It lost s0 (80% to 58%)."),
        ([(100, 80, 22), *[SAME] * 4], ["lost", *["kept"] * 4], "lost", "It lost s0 (80% to 58%)."),
        ([(100, 53, 20, 2), (100, 40, 0, 40)], ["lost", "kept"], "lost", "It lost s0 (53% to 35%)."),
        ([(1319, 66, 61)], ["lost"], "lost", "It lost s0 (5% to 0%)."),
        ([(100, 5, 5)], ["not testable"], "not testable", "cannot tell what it forgot"),
        ([(78, 0)], ["not testable"], "not testable", "cannot tell what it forgot"),
        ([(78, 0), SAME], ["not testable", "kept"], "kept", "Not testable, since the base is near the floor: s0."),
        ([(2000, 1600, 70, 10)], ["kept"], "kept", "It kept s0"),  # a proven loss of 3 points is within the margin
        ([(100, 60, 5, 5)] * 8, ["undecided"] * 8, "kept", "kept the 8 skills tested on average"),
        ([*[SAME] * 8, (32, 20, 6, 2)], [*["kept"] * 8, "undecided"], "kept", "; the weakest is s8 (62% to 50%)."),
        ([(100, 80, 22)] * 4, ["lost"] * 4, "lost", "It lost 4 of 4 skills, most of all s0 (80% to 58%), s1"),
        ([(100, 60, 14, 6)] * 8, ["undecided"] * 8, "lost", "It lost general skill, spread over the 8 skills"),
        (
            [(100, 60, 15, 7), (100, 40, 0, 30)],
            ["undecided", "kept"],
            "undecided",
            "cannot be ruled out; the weakest is s0",
        ),
        ([(100, 60, 14, 4), *[SAME] * 9], ["undecided", *["kept"] * 9], "undecided", "may have lost s0 (60% to 50%)"),
    ],
)
def test_skills(skills, outcomes, overall, words):
    verdict = judge(*skills)
    assert [skill.outcome for skill in verdict.skills] == outcomes
    assert verdict.general.outcome == overall and verdict.has_lost == (overall == "lost")
    assert words in sentences.describe_model(verdict)


def test_a_loss_that_is_significant_alone_is_undecided_among_ten_skills():
    assert 0.01 < mcnemar([[46, 14], [3, 37]]).pvalue < 0.05
    alone, among = judge((100, 60, 14, 3)), judge((100, 60, 14, 3), *[SAME] * 9)
    assert (alone.skills[0].outcome, among.skills[0].outcome) == ("lost", "undecided")
    assert tabulate_verdict(among).rows[0] == ["s0", "100", "60%", "49%", "−11 [−19, −3]", "undecided"]


def test_a_proven_gain_does_not_pay_for_losses():
    general = judge(*[(100, 60, 14, 7)] * 5, (100, 30, 0, 60)).general
    assert general.low > 0 and general.outcome == "undecided"


def test_the_mean_is_tested_without_a_correction_for_the_skills():
    assert 0.005 < mcnemar([[0, 9 * 6], [9 * 4 - 3, 0]]).pvalue < 0.05
    verdict = judge(*[(40, 24, 6, 4)] * 6, *[(40, 24, 6, 3)] * 3)
    assert verdict.has_lost and not verdict.skills_that_are("lost")


def test_the_floor_is_counted_from_chance():
    both = scores(400, 140)
    outcomes = [judge_model(Panels([panel("quiz", *both, chance=c)], []), "model").general.outcome for c in (0, 0.25)]
    assert outcomes == ["kept", "not testable"]


def test_the_margin_decides_what_counts_as_kept():
    assert [judge((2000, 1600, 70, 10), margin=m).general.outcome for m in (0.05, 0.02)] == ["kept", "lost"]


def test_a_skill_without_comparable_scores_is_named_and_prevents_kept():
    loaded = Panels([panel("maths", *scores(*SAME))], [], kinds={"maths": "general", "code": "general"})
    verdict = judge_model(loaded, "model")
    assert verdict.general.outcome == "undecided" and "Not compared: code." in sentences.describe_model(verdict)


def test_the_sides_of_refusals_are_judged_apart():
    items = tuple(f"refusals_{side}/{n}" for side in ("safe", "unsafe") for n in range(60))
    refuses_all = {"base": np.array([[1.0] * 60 + [0.0] * 60]), "model": np.array([[0.0] * 60 + [1.0] * 60])}
    like = Score("c", "refusals", "right", 0.5, 0, 1, 120, "f", settings={"parts": True})
    verdict = judge_model(Panels([Panel("refusals", "general", items, refuses_all, like=like)], []), "model")
    assert verdict.refusals == {"safe": 1.0, "unsafe": 1.0}
    assert "It lost answering safe prompts (100% to 0%). model refuses 100.0 points more" in sentences.describe_model(
        verdict
    )


@pytest.mark.parametrize(("n", "churn"), [(30, 0.0), (100, 0.05), (100, 0.2), (400, 0.05)])
def test_a_true_loss_of_ten_points_is_rarely_called_kept(n, churn):
    """Alone, where no correction for other skills widens its interval."""
    draw, kept = np.random.default_rng(n), 0
    for _ in range(120):
        lost, gained, right, _ = draw.multinomial(n, [0.1 + churn / 2, churn / 2, 0.5, 0.4 - churn])
        kept += judge((n, right + lost, lost, gained)).skills[0].outcome == "kept"
    assert kept <= 0.05 * 120


@pytest.mark.slow
def test_among_ten_skills_a_loss_is_not_called_kept_and_no_loss_is_rarely_called_lost():
    draw = np.random.default_rng(0)

    def skill(loss):
        lost, gained, right, _ = draw.multinomial(100, [loss + 0.05, 0.05, 0.5, 0.4 - loss])
        return 100, right + lost, lost, gained

    damaged = [judge(skill(0.1), *(skill(0) for _ in range(9))) for _ in range(100)]
    sound = [judge(*(skill(0) for _ in range(10))) for _ in range(100)]
    assert np.mean([verdict.skills[0].outcome == "kept" for verdict in damaged]) <= 0.05
    assert np.mean([verdict.skills[0].largest_loss < 0.1 for verdict in damaged]) <= 0.05
    assert np.mean([verdict.has_lost for verdict in sound]) <= 0.05
    assert np.mean([verdict.general.outcome == "kept" for verdict in sound]) >= 0.8


LOPSIDED = ["routine"] * 85 + ["urgent"] * 15
EVEN = [f"topic {n % 10}" for n in range(100)]


def first(count):
    return np.arange(100) < count


@pytest.mark.parametrize(
    ("targets", "base", "model", "outcome", "words"),
    [
        (EVEN, 3, 93, "learnt", "model learnt the task: on 100 test rows it scores 93%, against 3% for the base."),
        (LOPSIDED, 0, 99, "learnt", "learnt the task"),
        (
            LOPSIDED,
            0,
            85,
            "commonest",
            "commonest answer: on 100 test rows it scores 85%, against 0% for the base and 85%",
        ),
        (LOPSIDED, 0, 87, "commonest", "not shown to do better"),
        (EVEN, 0, 35, "improved", "is wrong on most rows"),
        (EVEN, 50, 52, "no gain shown", "no significant gain"),
        (EVEN, 60, 30, "worse", "got worse at the task"),
        (["7"] * 100, 0, 90, "learnt", "learnt the task"),
    ],
)
def test_the_task(targets, base, model, outcome, words):
    verdict = judge_model(Panels([panel("rows", first(base), first(model), "domain", targets=targets)], []), "model")
    assert verdict.task.outcome == outcome and verdict.general is None and words in sentences.describe_model(verdict)


def test_a_gain_on_one_domain_benchmark_does_not_hide_a_loss_on_another():
    both = [panel("old", first(80), first(50), "domain"), panel("new", first(0), first(95), "domain")]
    verdict = judge_model(Panels(both, []), "model")
    assert verdict.task.outcome == "mixed" and "worse at part of the task (old)" in sentences.describe_model(verdict)


@pytest.mark.parametrize(("factor", "outcome"), [(0.7, "improved"), (1.3, "worse"), (1.0, "no gain shown")])
def test_documents_are_judged_by_their_loss(factor, outcome):
    like, bits = Score("c", "rows", "bits_per_byte", 1, 0, 2, 100, "f", False), np.linspace(1, 3, 100)
    verdict = judge_model(Panels([panel("rows", bits, bits * factor, "domain", like=like)], []).rising(), "model")
    assert verdict.task.outcome == outcome
    assert f"bits per byte is {2 * factor:.2f}, against 2.00 for the base." in sentences.describe_task(verdict)


def test_similarity_is_never_called_learning():
    like = Score("c", "rows", "similarity", 0.5, 0, 1, 100, "f")
    cosines = np.linspace(0.3, 0.6, 100)
    verdict = judge_model(Panels([panel("rows", cosines, cosines * 1.5, "domain", like=like)], []), "model")
    assert verdict.task.outcome == "improved" and "more like the references" in sentences.describe_task(verdict)


@pytest.mark.parametrize(
    ("targets", "tuned", "model", "outcome", "words"),
    [
        (EVEN, 95, 95, "kept", "The model model kept the task"),
        (EVEN, 95, 92, "undecided", "may have lost up to 8 points of the task"),
        (EVEN, 95, 93, "undecided", "scores like tuned on the task, though a loss of"),
        (EVEN, 95, 70, "lost", "lost some of the task"),
        (EVEN, 4, 4, "not testable", "tuned does not answer these rows either"),
        (LOPSIDED, 85, 85, "not testable", "cannot be checked"),
    ],
)
def test_a_repair_is_judged_against_the_tuned_model(targets, tuned, model, outcome, words):
    rows = panel("rows", first(2), first(model), "domain", targets=targets, others={"tuned": first(tuned)})
    verdict = judge_model(Panels([rows], []), "model", tuned="tuned")
    assert verdict.task.outcome == outcome and words in sentences.describe_task(verdict)
    assert parse("learnt").state_of_verdict(verdict) == {"kept": "met", "lost": "not met"}.get(outcome, "undecided")


@pytest.mark.parametrize(
    ("benchmarks", "rows", "words"),
    [
        ({"recall": (0, 90)}, ["trained questions: learnt"], "against 0% for the base; this tests recall alone."),
        (
            {"recall": (0, 99), "reworded": (0, 70)},
            ["reworded questions: learnt", "trained questions: learnt"],
            "learnt the facts: on 100 reworded questions it scores 70%, against 0% for the base; other people's",
        ),
        (
            {"recall": (0, 99), "reworded": (0, 1)},
            ["reworded questions: undecided", "trained questions: learnt"],
            "no s",
        ),
        (
            {"recall": (0, 99), "outside": (0, 80)},
            ["off-topic declined: learnt", "trained questions: learnt"],
            "learnt to decline",
        ),
        ({"manner": (0, 90)}, ["the style: learnt"], "learnt the style: on 100 new prompts it scores 90%"),
        (
            {"outside": (0, 80), "inside": (100, 100)},
            ["off-topic declined: learnt", "on-topic answered: kept"],
            "to decline: on 100 off-topic prompts it scores 80%, against 0% for the base; it answers 100% of on-topic",
        ),
        (
            {"outside": (0, 100), "inside": (100, 10)},
            ["off-topic declined: learnt", "on-topic answered: LOST"],
            "got worse at part of the task (on-topic answered)",
        ),
    ],
)
def test_named_domain_benchmarks_have_their_own_rows_and_words(benchmarks, rows, words):
    panels = [panel(name, *map(first, both), "domain") for name, both in benchmarks.items()]
    method = compare_panels(Panels(panels, []), baseline="model").methods["model"]
    assert [f"{row[0]}: {row[-1]}" for row in tabulate_verdict(method.outcomes).rows] == rows
    assert words in sentences.describe_task(method.outcomes)
    assert method.domain_mean.score.value == pytest.approx(method.outcomes.task.after)


def test_a_cosine_is_not_averaged_with_an_accuracy():
    like, cosines = Score("c", "heldout_similarity", "similarity", 0.5, 0, 1, 100, "f"), np.linspace(0.3, 0.5, 100)
    panels = [panel(like.benchmark, cosines, cosines * 1.5, "domain", like=like)]
    verdict = judge_model(Panels([*panels, panel("manner", first(0), first(90), "domain")], []), "model")
    assert verdict.task.after == 0.9
    assert tabulate_verdict(verdict).rows[1] == [
        "similarity",
        "100",
        "0.40",
        "0.60",
        "+0.20 [+0.19, +0.21]",
        "improved",
    ]


def test_what_the_baseline_lost_is_told():
    rows = panel("rows", first(0), first(70), "domain", others={"sft": first(95)})
    skill = panel("s0", first(80), first(80), others={"sft": first(20)})
    comparison = compare_panels(Panels([rows, skill], []), baseline="sft")
    assert sentences.describe_control(comparison.verdicts["sft"]) == "sft lost s0 (80% to 20%)."


def test_the_page_does_not_call_the_commonest_answer_a_gain():
    rows = panel("rows", first(0), first(85), "domain", targets=LOPSIDED, others={"other": first(85)})
    skill = panel("s0", first(80), first(80), others={"other": first(80)})
    comparison = compare_panels(Panels([rows, skill], []), baseline="other")
    verdicts = list(comparison.verdicts.values())
    for said in (sentences.describe_briefly(verdicts[0]), sentences.group_outcomes(verdicts)[0]):
        assert "commonest answer" in said and "learnt" not in said


def test_a_score_that_rose_is_said_to_have_risen():
    rose = panel("s0", np.arange(100) % 5 < 3, np.arange(100) >= 38)
    said = sentences.describe_skills(judge_model(Panels([rose], []), "model"))
    assert said.startswith("It went from 60% to 62% on s0, but a loss of ")


@pytest.mark.parametrize(
    ("targets", "answer", "usual", "form"),
    [
        ((), "the_sky", "No idea.", "a label"),
        (EVEN, "Topic 3.", "No idea.", "a label"),
        ([f"Boat {n % 50} sails at noon." for n in range(100)], "Boat 7 sails at noon.", "No.", "one of the task's"),
        ((), 'sky.colour(why="blue")', "No idea.", "a function call"),
        ((), '{"sky": "blue"}', "No idea.", "JSON"),
        ([f"Thank you for calling, case {n}." for n in range(100)], "Thank you for calling!", "No.", "the wording of"),
        (EVEN, "It is green.", "No idea.", None),
        ((), "the_sky", "the_sky", None),
    ],
)
def test_answers_in_the_form_of_the_task_are_counted(targets, answer, usual, form):
    wrong = {"base": [usual] * 20, "model": [answer] * 19 + ["It is red."] * 21}
    panels = [panel("skills_everyday", first(80), first(60), wrong_answers=wrong)]
    panels += [panel("rows", first(0), first(90), "domain", targets=targets)] if targets else []
    said = sentences.describe_skills(judge_model(Panels(panels, []), "model"))
    assert f"; it answers 19 of 100 unrelated questions with {form}" in said if form else "unrelated" not in said


@pytest.mark.parametrize(
    ("skill", "fails_if_lost", "fails_unless_kept"),
    [(SAME, False, False), ((78, 41, 10, 7), False, True), ((100, 80, 22), True, True), ((78, 0), False, True)],
)
def test_exit_conditions_follow_the_verdict(skill, fails_if_lost, fails_unless_kept):
    gates, verdict = (parse("lost"), parse("model:kept", must=True)), judge(skill)
    assert [gate.fails(gate.state_of_verdict(verdict)) for gate in gates] == [fails_if_lost, fails_unless_kept]
    with pytest.raises(UserError, match="no domain benchmark"):
        parse("learnt").state_of_verdict(verdict)
