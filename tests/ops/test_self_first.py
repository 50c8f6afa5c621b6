import asyncio
from dataclasses import replace

import pytest

from refinery.checks.faithfulness import KNOWN_SOLUTIONS
from refinery.errors import RowError
from refinery.models.interface import Reply
from refinery.ops import self_first

WORDS = {"self": "own {{ question }}", "guided": "guided {{ answer }}", "paraphrase": "say {{ answer }}"}


@pytest.fixture
def run(run):
    """These answers end in the word that is asked for."""
    return lambda *args, **keys: run(*args, **(keys if "judge" in keys else {"check": "last_word", **keys}))


def prompts(*stages):
    """Parameters, of the stages that are tried where none is named."""
    return {self_first.PROMPTS[stage]: WORDS[stage] for stage in stages or ("self", "paraphrase")}


def staged(own="Lyon", guided="Lyon", paraphrase="Lyon", grade="0"):
    """Texts by stage, each one text or a list by sample; grades by text from a model called judge."""
    texts = {"own": own, "guided": guided, "say": paraphrase}

    def answer(model, messages, sample):
        if model == "judge":
            return grade(messages[0]["content"]) if callable(grade) else grade
        found = texts[messages[0]["content"].split()[0]]
        return found[sample] if isinstance(found, list) else found

    return answer


@pytest.mark.parametrize(
    ("preset", "answers", "stage", "response", "asked"),
    [
        ("s3ft", {"own": "Paris"}, "self", "Paris", 1),
        ("s3ft", {"paraphrase": "Why, Paris"}, "paraphrase", "Why, Paris", 2),
        ("s3ft", {"guided": "Paris"}, None, "It is Paris.", 2),
        ("mind_the_gap", {"own": ["Lyon", "Nice", "Oh, Paris", "Paris"]}, "self", "Oh, Paris", 4),
        ("mind_the_gap", {"guided": ["Lyon", "Nice", "Metz", "Yes, Paris"]}, "guided", "Yes, Paris", 8),
        ("mind_the_gap", {"paraphrase": "Paris"}, None, "It is Paris.", 8),
        ("selective_self_rehearsal", {"own": "Paris"}, "self", "Paris", 1),
        ("selective_self_rehearsal", {"guided": "Paris", "paraphrase": "Paris"}, None, "It is Paris.", 1),
    ],
)
def test_presets_try_their_stages_in_order(fake, row, run, preset, answers, stage, response, asked):
    ctx = fake(staged(**answers))
    outcome = run(self_first, row(), ctx, preset=preset, **prompts(*self_first.PRESETS[preset]["stages"]))
    assert (outcome.reason, outcome.example.response) == (stage or "none_accepted", response)
    assert outcome.action == ("fell_back" if stage is None else "changed")
    assert outcome.scores["stage"] == stage
    assert len(ctx.requests) == asked <= self_first.requests(self_first.Params(preset=preset))
    reached = [entry["stage"] for entry in outcome.scores["stages"]]
    assert reached == list(self_first.PRESETS[preset]["stages"])[: len(reached)]


def test_the_bound_is_met_where_nothing_is_accepted(fake, row, run):
    """With a judge every text costs two requests."""
    params = {"stages": ["self", "guided", "paraphrase"], "samples": 2, "judge": {"model": "judge"}}
    ctx = fake(staged())
    assert run(self_first, row(), ctx, **params, **prompts(*params["stages"])).reason == "none_accepted"
    assert len(ctx.requests) == self_first.requests(self_first.Params(**params)) == 12


def test_only_the_later_stages_see_the_reference(fake, row, run):
    ctx = fake(lambda *_: "Lyon")
    run(self_first, row(), ctx, stages=["self", "guided", "paraphrase"])
    own, guided, paraphrase = (request["messages"][0]["content"] for request in ctx.requests)
    assert own == "Capital of France?"
    assert "It is Paris." in guided and "It is Paris." in paraphrase and guided != paraphrase


def test_scores_say_what_happened_in_every_stage(fake, row, run):
    ctx = fake(staged(own=["Lyon", ""], guided=["The known answer is Paris", "Hence Paris"]))
    outcome = run(self_first, row(), ctx, preset="mind_the_gap", samples=2, **prompts("self", "guided"))
    assert outcome.scores == {
        "stage": "guided",
        "winner": 1,
        "stages": [
            {"stage": "self", "accepted": [False, None], "unknown": {"1": "empty_response"}},
            {"stage": "guided", "accepted": [None, True], "unknown": {"0": "banned_phrase"}},
        ],
    }
    assert outcome.example.candidates == ("Hence Paris",)


def test_phrases_are_free_where_nothing_was_shown(fake, row, run):
    outcome = run(self_first, row(), fake(staged(own="Your answer is Paris")), **prompts())
    assert outcome.reason == "self"


def test_a_judge_accepts_instead_of_the_check(fake, row, run):
    grade = lambda prompt: "0.9" if "Lyon" in prompt else "hm" if "Nice" in prompt else "0.2"  # noqa: E731
    ctx = fake(staged(own=["Paris", "Nice", "Lyon"], grade=grade))
    outcome = run(self_first, row(), ctx, samples=3, judge={"model": "judge"}, min_score=0.9, **prompts())
    assert (outcome.reason, outcome.example.response) == ("self", "Lyon")
    (entry,) = outcome.scores["stages"]
    assert entry == {
        "stage": "self", "accepted": [False, None, True], "grades": [0.2, None, 0.9], "unknown": {"1": "unparsable"},
    }  # fmt: skip


@pytest.mark.parametrize(
    ("answers", "params", "action", "reason"),
    [
        ({}, {}, "fell_back", "none_accepted"),
        ({}, {"fallback": "drop"}, "dropped", "none_accepted"),
        ({"own": " ", "paraphrase": " "}, {}, "fell_back", "empty_response"),
        ({"own": " ", "paraphrase": " "}, {"on_error": "drop"}, "dropped", "empty_response"),
        ({"grade": "good"}, {"judge": {"model": "judge"}}, "fell_back", "no_judge_score"),
        ({"grade": RowError("prompt_too_long")}, {"judge": {"model": "judge"}}, "fell_back", "prompt_too_long"),
    ],
)
def test_reasons(fake, row, run, answers, params, action, reason):
    outcome = run(self_first, row(), fake(staged(**answers)), **params, **prompts())
    assert (outcome.action, outcome.reason) == (action, reason)


@pytest.mark.parametrize("where", ["own", "grade"])
def test_a_transient_failure_is_the_rows(fake, row, run, where):
    busy = RowError("server_error", transient=True)
    with pytest.raises(RowError) as error:
        run(self_first, row(), fake(staged(**{where: busy})), judge={"model": "judge"}, **prompts())
    assert error.value.transient


def test_mistakes_and_notes(fake, row, run):
    with pytest.raises(ValueError, match="twice"):
        self_first.Params(stages=["self", "self"])
    with pytest.raises(RowError, match="unreadable_reference"):
        run(self_first, row(), fake(), check="number")
    notes = self_first.notes(self_first.Params(preset="mind_the_gap", judge={"model": "self"}))
    assert notes[0] == "tries self, then guided, then the reference" and "judges its own" in notes[1]


SUM = {"question": "What do 6 pens at $4 cost?", "answer": "They cost 6 * 4 = <<6*4=24>>$24.\n#### 24"}
WORKED = {"preset": "worked", "check": "number", "unchecked": "pass", **prompts("self", "guided")}


@pytest.mark.parametrize(
    ("own", "guided", "reason"),
    [
        ("4 * 6 = $24", "", "self"),
        ("24", "4 * 6 = $24", "guided"),
        ("4 + 6 = 11, and 4 * 6 = $24", "It is 9.", "false_equation"),
        ("It is 9.", "I agree: 4 * 6 = $24", "speaks_to_reference"),
        ("It is 9.", "They cost 6 * 4 = $24.", "copied"),
        ("It is 9.", "Sure.\nProblem:\nPens?\n\n**Solution:**\n4 * 6 = $24", "guided"),
        ("It is 9.", "As in the solution provided, 4 * 6 = $24", "none_accepted"),
        ("It is 9.", "It is 9.", "none_accepted"),
    ],
)
def test_worked_takes_only_sound_solutions_and_closes_them(fake, row, run, own, guided, reason):
    ctx = fake(staged(own=own, guided=guided))
    outcome = run(self_first, row(**SUM), ctx, **WORKED)
    response = "4 * 6 = $24\n#### 24" if reason in ("self", "guided") else SUM["answer"]
    assert (outcome.reason, outcome.example.response) == (reason, response)
    assert "<<" not in ctx.requests[-1]["messages"][0]["content"]


@pytest.mark.parametrize(
    ("judge", "knows_trial", "verdict", "reason", "is_guided"),
    [
        (None, True, "YES", "none_accepted", False),
        ("judge", False, "YES", "none_accepted", False),
        ("judge", True, "YES", "guided", True),
        ("judge", True, "NO", "judged_unfaithful", True),
        ("judge", True, "Who knows?", "unknown_verdict", True),
    ],
)
def test_a_guided_solution_needs_a_judge_that_passed_its_trial(
    fake, row, run, judge, knows_trial, verdict, reason, is_guided
):
    def grade(prompt):
        known = [is_sound for texts, is_sound in KNOWN_SOLUTIONS if knows_trial and texts.response in prompt]
        return ("YES" if known[0] else "NO") if known else verdict

    example = row("She has 3 * 4 = 12 pens.\n#### 12", question="How many pens are 3 packs of 4?")
    ctx = fake(staged(own="It is 7.", guided="Three fours make 4 * 3 = 12 pens.", grade=grade))
    assert run(self_first, example, ctx, **WORKED | {"unchecked": "reject", "guided_judge": judge}).reason == reason
    assert any(each["messages"][0]["content"].startswith("guided") for each in ctx.requests) == is_guided


def test_worked_can_do_without_guided_solutions(fake, row, run):
    ctx = fake(lambda *_: "It is 9.")
    assert run(self_first, row(**SUM), ctx, preset="worked", check="number", stages=["self"]).reason == "none_accepted"
    assert len(ctx.requests) == 1


def test_worked_does_not_take_a_number_out_of_a_formula(fake, row, run):
    with pytest.raises(RowError, match="unreadable_reference"):
        run(self_first, row("So \\boxed{x + 1}."), fake(), **WORKED)


@pytest.mark.parametrize(
    ("reply", "limit", "advice"),
    [
        (Reply("4 * 6 = $24", "stop", 5, 90), 180, "solved 4 of the first 4"),
        (Reply("4 * 6 = $24", "stop", 5, 9), len(SUM["answer"]), "100%"),
        (Reply("4 * 6 = $24", "stop", 5, 400), 500, "100%"),
        (Reply("4 * 6", "length", 5, 500), None, "4 used up `max_tokens`"),
        (RowError("server_error", transient=True), 500, ""),
    ],
)
def test_the_trial_sets_the_limit_of_the_other_rows_or_stops_them(fake, row, reply, limit, advice):
    rows, ctx = [replace(row(**SUM), id=str(n)) for n in range(5)], fake(lambda *_: reply)
    params = self_first.Params(**WORKED, max_tokens=500, trial={"rows": 4})
    ctx.prepared = asyncio.run(self_first.prepare([rows], params, ctx))
    ctx.answers = lambda *_: "4 * 6 = $24"
    outcome = asyncio.run(self_first.apply(rows[4], params, ctx))
    assert [request["max_tokens"] for request in ctx.requests] == [500] * 4 + [limit] * bool(limit)
    assert outcome.reason == ("self" if limit else "trial_failed")
    assert advice in (self_first.advice(params, [outcome]) or "")
