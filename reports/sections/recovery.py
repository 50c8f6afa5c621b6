"""How much of the baseline's damage each method avoided, and the other ratios that papers call improvement."""

from collections.abc import Sequence
from dataclasses import replace

from evals.compare import results
from evals.compare.results import Compared, Comparison, Estimate
from reports import numbers
from reports.blocks import Block, Bullets, Cells, Figure, Heading, Mono, Paragraph, Table, Text, listed
from reports.charts.diagnostics import Dot, Line, dots
from reports.data import ReportData


def render(data: ReportData) -> list[Block]:
    comparison = data.comparison
    if comparison is None or not (set(comparison.methods) - {comparison.baseline}):
        return []
    effects = [
        each for method in comparison.methods.values() for each in (method.general_mean, *method.general.values())
    ]
    figure = [_figure(comparison)] if any(each and each.damage_recovered.estimable for each in effects) else []
    return [Heading("Recovery"), *figure, *_ratios(list(comparison.methods.values()), comparison.baseline)]


def _figure(comparison: Comparison) -> Figure | Table:
    """Damage recovered, over all general benchmarks and on each; the table alone where no mean is estimable."""
    benchmarks = dict.fromkeys(name for method in comparison.methods.values() for name in method.general)
    others = [method for name, method in comparison.methods.items() if name != comparison.baseline]
    rows: list[Cells] = [
        {
            "Method": Mono(method.name),
            "General mean": _share(method.general_mean),
            **{f"General, {how}": _share(effect) for how, effect in method.general_apart.items()},
            **{name: _share(method.general.get(name)) for name in benchmarks},
        }
        for method in others
    ]
    means = {method.name: method.general_mean.damage_recovered for method in others if method.general_mean}
    known = {name: estimate for name, estimate in means.items() if estimate.estimable}
    lines = [Line(name, refined=dot) for name, dot in zip(known, _dots([*known.values()]), strict=True)]
    title = f"Share of {comparison.baseline}’s damage that a method did not do"
    words = (
        f"Damage recovered, (M − S) / (B − S), on the general mean: 0 is as bad as {comparison.baseline}, 1 as good as "
        "the base."
    )
    if any(line.refined and line.refined.goes_on for line in lines):
        words += " An arrow: the interval continues; see the table."
    note = (
        f"{numbers.NOT_ESTIMABLE.capitalize()}: {comparison.baseline} has no significant loss there, so a share of it "
        "would be noise."
    )
    data = Table.of(rows, note=note, name="recovery")
    if not lines:
        return replace(data, caption=title)
    return Figure(title, words, dots(lines, "share of the damage recovered", 1), data, words)


def _dots(found: Sequence[Estimate]) -> list[Dot]:
    """Clip the intervals to a plottable range that contains every estimate with some padding."""
    first = min([-2.0, *(each.value - 0.5 for each in found)])
    last = max([3.0, *(each.value + 0.5 for each in found)])
    return [
        Dot(e.value, max(e.low, first), min(e.high, last), "<" * int(e.low < first) + ">" * int(e.high > last))
        for e in found
    ]


def _share(effect: results.Line | None) -> str:
    return numbers.ratio_interval(effect.damage_recovered if effect else None)


# ---- ratios


_FOUR = (
    "With base B, baseline S and method M: retention is M / B; damage recovered is (M − S) / (B − S); relative gain is "
    "the mean over benchmarks of (M − S) / S; pooled gain is the same as a ratio of sums. Papers call several of these "
    "“improvement”. Intervals of ratios are Fieller’s."
)


def _ratios(methods: Sequence[Compared], baseline: str) -> list[Block]:
    """A table for each mean, and every reason why a ratio is not estimable."""
    named = {
        "Retention": "retention",
        "Damage recovered": "damage_recovered",
        f"Against {baseline}, points": "vs_baseline",
        "Relative gain": "relative_gain",
        "Pooled gain": "pooled_gain",
    }
    blocks: list[Block] = [Paragraph(_FOUR, "note")]
    why: dict[str, list[str]] = {}
    for kind in ("general", "domain"):
        rows: list[Cells] = []
        for method in methods:
            effect: results.Line | None = getattr(method, f"{kind}_mean")
            if effect is None:
                continue
            rows.append({"Method": Mono(method.name)})
            for title, field in named.items():
                if kind == "domain" and field == "damage_recovered":
                    continue
                if effect.score.is_cosine and field != "vs_baseline":  # a cosine has no true zero to take a ratio from
                    continue
                if method.name == baseline and field != "retention":
                    rows[-1][title] = "the baseline"
                    continue
                estimate: Estimate = getattr(effect, field)
                write = numbers.labelled_change if field == "vs_baseline" else numbers.ratio_interval
                rows[-1][title] = write(estimate)
                if not estimate.estimable:
                    reason = f"{title}, {kind} mean: {estimate.note or numbers.NOT_ESTIMABLE}"
                    why.setdefault(reason, []).append(method.name)
        blocks.append(Table.of(rows, f"{kind.capitalize()} mean"))
    items: list[Text] = [[f"{reason} (", *listed(names), ")."] for reason, names in why.items()]
    return [*blocks, *([Bullets(items)] if items else [])]
