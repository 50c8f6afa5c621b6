"""Code, addresses and placeholders in running text."""

import pytest

from refinery.text.literals import find_literals, strip_literals
from refinery.text.numbers import with_24_hours


@pytest.mark.parametrize(
    ("kind", "before", "span", "after"),
    [
        ("address", "See ", "https://example.org/a-b?c.d=e&f=%20#g", "."),
        ("address", "See [the map](", "https://example.org/map", "), please."),
        ("address", "(at ", "https://example.org/wiki/Mole_(unit)", ")"),
        ("address", "请访问", "https://example.org/help", "了解详情。"),
        ("address", "Try **", "www.example.org/x", "**!"),
        ("address", "It is on ", "shop.example.com", ", as ever."),
        ("address", "Write to ", "lost.property+bus@mail.example.org", "."),
        ("placeholder", "Dear ", "{first_name}", ","),
        ("placeholder", "Until ", "{{ pass.expiry }}", "."),
        ("placeholder", "In ", "${HOME}", "/bin"),
        ("placeholder", "You owe ", "{0:.2f}", " euros"),
        ("placeholder", "Row ", "%(colour)s", "."),
        ("placeholder", "Hello ", "%1$s", "!"),
        ("code", "Type ", "`curl https://example.org/{id}`", " there."),
    ],
)
def test_a_span_is_found_without_the_marks_around_it(kind, before, span, after):
    text = before + span + after
    assert find_literals(text) == [(kind, span, len(before), len(before + span))]
    assert strip_literals(text) == f"{before} {after}"


@pytest.mark.parametrize(
    "text",
    [r"\frac{a}{b} \text{cm} x^{n} y_{i}", "The set {1, 2} has 50% of them, or 20%d.", "Meet @ noon, e.g. at St.Olaf."],
)
def test_formulas_and_prose_have_none(text):
    assert find_literals(text) == []


def test_the_clock_counts_to_24():
    assert with_24_hours("12 am, 9am, 12:30 p.m. or 6.15 PM; 5 amps") == "0:00, 9:00, 12:30. or 18:15; 5 amps"
