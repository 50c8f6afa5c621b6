"""Numbers in prose are read however they are written."""

from fractions import Fraction

import pytest

from refinery.text.numbers import read_implied, read_stated


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("twenty-four months", ["24"]),
        ("Twenty four months", ["24"]),
        ("two hundred and five guests", ["205"]),
        ("a hundred thousand", ["100000"]),
        ("three million two hundred thousand and six", ["3200006"]),
        ("two dozen eggs, or 3 dozen", ["24", "36"]),
        ("between five and ten", ["5", "10"]),
        ("two point five litres", ["2.5"]),
        ("two and a half hours", ["2.5"]),
        ("three quarters, two-thirds", ["3/4", "2/3"]),
        ("the twenty-first and the eighth", ["21", "8"]),
        ("the 21st", ["21"]),
        ("sixty percent", ["60"]),
        ("1½ cups", ["1.5"]),
        ("٣٥ and ４２", ["35", "42"]),
        ("3,5 kg for 1.250,75 euros", ["3.5", "1250.75"]),
        ("7 250 or 7,250", ["7250"]),
        ("$5k, 2.5M and 3 bn", ["5000", "2500000", "3000000000"]),
        ("opens at 9:00", ["9"]),
        ("1914–18", ["1914", "1918"]),
        ("10-20%, and -3 degrees", ["10", "20", "-3"]),
        ("1. one of the first\n2. a second-hand, often tenuous H2O", []),
    ],
)
def test_stated_values(text: str, values: list[str]) -> None:
    assert read_stated(text) == set(map(Fraction, values))


@pytest.mark.parametrize(
    ("stated", "implied"),
    [("2 times", "twice"), ("50%", "half"), ("1 hour", "one hour"), ("Henry the 8th", "Henry VIII"), ("25%", "0.25")],
)
def test_a_loose_word_stands_for_its_number(stated: str, implied: str) -> None:
    assert read_stated(stated) and read_stated(stated) <= read_implied(implied)


def test_a_word_that_begins_like_a_month_is_no_number() -> None:
    assert read_implied("In March") == {3} and not read_implied("Maria decided on Marketing")
