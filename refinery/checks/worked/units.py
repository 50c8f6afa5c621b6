"""The unit that stands with a number. Units are told apart, and never converted. Their names are English."""

import re
from dataclasses import dataclass

from refinery.text.numbers import Number, places

_SPELLINGS = """
    millimetre millimeter mm, centimetre centimeter cm, metre meter m, kilometre kilometer km kph kmph, inch inches,
    foot feet ft, yard yd, mile mi mph, acre, hectare, milligram mg, gram g, kilogram kilo kg, tonne ton, ounce oz,
    pound lb £, millilitre milliliter ml, litre liter l, gallon gal, quart, pint, cup, teaspoon tsp, tablespoon tbsp,
    millisecond ms, second sec s, minute min, hour hr h, day, week, month, year yr, dozen, dollar usd $, cent ¢,
    euro eur €, yen ¥, rupee ₹, degree °, radian rad, watt, kilowatt kw, kwh, volt, joule, newton, calorie cal, kcal,
    byte, kilobyte kb, megabyte mb, gigabyte gb
"""
UNITS = {
    spelling + plural: spellings.split()[0]
    for spellings in _SPELLINGS.split(",")
    for spelling in spellings.split()
    for plural in ("", "s" * (len(spelling) > 1))
}
"""Each spelling with the unit's name."""
_POWERS = {"square": 2, "sq": 2, "2": 2, "²": 2, "cubic": 3, "3": 3, "³": 3}
_DECORATION = re.compile(r"\\(?:text|mathrm|textbf|mbox)\b|\\[,;: )\]]|[{}*~]|\$(?!\d)")
_AFTER = re.compile(
    r"[ -]*(?:(?P<adjective>square|sq|cubic)\.? )?(?P<unit>[a-z]+|[€£¢°₹¥])(?:\^?(?P<power>[23²³])(?!\d))?"
    r"(?: ?(?:/|per ) ?(?P<per>[a-z]+))?"
)
_CURRENCY = re.compile(r"[-+]?\\?([$£€¥])")
_LATEX_END = re.compile(r"[^$\n]*[^$\s]\$(?!\d)|\$(?!\d)")


@dataclass(frozen=True, slots=True)
class Unit:
    name: str
    power: int = 1
    per: str | None = None

    def differs_from(self, other: Unit) -> bool:
        """ "$10" may be short for "$10 per hour"."""
        has_other_rate = bool(self.per and other.per and self.per != other.per)
        return (self.name, self.power) != (other.name, other.power) or has_other_rate


def read_words_after(text: str, end: int) -> str:
    return " ".join(_DECORATION.sub(" ", text[end : end + 60].partition("\n")[0]).lower().split()).replace(" ^ ", "^")


def read_unit(text: str, start: int, end: int) -> Unit | None:
    """Return the unit of the number at these offsets, which include a currency's sign."""
    after = _AFTER.match(read_words_after(text, end).replace("^ ", "^"))
    per = UNITS.get(after["per"] or "") if after else None
    currency = _CURRENCY.match(text, start)
    if currency and not (currency[0][-2:] == "$" and _LATEX_END.match(text, end)):
        return Unit(UNITS[currency[1]])
    if after is None or after["unit"] not in UNITS:
        return None
    per = "hour" if after["unit"].endswith("ph") else per
    return Unit(UNITS[after["unit"]], _POWERS.get(after["adjective"] or after["power"], 1), per)


def find_unit(text: str, number: Number) -> Unit | None:
    """Return the last unit that the text gives this number."""
    return next(filter(None, (read_unit(text, *place) for place in reversed(places(text, number)))), None)


def have_other_units(first: str, second: str, number: Number) -> bool:
    """Whether both texts give the number a unit, and not the same."""
    one, other = find_unit(first, number), find_unit(second, number)
    return bool(one and other and one.differs_from(other))
