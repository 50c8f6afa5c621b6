"""The record of a comparison, which the terminal, the report, the card and `compare` word. It needs no SciPy."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from evals.compare.comparable import grouped
from evals.compare.outcomes import ModelVerdict
from refinery.errors import UserError

if TYPE_CHECKING:
    from evals.stats import Changes, Mean

MEANS = {"domain": "domain_mean", "general": "general_mean"}
"""Name of the mean for each kind of benchmark; benchmarks are weighted equally. They are the verdict's means."""
APART = {"ranked": "general_ranked", "written": "general_written"}
"""Names of the general means over ranked (multiple-choice) and over generated benchmarks."""
CENTRED = "general_centred"
"""The general mean with every benchmark centred on chance (0 guessing, 1 perfect), so that two-way choices are not
underweighted. There is none if a benchmark's chance is not known, or all are 0."""


@dataclass(frozen=True, slots=True)
class Estimate:
    """A number with its 95% interval. `value` is NaN if it cannot be estimated, and the interval is infinite if the
    data say nothing about other items; `note` then says why."""

    value: float
    low: float
    high: float
    n_items: int
    n_seeds: int
    """Training runs behind it; over several stores their sum."""
    note: str = ""
    p: float = math.nan
    """Two-sided p value against zero, where that test applies."""
    detectable: float = math.nan
    """The smallest true difference that this comparison detects with 80% power."""
    p_worse: float = math.nan
    """One-sided p value of being worse than the base by the margin or more. Small is proof of "did not forget"."""
    is_cosine: bool = False
    """A similarity or a difference of two, which is shown as it is, not in percent or points."""

    @property
    def estimable(self) -> bool:
        return not math.isnan(self.value)


UNMEASURED = Estimate(math.nan, math.nan, math.nan, 0, 0)


@dataclass(frozen=True)
class Line:
    """One benchmark, or the mean of several."""

    name: str
    kind: str
    """domain, general, movement or other; mean for a mean."""
    metric: str
    first: float
    second: float
    difference: Mean
    n: int
    """Items."""
    n_clusters: int
    runs: int
    """Pairs of runs."""
    detectable: float
    """The smallest true difference detectable with 80% power: at the family-adjusted level for a benchmark, at 5% for a
    mean."""
    p_holm: float = math.nan
    """Adjusted over the family; NaN for a line that is no part of it, such as a mean."""
    changes: tuple[Changes, ...] = ()
    """Items lost and gained, per pair of runs; empty for means."""
    sign_flip: float = math.nan
    cohens_h: float = math.nan
    """NaN for graded scores."""
    cohens_d: float = math.nan
    higher_is_better: bool = True
    warnings: tuple[str, ...] = ()
    paired: bool = True
    """False if a side has only its mean."""
    unit: str = "pp"
    """pp for shares; else nats, bits, cosine, perplexity, or "" for a scale of the metric's own."""
    beside: str = ""
    """The benchmark of which this is a further metric."""
    score: Estimate = UNMEASURED
    """`second` with its interval. This and what follows need a spec's base and baseline (forgetting.py)."""
    base: Estimate = UNMEASURED
    vs_base: Estimate = UNMEASURED
    """`difference` with what the report's tables show beside it."""
    vs_baseline: Estimate = UNMEASURED
    retention: Estimate = UNMEASURED
    """Method over base."""
    damage_recovered: Estimate = UNMEASURED
    relative_gain: Estimate = UNMEASURED
    pooled_gain: Estimate = UNMEASURED

    @property
    def is_cosine(self) -> bool:
        return self.unit == "cosine"

    @property
    def null(self) -> bool:
        """No difference was found: p, adjusted where it is part of a family, is above 0.05."""
        p = self.difference.p if math.isnan(self.p_holm) else self.p_holm
        return not p <= 0.05


@dataclass(frozen=True)
class Compared:
    """The second model against the first, on each benchmark and on their means, and the verdict."""

    first: str
    second: str
    lines: list[Line]
    means: dict[str, Line]
    """domain_mean and general_mean, where there are such benchmarks and all of them could be compared; general_ranked
    and general_written, where there are general ones of both kinds; in a report also CENTRED."""
    refused: dict[str, str] = field(default_factory=dict)
    """Benchmark to why it is not compared."""
    notes: list[str] = field(default_factory=list)
    kinds: Mapping[str, str] = field(default_factory=dict)
    outcomes: ModelVerdict | None = None
    n_seeds: int = 1
    """Training runs of the second model."""

    @property
    def name(self) -> str:
        return self.second

    @property
    def domain(self) -> dict[str, Line]:
        return {line.name: line for line in self.lines if line.kind == "domain"}

    @property
    def general(self) -> dict[str, Line]:
        return {line.name: line for line in self.lines if line.kind == "general"}

    @property
    def domain_mean(self) -> Line | None:
        return self.means.get(MEANS["domain"])

    @property
    def general_mean(self) -> Line | None:
        return self.means.get(MEANS["general"])

    @property
    def general_apart(self) -> dict[str, Line]:
        return {how: self.means[name] for how, name in APART.items() if name in self.means}

    def find(self, what: str) -> Line:
        """Return a line by name. Raises UserError if it was refused or does not exist."""
        for line in [*self.lines, *self.means.values()]:
            if line.name == what:
                return line
        kind = "general" if what in APART.values() else next((k for k, name in MEANS.items() if name == what), None)
        reasons = {n: why for n, why in self.refused.items() if n == what or (kind and self.kinds.get(n) == kind)}
        if reasons:
            raise UserError(f"{what} of {self.first} and {self.second}: " + "; ".join(grouped(reasons.items())))
        known = ", ".join([line.name for line in self.lines] + list(self.means))
        raise UserError(f"{what}: nothing of that name is compared; there are: {known or 'none'}")


@dataclass(frozen=True, slots=True)
class Comparison:
    """Each method of a spec, compared with the base."""

    baseline: str
    margin: float
    methods: dict[str, Compared]
    notes: list[str] = field(default_factory=list)
    """What was left out, and why."""

    @property
    def ordered(self) -> list[Compared]:
        """The baseline first."""
        return sorted(self.methods.values(), key=lambda method: method.name != self.baseline)

    @property
    def verdicts(self) -> dict[str, ModelVerdict]:
        return {method.name: method.outcomes for method in self.ordered if method.outcomes}
