"""A value is read whole or not at all."""

from fractions import Fraction

import pytest

from refinery import checks


@pytest.mark.parametrize(
    "written", ["41{,}600", "41\\,600", "41,\\!600", "41\u202f600", "41'600", "\\$41{,}600.00", "41.6 thousand"]
)
@pytest.mark.parametrize("kind", ["number", "boxed", "numbers"])
def test_grouped_digits_are_one_number(kind, written):
    text = f"The rent is \\boxed{{{written}}}."
    assert checks.agrees(kind, text, "41600") and not checks.agrees(kind, text, "600")


def test_math_reads_grouped_digits():
    assert checks.agrees("math", "\\boxed{41\\,600}", "41{,}600")


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("12,50,000 rupees", 1_250_000),
        ("2{,}5 litres", Fraction(5, 2)),
        ("$2\\frac{1}{4}$ cups", Fraction(9, 4)),
        ("\\tfrac{3}{8}", Fraction(3, 8)),
        ("an area of 36 cm^2", 36),
        ("36 \\text{ m}^{2}", 36),
        ("3万", 30_000),
        ("90^\\circ", 90),
        ("$15/h", 15),
        ("-\\$8", -8),
        ("in 2019 350 came", 350),
    ],
)
def test_last_number_is_whole(text, value):
    assert checks.last_number(text) == (value, False)


@pytest.mark.parametrize(
    "text",
    ["2^{10}", "3^4", "\\sqrt{2}", "4\\pi", "\\frac{\\pi}{2}", "\\frac{1}{x}", "\\frac{\\sqrt{3}}{2}", "at 9:45",
     "12/05/2024", "1,2345", "2,5", "1.234,56", "41 600", "2½", "40k"],
)  # fmt: skip
def test_a_fragment_is_no_number(text):
    assert checks.last_number(f"After 7 steps: {text}") is None


@pytest.mark.parametrize("text", ["\\boxed{2} or \\boxed{5}", "$x = \\boxed{2}$ and $x = \\boxed{5}$"])
def test_boxes_side_by_side_are_one_answer(text):
    assert checks.agrees("boxed", text, "2, 5") and not checks.agrees("boxed", text, "5")
