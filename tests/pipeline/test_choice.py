"""Of a grid the point that learns nearly as much as the best and keeps most."""

import json
import math
from dataclasses import replace
from types import SimpleNamespace

import pytest

from evals.compare.delivery import find_fault
from evals.compare.outcomes import ModelVerdict, SkillResult, TaskResult
from refinery.pipeline.progress import Progress
from refinery.pipeline.training import selection
from refinery.pipeline.training.choice import Tried, choose, choose_grid_point, general_change, weigh
from refinery.records import Score
from refinery.spec.sections import SelectSpec
from reports.verdict import warn_of_base

GRID = {
    "high": (0.95, 0.90, -0.30),
    "middle": (0.94, 0.89, -0.10),
    "low": (0.91, 0.86, -0.04),
    "least": (0.4, 0.3, 0.0),
}
"""Validation score, the low end of its interval, and the change of general skill."""


def tried(name: str) -> Tried:
    value, low, general = GRID[name]
    return Tried({"rate": name}, Score("c", "heldout_validation", "acc", value, low, 1.0, 99, "f"), general)


@pytest.mark.parametrize(
    ("rule", "chosen"),
    [
        ({"within": 0.02}, "middle"),
        ({"within": 0.04}, "low"),  # 0.95 - 0.04 is 0.91
        ({"within": 0.005}, "high"),
        ({}, "low"),  # inside [0.90, 1]
        ({"within": 0.9}, "least"),
        ({"within": 0.02, "floor": -0.05}, "low"),  # the best of those that are left
        ({"within": 0.02, "floor": -0.01}, "least"),
        ({"within": 0.02, "floor": 0.1}, None),  # nothing is left
    ],
    ids=str,
)
def test_the_rule(rule: dict[str, float], chosen: str) -> None:
    point = choose([tried(name) for name in GRID], SelectSpec(keep="general", **rule))
    assert point == (chosen and {"rate": chosen})


@pytest.mark.parametrize(
    ("drifts", "limit", "chosen"),
    [
        ((0.1, 0.05, 0.01, 0), 0.15, "high"),  # sound ones go by validation
        ((0.9, 0.1, 0.01, 0), 0.15, "middle"),
        ((0.9, 0.5, 0.3, 0), 0.15, "low"),  # the least drift of those that learnt as much
        ((math.nan, 0.5, 0.6, 0), 0.15, "middle"),
        ((0.9, 0.1, 0.01, 0), None, "high"),
        ((None, None, None, None), 0.15, "high"),
    ],
)
def test_a_grid_passes_over_a_point_that_drifted(drifts, limit, chosen):
    grid = [replace(tried(name), general=0.0, drift=drift) for name, drift in zip(GRID, drifts, strict=True)]
    assert choose_grid_point(grid, SelectSpec(max_drift=limit)) == {"rate": chosen}


def judged(task: str, general: str, drop: float) -> ModelVerdict:
    skill = SkillResult("", general, 0.8, 0.8 - drop)
    return ModelVerdict("", "base", 0.05, TaskResult(task, ("heldout",), 0, 0, 20), (), skill)


@pytest.mark.parametrize(
    ("recipe", "plain", "ineligible"),
    [
        (("learnt", "undecided", 0.01), ("learnt", "lost", 0.19), ["plain"]),
        (("no gain shown", "kept", 0), ("learnt", "lost", 0.19), []),
        (("improved", "kept", 0), ("learnt", "lost", 0.19), []),  # wrong on most rows
        (("learnt", "undecided", 0.08), ("learnt", "lost", 0.19), []),
        (("learnt", "kept", 0), ("learnt", "undecided", 0.08), []),
        (("worse", "kept", 0), ("learnt", "lost", 0.19), ["recipe"]),
    ],
)
def test_ineligible_candidates(recipe, plain, ineligible):
    verdicts = {"recipe": judged(*recipe), "plain": judged(*plain)}
    assert [name for name in verdicts if find_fault(name, verdicts, is_final=False)] == ineligible


def test_equals_and_nothing() -> None:
    select = SelectSpec(keep="general")
    same = Tried({"rate": "again"}, tried("low").domain, tried("low").general)
    assert choose([tried("low"), same], select) == {"rate": "low"}
    assert choose([], select) is None
    unsure = Score("c", "heldout_validation", "f1", 0.5, math.nan, math.nan, 9, "f")
    assert choose([Tried({"rate": 1}, unsure, -0.5)], select) == {"rate": 1}


def candidate(name: str, validation: float, general: float, *, is_loss: bool = False) -> Tried:
    score = Score(
        "c", "heldout_validation", "acc", validation, validation - 0.02, validation + 0.02, 200, "f", not is_loss
    )
    return Tried({"method": name}, score, general)


@pytest.mark.parametrize(
    ("recipe", "plain", "is_loss", "chosen"),
    [
        ((0.92, -0.02), (0.95, -0.45), False, "recipe"),  # outside the control's interval, and worth it
        ((0.92, -0.02), (0.95, -0.04), False, "plain"),  # which forgot hardly more
        ((0.40, 0.0), (0.95, -0.60), False, "plain"),  # the recipe has not learnt
        ((0.90, -0.10), (0.95, -0.20), False, "recipe"),  # a tie
        ((1.04, -0.02), (1.00, -0.30), True, "recipe"),
        ((1.50, -0.02), (1.00, -0.30), True, "plain"),
    ],
)
def test_weigh_trades_the_task_against_general_skill(recipe, plain, is_loss, chosen):
    both = [candidate("recipe", *recipe, is_loss=is_loss), candidate("plain", *plain, is_loss=is_loss)]
    assert weigh(both, SelectSpec(among=["recipe", "plain"], weigh=0.5)) == {"method": chosen}


@pytest.mark.parametrize(
    ("recipe", "plain", "tie_rows", "chosen"),
    [
        ((1, -0.02), (2, -0.08), 0, "plain"),
        ((1, -0.02), (2, -0.08), 1, "recipe"),
        ((1, -0.02), (3, -0.08), 1, "plain"),  # the second row of its lead counts
        ((1, -0.02), (3, -0.40), 1, "recipe"),  # but not the first: 17 points against 19
        ((2, -0.08), (1, -0.02), 1, "plain"),  # whoever trails
        ((1, -0.08), (2, -0.02), 2, "plain"),  # and it gets no lead by that
    ],
)
def test_a_lead_of_few_among_six_rows_is_taken_for_chance(recipe, plain, tie_rows, chosen):
    both = [
        Tried({"method": name}, Score("c", "heldout_validation", "acc", right / 6, 0, 1, 6, "f"), general)
        for name, (right, general) in {"recipe": recipe, "plain": plain}.items()
    ]
    assert weigh(both, SelectSpec(among=["recipe", "plain"], weigh=0.5, tie_rows=tie_rows)) == {"method": chosen}


def test_general_change_counts_gains_only_if_asked():
    base, scores = {"maths": 0.8, "quiz": 0.4}, {"maths": 0.6, "quiz": 0.7, "untestable": 0.0}
    assert general_change(scores, base, with_gains=True) == pytest.approx(0.05)
    assert general_change(scores, base, with_gains=False) == pytest.approx(-0.1)


@pytest.mark.parametrize("keys", [{"weigh": 1, "among": []}, {"weigh": 1, "among": ["a"], "keep": "general"}])
def test_weigh_needs_among_and_excludes_keep(keys):
    with pytest.raises(ValueError, match="weigh chooses one of"):
        SelectSpec(**keys)


def make_spec(train, monkeypatch):
    """For candidates that have no weights."""
    monkeypatch.setattr(selection, "directory", str)
    monkeypatch.setattr(selection, "widen_dtype", lambda settings, *_: settings)
    base = SimpleNamespace(find_folder=lambda: "base")
    return SimpleNamespace(train=train, evaluate=None, repairs={}, point=SimpleNamespace(id=""), model_ref=base)


@pytest.mark.parametrize("rule", [{"weigh": 1}, {}])
def test_the_best_method_is_chosen_wherever_it_is_listed(rule, monkeypatch):
    names = ["high", "low", "least"]
    train = SimpleNamespace(select=SelectSpec(among=names, **rule))
    spec = make_spec(train, monkeypatch)
    contest = selection.Selection(spec, SimpleNamespace(store=None), lambda: ["a row"])
    monkeypatch.setattr(selection, "fingerprint", str)
    monkeypatch.setattr(contest, "score", lambda one, **_: Tried(one.point, tried(one.name).domain, GRID[one.name][2]))
    rows = contest.choose_method([selection.Candidate(name, {"method": name}, name, name) for name in names])
    assert [row["method"] for row in rows if row["chosen"]] == ["low"]


@pytest.mark.parametrize(("base", "warns"), [("high", True), ("middle", True), ("low", False)])
def test_the_verdict_says_if_no_candidate_beats_the_base(base, warns):
    scores = {"base": tried(base).domain, "sft": tried("least").domain, "anchored": tried("middle").domain}
    assert ("No candidate beats the base on the 99 validation rows" in warn_of_base(scores)) is warns


@pytest.mark.parametrize(
    ("drifts", "scores", "is_loss", "weighed"),
    [
        ((0.01, 0.5), (0.9, 0.9), False, False),
        ((0.01, 0.5), (0.9, 0.95), False, True),
        ((0.01, 0.5), (89 / 99, 90 / 99), False, False),
        ((0.01, 0.5), (89 / 99, 91 / 99), False, True),
        ((0.01, 0.5), (0.9, 0.95), True, False),
        ((0.01, 0.5), (0.905, 0.9), True, True),
        ((0.01, 0.1), (0.9, 0.9), False, True),
        ((0.2, 0.5), (0.9, 0.9), False, True),
        ((0.01, None), (0.9, 0.9), False, True),
    ],
)
def test_general_skill_is_weighed_unless_drift_and_validation_agree(
    tmp_path, monkeypatch, drifts, scores, is_loss, weighed
):
    names, asked = ["recipe", "plain"], []
    for name, drift in zip(names, drifts, strict=True):
        (tmp_path / name).mkdir()
        (tmp_path / name / "manifest.json").write_text(json.dumps({"drift": drift}))

    def score(one, general, **_):
        asked.append(general)
        value = scores[names.index(one.name)]
        return Tried(
            one.point,
            replace(tried("high").domain, value=value, higher_is_better=not is_loss),
            -0.5 * general * (one.name == "plain"),
        )

    train = SimpleNamespace(select=SelectSpec(among=names[::-1], weigh=0.5, max_drift=0.15))
    spec = make_spec(train, monkeypatch)
    contest = selection.Selection(spec, SimpleNamespace(store=None, progress=Progress([].append)), lambda: ["a row"])
    monkeypatch.setattr(selection, "fingerprint", str)
    monkeypatch.setattr(selection, "directory", tmp_path.joinpath)
    monkeypatch.setattr(contest, "score", score)
    rows = contest.choose_method([selection.Candidate(name, {"method": name}, name, name) for name in names[::-1]])
    assert [row["method"] for row in rows if row["chosen"]] == ["recipe"]
    assert any(asked) == weighed == all(row["general"] is not None for row in rows)
