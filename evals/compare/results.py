"""Result types of evals/compare/forgetting.py. Separate from it so that display code can import them without SciPy."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field

from evals.compare.outcomes import ModelVerdict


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


@dataclass(frozen=True, slots=True)
class Effect:
    """One method on one benchmark, or on the unweighted mean of several. Scores and differences are fractions."""

    score: Estimate
    base: Estimate
    vs_base: Estimate
    """Method minus base: the gain on a domain benchmark, the loss (negative) on a general one."""
    vs_baseline: Estimate
    retention: Estimate
    """Method over base."""
    damage_recovered: Estimate
    relative_gain: Estimate
    pooled_gain: Estimate
    within_margin: bool
    """The interval of `vs_base` lies above -margin: what it lost is provably less than the margin."""
    lost: tuple[int, ...] = ()
    """For each run: items that the base scored higher on. Empty for means, like the next two."""
    gained: tuple[int, ...] = ()
    mcnemar: tuple[float, ...] = ()
    """For each run: exact p value of lost and gained being equally likely."""
    p_holm: float = math.nan
    """p of `vs_base` adjusted over all methods and general benchmarks; NaN for domain benchmarks and means."""


@dataclass(frozen=True, slots=True)
class MethodResult:
    """Everything about one method; a mean is None where the method lacks one of its benchmarks."""

    name: str
    n_seeds: int
    domain: dict[str, Effect]
    general: dict[str, Effect]
    domain_mean: Effect | None
    general_mean: Effect | None
    """Over the skills of the verdict's mean (`select_skills` in evals/compare/verdict.py)."""
    general_centred: Effect | None = None
    """The general mean with every benchmark centred on chance (0 guessing, 1 perfect), so that two-way choices are not
    underweighted. None if a benchmark's chance is not known or all are 0."""
    general_apart: Mapping[str, Effect] = field(default_factory=dict)
    """The general mean of "ranked" choices and of "written" answers, where there are benchmarks of both kinds."""
    verdict: ModelVerdict | None = None
    """Against the base; None only in a result that was built by hand."""


@dataclass(frozen=True, slots=True)
class Comparison:
    baseline: str
    margin: float
    methods: dict[str, MethodResult]
    notes: list[str] = field(default_factory=list)
    """What was left out, and why."""

    @property
    def ordered(self) -> list[MethodResult]:
        """The baseline first."""
        return sorted(self.methods.values(), key=lambda method: method.name != self.baseline)

    @property
    def verdicts(self) -> dict[str, ModelVerdict]:
        return {method.name: method.verdict for method in self.ordered if method.verdict}
