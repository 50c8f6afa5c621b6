from refinery.ops import drop_costly
from tests.ops.tables import Rows, apply, example, stay


def test_the_highest_go_and_the_others_stay_in_their_order():
    rows = [example(f"x{number}", meta={"loss": number % 5, "length": -number}) for number in range(10)]
    outcomes = apply(drop_costly, Rows("raw", rows), share=0.2)
    assert stay(outcomes) == ["x0", "x1", "x2", "x3", "x5", "x6", "x7", "x8"]
    assert {(o.reason, o.scores["cost"], o.scores["highest"]) for o in outcomes if o.action == "dropped"} == {
        ("costly", 4.0, 3.0)
    }
    assert stay(apply(drop_costly, Rows("raw", rows), share=0.5, by="length")) == ["x5", "x6", "x7", "x8", "x9"]


def test_a_row_without_a_number_goes_and_says_why():
    outcomes = apply(drop_costly, Rows("raw", [example("a", meta={"loss": 1}), example("b", meta={"loss": "much"})]))
    assert [(o.action, o.reason) for o in outcomes] == [("kept", "ok"), ("dropped", "not_a_number")]


def test_a_share_of_one_keeps_nothing_though_some_rows_have_no_number():
    rows = [example(f"x{number}", meta={"loss": number or "much"}) for number in range(10)]
    assert stay(apply(drop_costly, Rows("raw", rows), share=1.0)) == []
