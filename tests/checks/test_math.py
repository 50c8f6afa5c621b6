"""math against sympy's own equality, from a thread that is not the main one, and on what cannot be decided in time."""

import itertools
import threading

import pytest
import sympy

from refinery.checks import Check, agrees, compare, maths, timed

PAIRS = {
    "x^2 - 1": "x**2 - 1",
    "(x-1)(x+1)": "(x-1)*(x+1)",
    "2x": "2*x",
    "x + x": "x + x",
    "\\frac{x}{2}": "x/2",
    "0.5 x": "x/2",
    "\\sqrt{8}": "sqrt(8)",
    "2\\sqrt{2}": "2*sqrt(2)",
    "\\frac{6}{4}": "Rational(6, 4)",
    "1.5": "Rational(3, 2)",
}
"""LaTeX to sympy."""


def test_equal_exactly_where_sympy_says_so():
    pairs = list(itertools.combinations(PAIRS.items(), 2))
    ours = [agrees("math", f"It is ${a}$.", b) for (a, _), (b, _) in pairs]
    theirs = [sympy.simplify(sympy.sympify(f"({a}) - ({b})")) == 0 for (_, a), (_, b) in pairs]
    assert ours == theirs
    assert sum(ours) == 5


@pytest.mark.slow
def test_it_works_off_the_main_thread_and_side_by_side():
    found = {}
    texts = ["1/2", "1/3", "1/4", "1/5", "1/6"]
    threads = [threading.Thread(target=lambda t=t: found.update({t: agrees("math", t, "0.25")})) for t in texts]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert found == {text: text == "1/4" for text in texts}


@pytest.mark.slow
def test_what_takes_too_long_is_unknown_and_the_next_one_is_answered(monkeypatch):
    monkeypatch.setattr(timed, "LIMIT", 1.0)
    finding = compare(Check("math"), "$\\sum_{n=1}^{10000000} \\sin(n^n)$", "$\\prod_{n=1}^{90000000} \\cos(n)$")
    assert (finding.agrees, finding.unknown) == (None, "timed_out")
    monkeypatch.setattr(timed, "LIMIT", 30.0)
    assert agrees("math", "1+1", "2")


@pytest.mark.slow
@pytest.mark.parametrize(
    "text", ["9^{9^{9^{9}}}", "$\\frac{1}{0}$", "\\boxed{", "{" * 500, "\\frac{", "\u0000", "$$", "∑" * 50]
)
def test_odd_texts_never_crash(text, monkeypatch):
    monkeypatch.setattr(timed, "LIMIT", 2.0)
    assert compare(Check("math"), text, "5").agrees in (False, None)


@pytest.mark.parametrize(
    ("reference", "equal", "other"),
    [
        ("$5^{-30}$", "$\\frac{1}{5^{30}}$", "$5^{-31}$"),
        ("0.00000031", "$3.1 \\times 10^{-7}$", "0.00000013"),
        ("$(2^{-60}, 1)$", "$(\\frac{1}{2^{60}}, 1)$", "$(2^{-61}, 1)$"),
        ("$\\frac{u}{7^{30}}$", "$7^{-30} u$", "$\\frac{u}{7^{31}}$"),
        ("$\\frac{1}{3}$", "0.333333", "0.33"),
        ("$3 + \\mathrm{e}$", "$e + 3$", "$3$"),
        ("$7\\sqrt{2}$", "$7\\sqrt(2)$", "$7$"),
        ("$2 u+3 t$", "$3t + 2u$", "$2u + 3$"),
        ("$8 t$", "8t", "8"),
        ("22/5", "So each gets 4 2/5 of them.", "So each gets 3 2/5 of them."),
        ("$6 \\text{ cm}$", "\\boxed{6}", "\\boxed{6 \\text{ km}}"),
        (
            "<think>Halve 2u.</think>\n<answer>$u$</answer>",
            "<answer>u</answer>",
            "<think>$u$</think><answer>2u</answer>",
        ),
        ("#### 15", "#### Step 1\nWe get $15$.", "#### 16\nNext: what is $15$?"),
    ],
)
def test_what_the_library_alone_would_confuse(reference: str, equal: str, other: str) -> None:
    assert (agrees("math", equal, reference), agrees("math", other, reference)) == (True, False)


def test_words_are_no_products_of_letters():
    assert maths.read("half") is None
    assert maths.read("12 apples") == "12"
    assert maths.read("2xy") == "2*x*y"


@pytest.mark.parametrize(
    ("reference", "whole", "part"),
    [
        ("14 and 91", "\\boxed{91, 14}", "\\boxed{91}"),
        ("14 and 91", "They are 91 and 14.", "They are 15 and 91."),
        ("3, 8, and 11", "The values are 11, 8, 3", "The values are 8 and 11."),
        ("t = -4 or t = 9", "\\boxed{9, -4}", "t = 9"),
        ("t = -4 or t = 9", "Hence t = 9 or t = -4.", "Hence t = 4 or t = 9."),
        ("t = 4 \\lor t = 9", "$t=4$ or $t=9$", "9"),
        ("4 \\text{ and } 9", "\\boxed{4} and \\boxed{9}", "9"),
        ("4 \\quad 9", "4, 9", "13"),
        ("4 和 9", "9; 4", "9"),
        ("The roots are 4 and 9.", "\\boxed{4, 9}", "\\boxed{9}"),
        ("u < 2 or u > 6", "\\boxed{u < 2 \\text{ or } u > 6}", "u > 6"),
        ("(1, 6)", "They meet at (1, 6).", "They meet at (2, 6)."),
        ("The point is (1, 6).", "(1, 6)", "6"),
        ("The line is 3u + v - 4 = 0.", "3u + v - 4 = 0", "The line is u - v = 0."),
        ("The answer is u^2 + 6", "We get 6 + u^2.", "We get u^3 + 6."),
        ("It is 5 + sqrt(3).", "\\boxed{5 + \\sqrt{3}}", "5"),
        ("The area is 9 pi.", "9\\pi", "9"),
        ("2 hours and 45 minutes", "It takes 2 hours 45 minutes.", "It takes 45 minutes."),
        ("between 4 and 9", "from 4 to 9", "from 5 to 9"),
        ("9", "It is 9.", "It is 4 or 9."),
    ],
)
def test_part_of_an_answer_is_not_the_answer(reference: str, whole: str, part: str) -> None:
    assert (agrees("math", whole, reference), agrees("math", part, reference)) == (True, False)


@pytest.mark.parametrize(
    "prose",
    [
        "On day 4, 12 are left.",
        "She sells 4 and 12 remain.",
        "She has 4 and 8, so 4 + 8 = 12.",
        "That makes 3 x 4 = 12 boxes.",
        "Since u = 4, v = 12.",
        "It is 12 - a dozen.",
        "It is 12, I think.",
        "The answer is 12. Check it with 5 and 7.",
        "It is 24/2 or 12.",
        "With 2 + 12 gone, we have $12$.",
        "It costs $4 a piece and $12 in all.",
        "She keeps $20-$5-$3 = $12.",
        "Each gets 1,200/100 = 12.",
        "5 plus 7 is 12",
        "All of them (that is 12)",
    ],
)
def test_numbers_beside_an_answer_are_not_parts_of_it(prose: str) -> None:
    assert agrees("math", prose, "12") and agrees("math", "12", prose)
