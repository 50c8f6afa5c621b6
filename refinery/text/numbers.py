"""Parse numbers in running text, exactly."""

import re
import unicodedata
from bisect import bisect_left
from collections.abc import Iterable
from decimal import Decimal
from fractions import Fraction

from refinery.text.markdown import ListStyle, strip_list_marks
from refinery.text.words import find_words, words

Number = tuple[Fraction, bool]
"""(value, whether a percent sign follows): 60% is neither 60 nor 0.6."""

_COUNTING: tuple[ListStyle, ...] = ("number", "step")
_COMMA = r"(?:,|\{,\}|,\\!\ ?)"
_GROUP = rf"(?:{_COMMA}|\\[,;:\ ]\ ?|\\thinspace\ ?|['’_\u00a0\u2009\u202f])"
"""What stands between groups of thousands, in print and in LaTeX."""
_GROUPED = rf"(?:[0-9]{{1,3}}(?:{_GROUP}[0-9]{{3}})+|[0-9]{{1,2}}(?:,[0-9]{{2}})+,[0-9]{{3}})(?![0-9])"
"""1,250,000, or as in India 12,50,000."""
SCALES = {"thousand": 3, "million": 6, "billion": 9, "trillion": 12, "万": 4, "萬": 4, "亿": 8, "億": 8}
"""Words after a number, each with its power of ten."""
NUMBER = re.compile(
    rf"""
    (?<![A-Za-z0-9_])(?<![0-9]\.)                       # not inside a word (H2O) or a version (3.14.15)
    (?P<sign>(?<![\w)\]])[-+](?!\ ))?\ ?(?:\\?\$|[£€¥])?  # no sign: the minus of 3-4, a range, and of "- 4"
    (?:
      (?:(?P<units>[0-9]+)\ ?)?\\[dt]?frac\{{(?P<over>-?[0-9]+)\}}\{{(?P<under>[0-9]+)\}}
    | (?<![0-9]/)(?:(?P<whole>[0-9]+)\ )?(?P<top>[0-9]+)\ ?/\ ?(?P<bottom>[0-9]+)(?!/?[0-9])(?![.,][0-9])
    | (?P<plain>(?:{_GROUPED}|[0-9]+)(?:(?:\.|\{{[.,]\}})[0-9]+)?|(?<!\.)\.[0-9]+)
      (?:[eE](?P<exponent>[-+]?[0-9]{{1,3}})(?![\w])
       | \ ?(?:×|x|\*|\\times|\\cdot)\ ?10\^\{{?(?P<power>-?[0-9]{{1,3}})\}}?)?
    )
    (?:\ ?(?P<scale>(?i:thousand|million|billion|trillion)\b|[万萬亿億]))?
    (?P<percent>\s?\\?%|\s?per\ ?cent\b)?
    """,
    re.VERBOSE,
)
_UNIT_POWER = re.compile(r"(?:(?<![A-Za-z\\])(?:[kcdm]?m|ft|in|yd|mi|s|units?|meters?|feet|inches)\}?)\^\{?-?[123]\}?")
"""The power in cm^2, which is not a number of the text."""
_BEFORE_FRAGMENT = re.compile(
    r"""(?: [0-9](?:[,:/]|\}\{) | [0-9][万萬亿億千]              # 3,5  3:45  12/05/2024  3万5000
          | (?:\^|_\{|√|\\sqrt(?:\[\w\])?|\bsqrt)[({]? | \\[dt]?frac\{(?:[^{}]*\}\{)? | \}\}\{
          | (?:\\pi|π|\b[a-z])\ ?/\ ? )$""",
    re.VERBOSE,
)
_AFTER_FRAGMENT = re.compile(r"\^(?!\{?\\circ)|[²³¼-¾⅐-⅞]|\ ?(?:\\pi\b|π|\\sqrt|√)|/[a-z]\b(?<![hsmgld])|k\b")
_LIST = re.compile(r"[0-9],[0-9]{1,2},$")
"""The start of 1,2,3, whose commas are neither decimal nor between thousands."""
_SPACED_GROUP = re.compile(r"(?<![0-9.,])[0-9]{1,3} [0-9]{3}(?![0-9])")


def last_number(text: str) -> Number | None:
    """(value, whether a percent sign follows) of the last number in `text`, exact, or None.

    Reads 1,234.50, 7{,}250, 7\\,250, .5, -3, $5, 3/4, 1 1/2, \\frac{3}{4}, 2e-5, 1.5 × 10^3 and 2 million. A comma
    groups thousands only. Words ("seven") and intervals are not understood. A sign touches its number or the currency
    before it: "10 - 4" and the bullet "- 4" hold 4. If the last digits are only a part of a value (2^10, \\sqrt{2},
    3:45, 12/05/2024) or can be read in two ways (3,5 and 7 250), the result is None.
    """
    text = _UNIT_POWER.sub(" ", text.replace("−", "-"))
    matches = list(NUMBER.finditer(text))
    return _number(matches[-1]) if matches and not _is_fragment(matches[-1]) else None


def _is_fragment(match: re.Match[str]) -> bool:
    text, start = match.string, match.end() - len(match[0].lstrip())
    before = text[max(start - 40, 0) : start]
    if _LIST.search(before):
        return False
    if _BEFORE_FRAGMENT.search(before) or _AFTER_FRAGMENT.match(text, match.end()):
        return True
    groups = (_SPACED_GROUP.match(text, index) for index in range(max(start - 4, 0), start))
    return any(group and group.end() == start + 3 for group in groups)


def ungroup_digits(text: str) -> str:
    """Remove what LaTeX and print put between thousands, but for plain commas, which may part the items of a tuple."""
    return re.sub(rf"(?<![0-9.]){_GROUPED}", lambda number: re.sub(r"[^0-9]{2,}|[^0-9,]", "", number[0]), text)


def places(text: str, wanted: Number) -> list[tuple[int, int]]:
    """Return (start, end) of each number in `text` that equals `wanted`, in any notation: 1,200 equals 1200."""
    found = [match for match in NUMBER.finditer(text.replace("−", "-")) if _number(match) == wanted]
    return [(match.end() - len(match[0].lstrip()), match.end()) for match in found]


def all_numbers(text: str) -> set[Number]:
    """Return every number, parsed as in `last_number`, except the markers of a numbered list ("2. ")."""
    plain = strip_list_marks(text.replace("−", "-"), _COUNTING)
    return {number for match in NUMBER.finditer(plain) if (number := _number(match))}


def near(found: Number, wanted: Number, tolerance: float) -> bool:
    """Whether the values differ by at most `tolerance` times the wanted one. A percentage matches only percentages."""
    return found[1] == wanted[1] and abs(found[0] - wanted[0]) <= Fraction(tolerance) * abs(wanted[0])


def shares(candidate: str, reference: str, tolerance: float) -> tuple[float | None, float | None]:
    """Return (recall, precision) of the distinct numbers in `candidate` against those in `reference`; None for x/0."""
    found, wanted = all_numbers(candidate), all_numbers(reference)
    return _share(wanted, found, tolerance), _share(found, wanted, tolerance)


def _share(wanted: Iterable[Number], found: Iterable[Number], tolerance: float) -> float | None:
    """Share of `wanted` that are near one of `found`."""
    values = {percent: sorted(v for v, p in found if p == percent) for percent in (False, True)}
    hits = []
    for value, percent in wanted:
        slack = Fraction(tolerance) * abs(value)
        at = bisect_left(values[percent], value - slack)
        hits.append(at < len(values[percent]) and values[percent][at] <= value + slack)
    return sum(hits) / len(hits) if hits else None


def _number(match: re.Match[str]) -> Number | None:
    value = _fraction(match)
    if value is not None and match["scale"]:
        value *= 10 ** SCALES[match["scale"].lower()]
    return None if value is None else (-value if match["sign"] == "-" else value, match["percent"] is not None)


def _fraction(match: re.Match[str]) -> Fraction | None:
    """Exact value of one match of `NUMBER` without its sign; None for a division by zero."""
    top, bottom = match["over"] or match["top"], match["under"] or match["bottom"]
    if top is None:
        digits = re.sub(r"\{\.\}|\{,\}(?![0-9]{3}(?![0-9]))|(?<=^0)\{,\}", ".", match["plain"])  # 3{,}5 is 3.5
        digits = re.sub(r"[^0-9.]", "", digits)
        if digits.count(".") > 1:
            return None
        value = Fraction(Decimal(digits))
        return value * Fraction(10) ** int(match["exponent"] or match["power"] or 0)
    if Decimal(bottom) == 0:
        return None
    return Fraction(Decimal(match["whole"] or match["units"] or 0)) + Fraction(Decimal(top)) / Fraction(Decimal(bottom))


# --- numbers in prose, however they are written

_SMALL = (
    "zero one two three four five six seven eight nine ten eleven twelve thirteen fourteen fifteen sixteen seventeen "
    "eighteen nineteen"
).split()
_TENS = "twenty thirty forty fifty sixty seventy eighty ninety".split()
_ORDINALS = {"first": "one", "second": "two", "third": "three", "fifth": "five", "eighth": "eight", "ninth": "nine"}
_ORDINALS |= {"twelfth": "twelve"} | {f"{ten[:-1]}ieth": ten for ten in _TENS}
_ORDINALS |= {f"{word}th": word for word in _SMALL[4:] if word not in _ORDINALS.values()}
_VALUES = {word: value for value, word in enumerate(_SMALL)} | {ten: 20 + 10 * i for i, ten in enumerate(_TENS)}
_VALUES |= {ordinal: _VALUES[word] for ordinal, word in _ORDINALS.items()}
_FACTORS = {"dozen": 12, "hundred": 100} | {word: 10**power for word, power in SCALES.items() if word.isascii()}
_PARTS = {"half": 2, "halves": 2, "quarter": 4} | {word: _VALUES[word] for word in _ORDINALS if _VALUES[word] > 2}
_LOOSE = {"once": 1, "single": 1, "twice": 2, "double": 2, "both": 2, "pair": 2, "couple": 2, "thrice": 3, "triple": 3}
_LOOSE |= {"none": 0, "decade": 10, "century": 100, "noon": 12, "midnight": 12, "fortnight": 14}
_ROMAN = "I II III IV V VI VII VIII IX X XI XII XIII XIV XV XVI XVII XVIII XIX XX".split()
_MONTHS = "January February March April May June July August September October November December".split()
_NUMBERED = {name: number for listed in (_ROMAN, _MONTHS) for number, name in enumerate(listed, 1)}


def _one_of(options: Iterable[str]) -> str:
    return rf"(?:{'|'.join(options)})\b"


_DIGIT_WORD, _FACTOR = _one_of(_SMALL[1:10]), _one_of(_FACTORS)
_BELOW_100 = (
    rf"(?:{_one_of(_TENS)}[- ]{_one_of(word for word, value in _VALUES.items() if 0 < value < 10)}|{_one_of(_VALUES)})"
)
_SPELLED = re.compile(
    rf"""\b(?:
      (?P<top>{_DIGIT_WORD})[- ](?P<part>{"|".join(_PARTS)})s?\b
    | (?P<whole>(?:a\ (?={_FACTOR})|{_BELOW_100})(?:[- ]?{_FACTOR}(?:\ (?:and\ )?{_BELOW_100})?)*)
      (?:\ point(?P<decimals>(?:\ {_one_of(_SMALL[:10])})+))?
    )""".replace("[- ]", r"[-\ ]"),
    re.IGNORECASE | re.VERBOSE | re.ASCII,
)
_CLOCK = re.compile(r"\b(?P<hour>1[0-2]|0?[1-9])(?:[:.](?P<minute>[0-5][0-9]))? ?(?P<half>[ap])\.?m\b", re.IGNORECASE)
_NOTATIONS = (
    (r"(?<![0-9.,])([0-9]{1,3}(?:\.[0-9]{3})+),([0-9]+)", lambda match: f"{match[1].replace('.', '')}.{match[2]}"),
    (r"(?<![0-9.,])([0-9]+),([0-9]{1,2})(?![0-9]|,[0-9])", r"\1.\2"),
    (r"(?<![0-9.,])[0-9]{1,3}(?: [0-9]{3})+(?![0-9])", lambda match: match[0].replace(" ", "")),
    (r"(?<=[0-9]):00\b", ""),
    (r"(?<=[0-9])[kK]\b", " thousand"),
    (r"(?<=[0-9])M\b|(?<=[0-9]) ?mn\b", " million"),
    (r"(?<=[0-9])B\b|(?<=[0-9]) ?bn\b", " billion"),
    (r"(?<=[0-9]) and a half\b", ".5"),
    (r"\b([0-9]+) (dozen|hundred)\b", lambda match: str(int(match[1][:99]) * _FACTORS[match[2]])),
    (r"\b([12][0-9])([0-9]{2}) ?[-–] ?([0-9]{2})\b(?!-)", r"\1\2 to \1\3"),
    (r"(?<=[0-9]) ?[-–] ?(?=[0-9])", " to "),
)
"""Other ways to write digits, each with the plain one: 1.250,5 and 3,5 and 7 250; 9:00; 5k; 1914-18; ranges."""


def with_digits(text: str) -> str:
    """Write the numbers of a text as `NUMBER` reads them: English words, the digits of any script, ½, 3,5 and 5k.
    "one" and ordinals up to "third" stay where they stand alone, since they seldom count anything."""
    if not text.isascii():
        text = unicodedata.normalize("NFKC", re.sub(r"(?<=[0-9])(?=[¼-¾⅐-⅞])", " ", text)).replace("⁄", "/")
        text = re.sub(r"\d", lambda digit: str(unicodedata.decimal(digit[0])), text)
    text = _SPELLED.sub(_spell_with_digits, text)
    for pattern, plain in _NOTATIONS:
        text = re.sub(pattern, plain, text)  # type: ignore[call-overload]
    return text


def with_24_hours(text: str) -> str:
    """Write "6 pm" as "18:00", as most languages do."""

    def convert(time: re.Match[str]) -> str:
        hour = int(time["hour"]) % 12 + (12 if time["half"].lower() == "p" else 0)
        return f"{hour}:{time['minute'] or '00'}"

    return _CLOCK.sub(convert, text)


def _spell_with_digits(match: re.Match[str]) -> str:
    if match["part"]:
        return f"{_VALUES[match['top'].lower()]}/{_PARTS[match['part'].lower()]}"
    if match[0].lower() in ("one", "first", "second", "third"):
        return match[0]
    total = group = 0
    for word in words(match["whole"]):
        factor = _FACTORS.get(word, 1)
        group = max(group, 1) * factor if factor > 1 else group + _VALUES.get(word, 0)
        total, group = (total + group, 0) if factor >= 1000 else (total, group)
    decimals = "".join(str(_VALUES[word]) for word in (match["decimals"] or "").lower().split())
    return f"{total + group}.{decimals}".rstrip(".")


def read_stated(text: str) -> set[Fraction]:
    """Return the values that a text states, with or without a percent sign."""
    return {value for value, _ in all_numbers(with_digits(strip_list_marks(text, _COUNTING)))}


def read_implied(text: str) -> set[Fraction]:
    """Return the values that another text may state without saying anything new: those of `read_stated`, and those of
    "twice", "half", "second", "VIII", "March", "6 pm" and the like."""
    plain = strip_list_marks(text, _COUNTING)
    found = all_numbers(with_24_hours(plain)) | all_numbers(plain) | all_numbers(with_digits(plain))
    values = {value for value, _ in found} | {value / 100 for value, is_percent in found if is_percent}
    values |= {value * 100 for value, _ in found if 0 < value < 1}
    for word in {match[0] for match in find_words(plain)}:
        lower = word.lower()
        values |= {Fraction(table[lower]) for table in (_VALUES, _LOOSE, _FACTORS) if lower in table}
        values |= {Fraction(top, _PARTS[lower]) for top in (1, 100) if lower in _PARTS}
        values |= {Fraction(_NUMBERED[word])} if word in _NUMBERED else set()
    return values
