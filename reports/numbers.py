"""All number formatting for reports.

Everywhere else shares and changes are fractions. Here 0.642 becomes "64.2%", and a change of -0.068 becomes "−6.8"
points. An interval follows its value in brackets, and its width sets the number of decimals. Unknown values are spelled
out in words, never shown as a number or left blank.
"""

import math
import re
from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple, Protocol

MINUS = "−"
NOT_ESTIMABLE = "not estimable"
ABSENT = "not measured"


class Interval(Protocol):
    """Anything with a value and its 95% interval, as fractions. Unknown ends are NaN, None or infinite."""

    @property
    def value(self) -> float | None: ...
    @property
    def low(self) -> float | None: ...
    @property
    def high(self) -> float | None: ...


class Range(NamedTuple):
    """A value with its interval."""

    value: float | None
    low: float | None
    high: float | None
    is_cosine: bool = False


def is_cosine(figure: object) -> bool:
    """Whether an estimate or a stored score is a similarity, which is never shown in percent or points."""
    return getattr(figure, "is_cosine", False) or getattr(figure, "metric", "") == "similarity"


def in_unit_of(change: Interval | None, like: object) -> Range | None:
    """Return a bare interval as one in the unit of `like`."""
    return None if change is None else Range(change.value, change.low, change.high, is_cosine(like))


def name_unit(change: object) -> str:
    """What follows a change in a sentence or a title."""
    return "in cosine" if is_cosine(change) else "points"


def number(value: float | int | None) -> float:
    """Convert to float; None (unknown) becomes NaN."""
    return math.nan if value is None else float(value)


def known(*values: float | None) -> bool:
    return not any(math.isnan(number(value)) for value in values)


def bounded(low: float | None, high: float | None) -> bool:
    """Whether both ends of the interval are finite."""
    return math.isfinite(number(high) - number(low))


def decimals(low: float, high: float) -> int:
    """Return the decimals to show for a value in percent or points, given its interval in the same unit."""
    half = abs(high - low) / 2
    if not math.isfinite(half):
        return 1
    return 0 if half >= 10 else 2 if 1e-9 < half < 0.1 else 1  # below 1e-9 is floating-point noise


def fixed(number: float, places: int, sign: bool = False) -> str:
    """Format with `places` decimals and a true minus sign, and a plus sign if `sign`; never "−0.0"."""
    if math.isinf(number):
        return "∞" if number > 0 else f"{MINUS}∞"
    text = f"{abs(number):,.{places}f}"
    zero = not text.strip("0.,")
    return ("" if zero else MINUS if number < 0 else "+" if sign else "") + text


def percent(value: float | None, places: int = 1) -> str:
    """0.642 as "64.2%"."""
    return f"{fixed(100 * number(value), places)}%" if known(value) else ABSENT


def score_interval(score: Interval | None) -> str:
    """A score from 0 to 1 with its interval, clipped to 0 and 100%: "64.2% [61.0, 67.4]"."""
    return _with_interval(score, unit="%", bounds=(0.0, 100.0))


def ratio_interval(ratio: Interval | None) -> str:
    """A ratio with its interval: "104% [90, 118]"."""
    return _with_interval(ratio, unit="%")


def points_interval(change: Interval | None) -> str:
    """A change in percentage points with its interval, clipped to ±100: "−6.8 [−9.1, −4.5]"."""
    return _with_interval(change, sign=True, bounds=(-100.0, 100.0))


def labelled_change(change: Interval | None) -> str:
    """For a column of changes in points, where that of a similarity must name its own unit."""
    return points_interval(change) + (" in cosine" if is_cosine(change) else "")


def brief_change(change: Interval) -> str:
    """As `points_interval`, in whole points: "−7 [−9, −5]"."""
    return _with_interval(change, sign=True, bounds=(-100.0, 100.0), places=2 if is_cosine(change) else 0)


def units_interval(change: Interval | None) -> str:
    """A change in its own unit, such as nats, with its interval: "+0.500 [+0.412, +0.588]"."""
    return _with_interval(change, sign=True, scale=1, places=3)


def _with_interval(
    estimate: Interval | None,
    unit: str = "",
    sign: bool = False,
    bounds: tuple[float, float] = (-math.inf, math.inf),
    scale: int = 100,
    places: int | None = None,
) -> str:
    """The interval is clipped to `bounds`, unless the value itself is outside them and so is not a share."""
    if estimate is None:
        return ABSENT
    if is_cosine(estimate):
        unit, scale, places, bounds = "", 1, places or 3, (bounds[0] / 100, bounds[1] / 100)
    value, low, high = (scale * number(part) for part in (estimate.value, estimate.low, estimate.high))
    if not known(value):
        return NOT_ESTIMABLE
    places = decimals(low, high) if places is None else places
    text = fixed(value, places, sign) + unit
    if not bounded(low, high):
        return f"{text} (no interval)"
    if bounds[0] <= value <= bounds[1]:
        low, high = max(low, bounds[0]), min(high, bounds[1])
    return f"{text} [{fixed(low, places, sign)}, {fixed(high, places, sign)}]"


def half_width(change: Interval) -> str:
    """The half-width of a change's interval, in points: "± 1.9"."""
    half = 50 * (number(change.high) - number(change.low))
    return f"± {fixed(half, 1)}" if math.isfinite(half) else "no interval"


def points(value: float | None, places: int = 1) -> str:
    """A change of -0.068 as "−6.8"."""
    return fixed(100 * number(value), places, sign=True) if known(value) else ABSENT


def change_like(value: float | None, like: object) -> str:
    """A change without its interval, in the unit of the estimate `like`."""
    return fixed(number(value), 3, sign=True) if is_cosine(like) and known(value) else points(value)


def detectable(change: float, share: bool = True) -> str:
    """The minimum detectable change in points: "1.9"; "> 100" for a share if no change would be detectable."""
    return "> 100" if share and change > 1 else fixed(100 * change, 1)


def margin_points(margin: float) -> str:
    """A margin of 0.05 as "5"."""
    return f"{100 * margin:g}"


def p_value(p: float | None) -> str:
    """0.0004 as "< 0.001", 0.0123 as "0.012", 0.34 as "0.34"."""
    p = number(p)
    if not known(p):
        return ABSENT
    if p < 0.001:
        return "< 0.001"
    if p > 0.99:
        return "> 0.99"
    return f"{p:.3f}" if p < 0.095 else f"{p:.2f}"


def p_said(p: float | None) -> str:
    """In a sentence: "p < 0.001", "p = 0.012"."""
    text = p_value(p)
    return f"p {text}" if text[0] in "<>" else f"p = {text}"


def count(n: int | float | None) -> str:
    """1319 as "1,319"."""
    return f"{int(number(n)):,}" if known(n) else ABSENT


def counted(n: int, noun: str) -> str:
    """A count with its noun: "1 row", "1,319 rows"."""
    return f"{count(n)} {noun}{'' if n == 1 else 's'}"


def part(n: int, total: int) -> str:
    """A count with its share: "641 (64%)". Below 1% and above 99% it has a decimal, so a few do not look like none."""
    if not total:
        return count(n)
    share = 100 * n / total
    places = 1 if 0 < share < 1 or 99 < share < 100 else 0
    if places and not 0.05 < share < 99.95:
        return f"{n:,} ({'<0.1' if share < 1 else '>99.9'}%)"
    return f"{n:,} ({fixed(share, places)}%)"


def decimal(value: float | None, digits: int = 3) -> str:
    """A number to `digits` significant digits: 0.00123 as "0.00123", 12345 as "12,345"."""
    value = number(value)
    if not known(value):
        return ABSENT
    if value == 0 or math.isinf(value):
        return fixed(value, 0)
    size = math.floor(math.log10(abs(value)))
    if size < -4:
        mantissa, exponent = f"{value:.{digits - 1}e}".split("e")
        return f"{mantissa}e{int(exponent)}".replace("-", MINUS)
    return fixed(value, max(0, digits - 1 - size))


def decimal_interval(value: float | None, low: float | None, high: float | None) -> str:
    """A number with its interval, whose width sets the number of decimals."""
    value, low, high = number(value), number(low), number(high)
    if not known(value):
        return NOT_ESTIMABLE
    if not known(low, high) or math.isclose(high, low, rel_tol=1e-6):  # equal up to rounding
        return decimal(value) + ("" if known(low, high) else " (no interval)")
    half = (high - low) / 2
    size = math.floor(math.log10(half))
    places = min(6, max(0, -size + (half < 2 * 10**size)))
    return f"{fixed(value, places)} [{fixed(low, places)}, {fixed(high, places)}]"


def plain_number(value: object) -> str:
    """A parameter as people write it: 0.0003 as "0.0003", 1e-06 as "1e-6", True as "true"."""
    if value is None:
        return "none"
    if isinstance(value, bool):
        return str(value).lower()
    return re.sub(r"e([+-])0*", r"e\1", f"{value:g}") if isinstance(value, float) else str(value)


def mark(value: float | None) -> str:
    """An item's score: "right", "wrong", or the part that was right."""
    value = number(value)
    if not known(value):
        return ABSENT
    return "right" if value >= 1 else "wrong" if value <= 0 else decimal(value)


def numbers(values: Sequence[float]) -> str:
    """Comma-separated numbers: "0, 1, 2"."""
    return ", ".join(map(plain_number, values))


def duration(seconds: float | None) -> str:
    """How long something took: "0.3 s", "42 s", "12 min", "3.4 h"."""
    seconds = number(seconds)
    if not known(seconds):
        return ABSENT
    if 0 < seconds < 9.95:
        return f"{seconds:.1f} s"
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"


def tokens(n: int | float | None) -> str:
    """A count of tokens, to three digits: "870", "34.1k", "1.20M"."""
    n = number(n)
    for size, letter in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if n >= size:
            return f"{decimal(n / size)}{letter}"
    return count(n)


def memory(size: float | None) -> str:
    """Bytes: "316 MB", "3.0 GB"."""
    size = number(size)
    if not known(size):
        return ABSENT
    return f"{decimal(size / 1e9, 2)} GB" if size >= 1e9 else f"{decimal(size / 1e6)} MB"


def energy(joules: float | None) -> str:
    """Joules: "840 Wh", "1.20 kWh"."""
    hours = number(joules) / 3600
    if not known(hours):
        return ABSENT
    return f"{decimal(hours / 1000)} kWh" if hours >= 1000 else f"{decimal(hours)} Wh"


def dollars(value: float | None) -> str:
    """A price in USD; one below $0.10 has two significant digits."""
    value = number(value)
    if not known(value):
        return "no price given"
    return f"${fixed(value, 2)}" if value >= 0.1 or value == 0 else f"${decimal(value, 2)}"


def published(value: float | None, places: int = 1) -> str:
    """A percentage or a count as a paper prints it: "64.2"; empty where the paper has none."""
    return fixed(number(value), 0 if number(value) >= 1000 else places) if known(value) else ""


def edge(value: float) -> str:
    """The end of a histogram's bin: "3", "0.975"."""
    return f"{value:.4g}".replace("-", MINUS)


def moment(time: datetime | None) -> str:
    """A UTC time to the minute."""
    return f"{time:%Y-%m-%d %H:%M} UTC" if time else "not finished"


def short(digest: str | None) -> str:
    """The first 12 characters of a digest, for display."""
    return (digest or "")[:12]
