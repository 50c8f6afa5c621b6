"""Apply gates to comparisons, and report those that cannot be decided."""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from evals.compare.gates import Gate, State, parse
from evals.compare.results import APART, MEANS, Compared, Line
from evals.measures.movement import PREFIX
from refinery.errors import UserError, did_you_mean
from refinery.pipeline.compare import BASE, Asked, Place, compared
from refinery.spec.check_stages import ranks
from refinery.spec.spec import Spec
from refinery.store.store import Store


@dataclass(frozen=True)
class Judged:
    """A gate on one comparison."""

    gate: str
    comparison: str
    state: State
    failed: bool
    value: float
    low: float
    high: float
    unit: str
    """With pp, value, low and high are fractions. They are NaN for a condition on the verdict."""
    is_cosine: bool = False
    """The figures are similarities; a condition's pp are then hundredths."""


@dataclass(frozen=True)
class NotDecided:
    """A gate that names no method and cannot be evaluated on an imported model."""

    gate: str
    comparison: str
    model: str
    why: str


def gates_of(fail_if: Sequence[str], fail_unless: Sequence[str], known: Sequence[str] | None = None) -> list[Gate]:
    """Parse the gates. Raises UserError if one is malformed or names something not in `known`."""
    found = [parse(text) for text in fail_if] + [parse(text, must=True) for text in fail_unless]
    for gate in found:
        if known is not None and gate.sign and gate.what not in known:
            hint = did_you_mean(gate.what, known)
            raise UserError(f'condition "{gate.text}": no {gate.what}{hint}; there are: {", ".join(known)}')
    return found


def judge(
    gates: Sequence[Gate], found: Sequence[Compared], imports: Collection[str] = ()
) -> tuple[list[Judged], list[NotDecided]]:
    """Judge the gates. Raises UserError if a gate refers to something not compared: missing figures never pass. Only a
    gate that names no method may leave models in `imports` undecided, and only if it decides another model."""
    judged: list[Judged] = []
    left_open: list[NotDecided] = []
    for gate in gates:
        concerned = [each for each in found if gate.method in ("", each.second, each.second.rpartition(":")[2])]
        if not concerned:
            there = ", ".join(dict.fromkeys(each.second for each in found))
            raise UserError(f'condition "{gate.text}": {gate.method} is not compared here; there are: {there}')
        text = f"--fail-unless {gate.text}" if gate.must else f"--fail-if {gate.text}"
        decided = len(judged)
        refused: list[UserError] = []
        for each in concerned:
            comparison = f"{each.first} -> {each.second}"
            try:
                line = _find_line(gate, each) if gate.sign else None
                difference = line.difference if line else None
                state = gate.state(difference) if difference else gate.state_of_verdict(each.outcomes)
            except UserError as error:
                if gate.method or each.second not in imports:
                    raise
                refused.append(error)
                left_open.append(NotDecided(text, comparison, each.second, str(error)))
                continue
            ends = (difference.value, difference.low, difference.high) if difference else (math.nan, math.nan, math.nan)
            judged.append(
                Judged(text, comparison, state, gate.fails(state), *ends, gate.unit, bool(line and line.is_cosine))
            )
        if len(judged) == decided:
            raise refused[0]
    return judged, left_open


def _find_line(gate: Gate, comparison: Compared) -> Line:
    line = comparison.find(gate.what)
    if line.unit in ("perplexity", ""):
        raise UserError(f'condition "{gate.text}": {line.metric} is no share, so it has no {gate.unit}')
    return line


def judge_run(spec: Spec, gates: Sequence[Gate]) -> tuple[list[Judged], list[NotDecided]]:
    """Judge every method of a finished run against the base."""
    place = Place(spec.name, Store(spec.store_path, read_only=True), spec)
    wanted = [(place.arm(BASE), place.arm(name)) for name in place.methods if name != BASE]
    if not wanted:
        raise UserError("--fail-if, --fail-unless: no method is trained and evaluated, so there is nothing to judge")
    both = Asked(wanted, place.kinds(), place.margin)
    return judge(gates, compared(both), both.imported)


def gate_names(spec: Spec) -> list[str]:
    """Return the names that a gate on this spec's run may refer to."""
    if spec.evaluate is None:
        return []
    kinds = {"domain": spec.evaluate.domain, "general": spec.evaluate.general}
    means = [MEANS[kind] for kind, names in kinds.items() if names]
    written = {kind: [name for name in names if not ranks(spec.evaluate, name)] for kind, names in kinds.items()}
    if 0 < len(written["general"]) < len(spec.evaluate.general):
        means += APART.values()
    moved = [f"{PREFIX}/{kind}" for kind, names in written.items() if names and spec.evaluate.movement]
    return [*means, *spec.evaluate.domain, *spec.evaluate.general, *moved]
