"""Gates for continuous integration: "general_mean < -2pp" and the like, decided by intervals.

    [METHOD:]WHAT < NUMBERpp        or >

WHAT is general_mean, domain_mean or a benchmark; the number is a difference in percentage points, new minus old.
Metrics that are not proportions have their own unit: movement/general and movement/domain are in `nats` per token,
dialogue_likelihood in `bits` per byte. With the 95% interval [low, high] of that difference, "WHAT < x" is

    met         where high < x: the whole interval lies below
    not met     where low >= x
    undecided   where the interval spans x

("WHAT > x" is the mirror image: met if low > x, not met if high <= x.) --fail-if fails if its condition is met and
passes if it is undecided: it stops only what is proven bad. --fail-unless fails if its condition is not met or
undecided: it passes only what is proven good. Intervals are not widened for the number of gates.

    [METHOD:]lost     [METHOD:]kept     [METHOD:]learnt

are conditions on the verdict: some general skill is lost; general skill is kept; the task is learnt, or, by a
repaired model, kept.
"""

import math
import re
from dataclasses import dataclass
from typing import Literal, Protocol

from evals.compare.items import MOVEMENT
from evals.compare.outcomes import ModelVerdict
from refinery.errors import UserError

UNITS = {MOVEMENT: "nats", "dialogue_likelihood": "bits"}
"""Units of the metrics that are not proportions, keyed by the name up to the first "/"."""

_METHOD = r"\s*(?:(?P<method>[A-Za-z0-9][\w.=,\[\]-]*):)?"
FORM = re.compile(
    _METHOD + r"(?P<what>[A-Za-z0-9][\w./-]*)\s*(?P<sign>[<>])"
    r"\s*(?P<number>[+-]?\d+(?:\.\d+)?)(?P<unit>pp|nats|bits)\s*"
)
ON_VERDICT = re.compile(_METHOD + r"(?P<what>lost|kept|learnt)\s*")

State = Literal["met", "not met", "undecided"]


class Interval(Protocol):
    @property
    def low(self) -> float: ...
    @property
    def high(self) -> float: ...


@dataclass(frozen=True, slots=True)
class Gate:
    text: str
    method: str
    """Empty: applies to any compared method."""
    what: str
    sign: str
    """Empty in a condition on the verdict."""
    threshold: float
    """A fraction if `unit` is pp."""
    must: bool
    """True if the condition must be met (--fail-unless), False if it must not (--fail-if)."""
    unit: str = "pp"

    def state(self, difference: Interval) -> State:
        """Decide the condition. Raises UserError if the difference has no interval."""
        low, high = difference.low, difference.high
        if not (math.isfinite(low) and math.isfinite(high)):
            raise UserError(f'condition "{self.text}": this difference has no interval, so nothing can be decided')
        if self.sign == ">":
            return "met" if low > self.threshold else "not met" if high <= self.threshold else "undecided"
        return "met" if high < self.threshold else "not met" if low >= self.threshold else "undecided"

    def state_of_verdict(self, verdict: ModelVerdict | None) -> State:
        """Decide a condition without a sign. Raises UserError if its side of the verdict was not measured."""
        result = None if verdict is None else verdict.task if self.what == "learnt" else verdict.general
        if result is None:
            kind = "domain" if self.what == "learnt" else "general"
            raise UserError(f'condition "{self.text}": no {kind} benchmark is compared, so nothing can be decided')
        if result.outcome in ("undecided", "not testable", "no gain shown"):
            return "undecided"
        wanted = "kept" if self.what == "learnt" and verdict and verdict.tuned else self.what
        return "met" if result.outcome == wanted else "not met"

    def fails(self, state: State) -> bool:
        return state != "met" if self.must else state == "met"


def unit_of(what: str) -> str:
    """Return the benchmark's unit: pp, unless its metric is not a proportion."""
    return UNITS.get(what.partition("/")[0], "pp")


def parse(text: str, must: bool = False) -> Gate:
    """Parse a gate. Raises UserError if it is malformed or uses the wrong unit for its metric."""
    if outcome := ON_VERDICT.fullmatch(text):
        return Gate(text.strip(), outcome["method"] or "", outcome["what"], "", 0.0, must)
    found = FORM.fullmatch(text)
    if not found:
        forms = 'write [METHOD:]WHAT < NUMBERpp (or >), as in "general_mean < -2pp", or one of lost, kept and learnt'
        raise UserError(f'condition "{text}": {forms}')
    number, unit = float(found["number"]), unit_of(found["what"])
    if found["unit"] != unit:
        raise UserError(f'condition "{text}": {found["what"]} is measured in {unit}, not {found["unit"]}')
    threshold = number / 100 if unit == "pp" else number
    return Gate(text.strip(), found["method"] or "", found["what"], found["sign"], threshold, must, unit)
