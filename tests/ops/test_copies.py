"""`lexical_filter` with `mere_copies`."""

import pytest

from refinery.ops import lexical_filter

LONG = (
    "The old bridge over the river is closed in winter, because ice forms on its cables and may fall on the cars below."
)
RAIN = "Heavy rain on hills led to floods in lower town. "
ARTICLED = "Heavy rain on the hills led to the floods in the lower town. "
EXAM = "Which tree stays green?\nA. Oak\nB. Holly"


@pytest.mark.parametrize(
    ("question", "reference", "text", "reason"),
    [
        ("Why?", LONG, LONG.replace("old", "ancient").replace("closed", "shut"), "mere_copy"),
        ("When?", "The shop opens at nine.", "The store opens at nine.", "mere_copy"),
        ("When?", "The shop opens at nine.", "At nine the store opens.", None),
        (
            "Which?",
            "Trees:\n- oak\n- ash\n- elm\n- yew",
            "Here are some trees:\n- oak\n- ash\n- elm\n- yew",
            "mere_copy",
        ),
        (
            "How?",
            "sit ups, pushups, planks, long runs",
            "Try these: sit-ups, push-ups, planks, long runs.",
            "mere_copy",
        ),
        ("Why?", LONG.replace("closed", "clsoed"), f"There is a good reason for all of that. {LONG}", "mere_copy"),
        ("Why?", "We keep the recods for upto ten yrs.", "We keep all records for up to ten years.", "mere_copy"),
        ("Why?", LONG, f"{LONG} That is to say: {LONG}", "mere_copy"),
        ("Why?", RAIN, RAIN.replace("led to", "resulted in"), "mere_copy"),
        ("Why?", RAIN, RAIN.replace("led to", "has resulted in"), None),
        ("Why?", RAIN, ARTICLED, "mere_copy"),
        ("Why?", RAIN * 6, (ARTICLED * 6).replace("Heavy", "Hard", 3), "mere_copy"),
        ("Where?", "top of hill", "The top of the hill.", "mere_copy"),
        ("Where?", "Leeds", "Leeds is where she was born.", None),
        ("Which?", "oak: tree, fern: herb", "Oak is a tree, fern a herb.", None),
        ("Where?", "Leeds", "She was born in Leeds.", None),
        (EXAM, "B. Holly. waxy leaves", "The answer is B, holly. Waxy leaves.", "mere_copy"),
        (EXAM, "B. Holly. waxy leaves", "The answer is B, holly. Its leaves are waxy.", None),
        (EXAM, "B. Holly", "B. Holly.", "mere_copy"),
        (EXAM, "B. Holly", "The answer is B, holly.", None),
    ],
)
def test_a_copy_is_told_from_a_rewrite(run, row, fake, question, reference, text, reason):
    outcome = run(lexical_filter, row(reference, response=text, question=question), fake(), mere_copies=True)
    assert outcome.scores["reasons"] == [reason]
