"""Text rules that check whether an answer agrees with a reference; used by filters, judges and validation selection.

Every rule extracts one comparable value from each text (`value_of`) and compares the two. If a rule finds nothing in a
text (no number, no box, no single letter), that text agrees with nothing, not even an empty reference. Each rule's
limits are listed with it.

`number` reads `7{,}250` and `2 million` whole. Digits that are only a part of a value (`2^10`, `9:45`) or have two
readings (`3,5`, `7 250`) agree with nothing. `math` needs every part of `x = 2 or x = 5` or `3 hours and 20 minutes`,
and reads a formula in a sentence whole. It refuses what math-verify takes for equal by rounding tiny values or dropping
a letter. A judge that only repeats its scale or options, quotes an answer, or says both YES and NO has given no
verdict.
"""

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field, fields
from typing import Annotated, Any, Literal, get_args

from refinery.checks import calls, formats, forms, labels, maths, programs, structures, texts
from refinery.checks.structures import compare_fields
from refinery.checks.texts import choice_letter, last_box
from refinery.checks.worked.final import read_final_number
from refinery.checks.worked.units import have_other_units
from refinery.models.replies import read_answer
from refinery.params import Marker
from refinery.text import names as name_rules
from refinery.text import numbers as number_rules
from refinery.text.bare_words import split_compounds
from refinery.text.numbers import last_number as last_number

Rule = Literal[
    "last_word", "exact", "contains", "number", "boxed", "choice", "math", "tool_call", "numbers", "entities", "json",
    "label", "label_set", "decision", "rating", "code", "call_or_words", "own_kind", "yaml", "xml", "json_fields",
    "final",
]  # fmt: skip
"""The rules that need nothing but the two texts."""
Kind = Annotated[Rule, Marker("check")]
"""The type of a parameter that names a rule."""
KINDS: tuple[str, ...] = get_args(Rule)

LIBRARIES = {"math": "math_verify", "regex": "regex"}
"""Rule to the optional library that it needs."""

READINGS = {
    "contains": 2, "choice": 3, "tool_call": 2, "number": 4, "numbers": 4, "boxed": 3, "math": 5, "judge": 4,
    "entities": 2, "code": 2, "own_kind": 2, "call_or_words": 2,
}  # fmt: skip
"""Each rule's version, 1 if it is not listed. Scores from different versions are not comparable."""
LAST_CHANGES = {
    "math": "small values, mixed numbers and a last letter are read rightly",
    "number": "a marked answer goes before the last number, and another unit is wrong",
    "code": "Python's indentation counts",
    "own_kind": "marked answers and indentation are read",
    "call_or_words": "f(4) in a calculation is no call",
    "judge": "a quoted word is no verdict",
    "choice": "an abbreviation ends no sentence",
    "numbers": "the number of a step is none of the text's",
    "entities": "names are found in scripts without spaces",
}
"""What the last version changed, for rules that changed after the operations that use them."""

WITH_OPTIONS = ("regex", "json_schema")
"""The rules that also need a pattern or a schema."""

SLOW = ("math", "json_schema", "regex")
"""Rules that may take up to their time limit; call `compare` in a thread for them."""


@dataclass(frozen=True, slots=True)
class Check:
    """A rule with its options; each option belongs to the kinds named beside it."""

    kind: str
    pattern: str = ""
    """regex. Its group `answer`, else its first group, else the whole match is compared."""
    schema: dict[str, Any] | None = None
    """json_schema."""
    choices: str = texts.LETTERS
    """choice. The option letters."""
    tolerance: float = 0.0
    """number, numbers. Largest allowed difference, relative to the expected number."""
    min_recall: float = 1.0
    """numbers, entities. Share of the reference's items that the candidate must contain."""
    min_precision: float = 0.0
    """numbers, entities. Share of the candidate's items that the reference must contain."""

    @classmethod
    def of_params(cls, params: Mapping[str, Any]) -> Check | None:
        """Build a Check from check_answer's parameters (from a step or the store); None for judge, not a text rule."""
        if params["kind"] not in (*KINDS, *WITH_OPTIONS):
            return None
        names = {field.name: field.name for field in fields(cls)} | {"schema": "json_schema"}
        given = {name: params.get(param) for name, param in names.items()}
        return cls(**{name: value for name, value in given.items() if value is not None})


@dataclass(frozen=True, slots=True)
class Finding:
    """`agrees` is None if the rule could not decide; `unknown` then gives the reason (timed_out, crashed)."""

    agrees: bool | None
    scores: dict[str, float | None] = field(default_factory=dict)
    """recall and precision, for numbers and entities; None if the denominator is zero."""
    unknown: str = ""
    detail: str = ""
    """A judge model's reply, if it could not be parsed."""


def agrees(kind: str, candidate: str, reference: str) -> bool:
    """Return whether `candidate` gives the same answer as `reference` under the rule `kind` (one of `KINDS`).

    A timeout counts as disagreement. Raises ValueError for an unknown kind.
    """
    return compare(Check(kind), candidate, reference).agrees is True


def compare(check: Check, candidate: str, reference: str) -> Finding:
    """Apply one rule to one candidate.

    All rules are symmetric but these: `contains` looks for the whole reference inside the candidate, `boxed` and
    `regex` take a reference without a box or match as the bare value, `math` reads an assignment x = 5 in the candidate
    as 5, `numbers` and `entities` measure recall and precision, `json_schema` does not look at the reference, and
    `own_kind` and `final` take the rule for the reference's form (refinery/checks/forms.py).
    """
    match check.kind:
        case "call_or_words" if forms.is_call(reference):
            return compare(Check("tool_call"), candidate, reference)
        case "own_kind":
            return compare(Check(forms.RULES.get(forms.find_form(reference), "label")), candidate, reference)
        case "final":
            return _compare_final(read_answer(candidate), read_answer(reference))
        case "math":
            return Finding(*maths.same(candidate, reference))
        case "json_schema":
            return Finding(*formats.follows(candidate, check.schema or {}))
        case "numbers":
            return _shares(check, *number_rules.shares(candidate, reference, check.tolerance), bool(reference.strip()))
        case "entities":
            return _shares(check, *name_rules.shares(candidate, reference), bool(reference.strip()))
    try:
        found, wanted = value_of(check, candidate), reference_value(check, reference)
    except TimeoutError:
        return Finding(None, unknown="timed_out")
    if found is None or wanted is None:
        return Finding(False)
    if check.kind == "last_word":
        return Finding(texts.same_ending(found, wanted))  # type: ignore[arg-type]
    if check.kind == "contains":
        return Finding(texts.is_within(wanted, found))  # type: ignore[arg-type]
    if check.kind == "number":
        is_near = number_rules.near(found, wanted, check.tolerance)  # type: ignore[arg-type]
        return Finding(is_near and not have_other_units(candidate, reference, wanted))  # type: ignore[arg-type]
    if check.kind == "json_fields":
        return Finding(all(compare_fields(candidate, reference).values()))
    if check.kind == "rating":
        return Finding(abs(found - wanted) <= labels.RATING_TOLERANCE + 1e-9)  # type: ignore[operator]
    return Finding(found == wanted)


def _compare_final(candidate: str, reference: str) -> Finding:
    """A model that reasons in plain text gives a short answer at the end of it."""
    finding, label = compare(Check("own_kind"), candidate, reference), labels.read_label(reference)
    return Finding(True) if label and labels.read_closing_decision(candidate) == label else finding


def _shares(check: Check, recall: float | None, precision: float | None, readable: bool) -> Finding:
    """Apply the recall and precision thresholds; an undefined value (nothing to find) passes."""
    enough = (recall is None or recall >= check.min_recall) and (precision is None or precision >= check.min_precision)
    return Finding(readable and enough, {"recall": recall, "precision": precision})


def reference_value(check: Check | str, reference: str) -> Hashable | None:
    """Return what a candidate's value must equal (contain, for `contains`); None if nothing can agree."""
    check = Check(check) if isinstance(check, str) else check
    if check.kind == "boxed" and "\\boxed" not in reference:
        return texts.box_value(reference)
    value = value_of(check, reference)
    return value_of("exact", reference) if check.kind == "regex" and value is None else value


def value_of(check: Check | str, text: str) -> Hashable | None:
    """Return the value that a rule compares, or None if `text` has none.

    last_word    the last word, casefolded, without the punctuation around it: "It is **Paris**." gives "paris"
    exact        the text with white space collapsed to single spaces; case and punctuation count
    contains     the words as a sequence; whole words only, but "it is not Paris" does contain "Paris", and so does
                 "Paris-based"
    number       (value, is_percent) of the answer in tags, after ####, in a box, after "the answer is" or in bold type,
                 else of the last number; `60%` is neither 60 nor 0.6; a unit may be missing, but not another
    boxed        the content of the last \\boxed{...}, as a number where it is one; an unclosed last box gives None
    choice       one letter A to E (`choices`); several different letters, or "B or C" after "answer", give None
    math         that answer or the last expression, as math-verify prints it; `compare` decides what is equal
    tool_call    the function calls, in order (refinery/checks/calls.py)
    numbers      all numbers; the empty set is a value too, None only if the text is blank
    entities     all proper names and quoted texts (refinery/text/names.py); the empty set is a value too
    json         the object or array that is the whole text or its one code fence; key order and spacing do not count
    json_fields  the same, but where the reference has a text of ten words or more, any text agrees
    yaml         as json, for YAML, whose scalars are compared as text: quotes do not count, and 1.0 is not 1
    xml          the elements that are the whole text or its fence; spacing and the order of attributes do not count
    label        the text without case, quotes and a final full stop
    label_set    the set of such labels in a JSON list, or between commas, semicolons, bars or lines
    decision     up to three words after a closing "the answer is" or "verdict:", else before the first punctuation
    rating       the first number; two agree within half a point
    code         the tokens of a program, query or command; spacing does not count, nor case in a query's keywords, but
                 Python's blocks do
    call_or_words  the function calls, or just that there are words and no call
    own_kind     the text; see `compare`
    final        what follows the reasoning, or stands in <answer> tags; a label may follow a closing "the answer is"
    regex        the last match of the pattern, with white space collapsed; raises TimeoutError
    json_schema  the text, which is not compared with anything

    Chinese, Japanese, Thai, Lao, Khmer and Burmese have no spaces between words. For them `contains` compares
    characters, and `last_word` checks whether one text ends with the other, ignoring closing words such as "it is":
    答えは赤です ends with 赤.

    Raises ValueError for an unknown kind.
    """
    check = Check(check) if isinstance(check, str) else check
    if check.kind not in _READERS:
        raise ValueError(f"unknown check {check.kind!r}; known: {', '.join((*KINDS, *WITH_OPTIONS))}")
    return _READERS[check.kind](text, check)


def _read_call_or_words(text: str) -> Hashable | None:
    """A call that cannot be parsed is no answer in words either."""
    if forms.is_call(text):
        return calls.read(text)
    return "words" if text.strip() and "<tool_call>" not in text else None


_READERS: dict[str, Callable[[str, Check], Hashable | None]] = {
    "last_word": lambda text, _: texts.last_word(text),
    "exact": lambda text, _: texts.exact(text),
    "contains": lambda text, _: tuple(split_compounds(text)) or None,
    "number": lambda text, _: read_final_number(text),
    "boxed": lambda text, _: None if (content := last_box(text)) is None else texts.box_value(content),
    "choice": lambda text, check: choice_letter(text, check.choices),
    "math": lambda text, _: maths.read(text),
    "tool_call": lambda text, _: calls.read(text),
    "numbers": lambda text, _: frozenset(number_rules.all_numbers(text)) if text.strip() else None,
    "entities": lambda text, _: name_rules.read(text) if text.strip() else None,
    "json": lambda text, _: formats.json_value(text),
    "json_fields": lambda text, _: formats.json_value(text),
    "yaml": lambda text, _: structures.read_yaml(text),
    "xml": lambda text, _: structures.read_xml(text),
    "label": lambda text, _: labels.read_label(text),
    "label_set": lambda text, _: labels.read_label_set(text),
    "decision": lambda text, _: labels.read_decision(text),
    "rating": lambda text, _: labels.read_rating(text),
    "code": lambda text, _: programs.read_tokens(text),
    "call_or_words": lambda text, _: _read_call_or_words(text),
    "own_kind": lambda text, _: texts.exact(text),
    "final": lambda text, _: texts.exact(read_answer(text)),
    "regex": lambda text, check: formats.last_match(check.pattern, text),
    "json_schema": lambda text, _: text,
}
