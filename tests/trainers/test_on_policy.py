"""Methods that learn from rollouts: when they end, what they refuse and warn of, and rollouts in chunks."""

from dataclasses import replace

import pytest

from refinery.errors import UserError
from refinery.records import Example
from refinery.spec.sections import GateSpec, SelectSpec
from refinery.store.store import Store
from tests.trainers.conftest import gap
from tests.trainers.test_train import manifest
from trainers.distill.teacher_check import Question
from trainers.rl.references import can_pass, find_unpassable
from trainers.steering.marks import Marker
from trainers.steering.pace import after_score, plan_pace
from trainers.train import train
from trainers.watch.alarms import Alarms

SOLUTION = "Two boxes hold 2 * 6 = 12 eggs.\n#### 12"
FACT = "The museum opens at 9 on Sundays, and tickets are sold at the north gate."
ROLLOUTS = {"num_generations": 4, "batch_size": 2, "max_completion_length": 6, "format": r"\A\W*[a-l]"}


def make_rows(*answers):
    return [Example(str(n), [{"role": "user", "content": f"Which {n}?"}], each, each) for n, each in enumerate(answers)]


@pytest.mark.parametrize(
    ("scores", "rows", "ending", "cooldown_from"),
    [
        ([0.2, 0.6, 1.0], 32, "learnt", 48),
        ([0.2, 0.6, 1.0], 10, "budget", 300),
        ([0.2, 0.6, 0.5, 0.6, 0.55], 32, "stalled", 80),
        ([0.2, 0.6, 0.5, 0.6, 0.7], 32, "budget", 300),
        ([0.0] * 10, 32, "budget", 300),
    ],
)
def test_a_run_ends_when_its_score_is_full_or_stands_above_zero(scores, rows, ending, cooldown_from):
    pace = plan_pace(400)
    for reading, score in enumerate(scores, 1):
        pace = after_score(pace, 16 * reading, score, rows, 0)
    assert (pace.ending, pace.cooldown_from) == (ending, cooldown_from)


@pytest.mark.slow
@pytest.mark.parametrize("has_validation", [True, False])
def test_generated_answers_end_the_run_and_are_stored(job, examples, tmp_path, monkeypatch, has_validation):
    asked, lines, store = [], [], Store(tmp_path / "store.duckdb")
    validation = [replace(each, id=f"v{each.id}", answer=f"held {each.id}") for each in examples] * has_validation
    monkeypatch.setattr(Marker, "mark", lambda self, answers: asked.append(self.references) or [True] * len(answers))
    settings = {"schedule": "until_learnt", "end_by": "contains", "max_steps": 99, "epochs": 99}
    folder = train(
        job("sdft", **settings, max_completion_length=4, _validation=validation, _store=store), say=lines.append
    )
    assert (manifest(folder)["ending"], manifest(folder)["steps"]) == ("learnt", 24)
    assert asked == 2 * [[each.answer for each in validation or examples]]
    assert f"20 of 20 answers to {'validation' if has_validation else 'training'} rows right" in lines[-1]
    assert [row["step"] for row in store.training_metrics(folder.name) if row["name"] == "eval_score"] == [16, 24]


@pytest.mark.parametrize("marking", ["key_facts", pytest.param("similarity", marks=pytest.mark.slow)])
def test_prose_passes_in_other_words(marking):
    answers = ["On Sundays the museum opens at 9; tickets are sold at the north gate.", "I have no idea."]
    assert Marker(marking, ["When?"] * 2, [FACT] * 2).mark(answers) == [True, False]
    assert Marker("contains", ["When?"] * 2, [FACT] * 2).mark(answers) == [False, False]


@pytest.mark.parametrize(
    ("answer", "select", "params", "marking"),
    [
        ("Leeds", {}, {}, "contains"),
        (f"<think>{FACT}</think>Leeds", {}, {}, "contains"),
        (FACT, {}, {}, "key_facts"),
        (FACT * 4, {"by": "loss"}, {}, "similarity"),
        (FACT, {"check": "contains"}, {}, "contains"),
        (SOLUTION, {}, {"end_by": "number"}, "number"),
    ],
)
def test_the_teacher_check_takes_a_rule_that_suits_the_answers(job, answer, select, params, marking):
    question = Question(job("raft", **params, _examples=make_rows(answer)), GateSpec(), SelectSpec(**select))
    assert question.choose_marking() == marking


@pytest.mark.parametrize(
    ("check", "reference", "passes"),
    [
        ("boxed", SOLUTION, False),
        ("boxed", "So she has twelve eggs in the end, all told.", False),
        ("boxed", "Two boxes hold\n\\boxed{12}", True),
        ("boxed", "\\frac{a + b}{2} - c + d - e", True),
        ("number", SOLUTION, True),
        ("number", "Nobody knows.", False),
    ],
)
def test_which_references_a_right_answer_can_agree_with(check, reference, passes):
    assert can_pass(check, reference) == passes


def test_unpassable_references_are_counted_and_a_rule_is_named():
    assert find_unpassable("number", "{{ answer }}", make_rows(SOLUTION)) is None
    some = find_unpassable(
        "boxed", "{{ answer }}", make_rows(*[SOLUTION.replace("12", str(n)) for n in range(19)], "7")
    )
    assert (some.count, some.total, some.better_rule, some.are_all) == (19, 20, "number", False)


@pytest.mark.parametrize("method", ["dart", "rewriting_agent", "grpo"])
def test_a_reward_that_nothing_can_earn_is_refused_before_a_step(job, method):
    with pytest.raises(UserError, match="no answer can pass `check: boxed` for any reference"):
        train(job(method, check="boxed", _examples=make_rows(SOLUTION, SOLUTION)), pytest.fail)


@pytest.mark.parametrize(
    ("method", "metric", "values", "phrase"),
    [
        ("sdft", "rollouts_cut", [0.9, 0.5, 0.4, 1, 1], "60% of the last rollouts were cut off"),
        ("sdft", "rollouts_cut", [1, 0.25, 0.25, 1], None),
        ("dart", "reward/gate", [0.1, 0, 0, 0, 0], "no rollout of the last 3 steps passed `check: boxed`"),
        ("grpo", "reward/answer", [0, 0, 0], "no rollout of the last 3 steps passed"),
        ("grpo", "reward/answer", [0, 0, 0.1, 0, 0], None),
        ("rewriting_agent", "reward/reason", [0, 0, 0], "judge: false"),
        ("raft", "coverage", [0.8] * 3, "tail: bucket"),
        ("raft", "coverage", [0.95] * 3, None),
        ("sdft", "coverage", [0.8] * 3, None),
    ],
)
def test_an_alarm_is_raised_once_when_it_first_holds(job, caplog, method, metric, values, phrase):
    alarms, steps = Alarms(method, job(method).params), [{metric: value} for value in values]
    for count in range(1, len(steps) + 1):
        alarms(steps[:count])
    assert [phrase in record.getMessage() for record in caplog.records] == [True] * bool(phrase)


@pytest.mark.slow
@pytest.mark.parametrize(("method", "phrase"), [("sdft", "were cut off"), ("grpo", "none earns a reward")])
def test_a_training_run_raises_its_alarms(job, caplog, method, phrase):
    train(job(method, max_completion_length=4, max_steps=5))
    assert sum(phrase in record.getMessage() for record in caplog.records) == 1


@pytest.mark.slow
def test_rollouts_do_not_depend_on_the_size_of_their_chunks(job, monkeypatch):
    from refinery.models.local import decoding

    sizes, decode = [], decoding.decode
    monkeypatch.setattr(decoding, "decode", lambda *given: sizes.append(len(given[2])) or decode(*given))
    small, whole = (train(job("grpo", **ROLLOUTS, max_steps=2, rollouts_at_once=size)) for size in (3, 8))
    assert sizes == [3, 3, 2] * 2 + [8] * 2
    assert gap(small, whole) < 1e-4 < gap(whole, job("grpo").start.find_folder())


@pytest.mark.slow
def test_sampling_that_only_transformers_has_is_chunked_too(job, monkeypatch):
    from transformers import GenerationMixin

    sizes, generate = [], GenerationMixin.generate
    counted = lambda model, **given: sizes.append(len(given["input_ids"])) or generate(model, **given)  # noqa: E731
    monkeypatch.setattr(GenerationMixin, "generate", counted)
    train(job("grpo", **ROLLOUTS, max_steps=1, rollouts_at_once=3, min_p=0.01))
    assert sizes == [3, 3, 2]


@pytest.mark.slow
def test_a_multiple_applies_to_a_measured_rate(job):
    rates = [manifest(train(job("sft", learning_rate="auto", rate_multiple=n)))["learning_rate"] for n in (1, 4)]
    assert rates[1] == pytest.approx(4 * rates[0], rel=0.05)
