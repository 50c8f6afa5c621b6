"""Each method's change from the base on every benchmark, with its tests and the items lost and gained."""

from collections.abc import Sequence

from evals.compare.results import CENTRED, Compared, Line
from reports import numbers
from reports.blocks import Block, Cells, Details, Heading, Mono, Span, Strong, Table, Text
from reports.data import ReportData


def render(data: ReportData) -> list[Block]:
    comparison = data.comparison
    if comparison is None:
        return []
    methods = list(comparison.methods.values())
    if not (changes := _changes(methods)).rows:
        return []
    certainty = _certainty(methods, comparison.margin)
    return [Heading("Forgetting per benchmark"), changes, Heading("How sure this is", 3), *certainty]


# ---- changes


def _by_benchmark(methods: Sequence[Compared], kind: str) -> dict[str, dict[str, Line]]:
    """Benchmark to method to effect."""
    found: dict[str, dict[str, Line]] = {}
    for method in methods:
        for benchmark, effect in getattr(method, kind).items():
            found.setdefault(benchmark, {})[method.name] = effect
    return found


def _changes(methods: Sequence[Compared]) -> Table:
    rows: list[Cells] = []
    for kind in ("domain", "general"):
        found = _by_benchmark(methods, kind)
        for benchmark, effects in found.items():
            rows += _block(Mono(benchmark), effects, _list_outcomes(methods, benchmark))
        means = {m.name: effect for m in methods if (effect := getattr(m, f"{kind}_mean"))}
        if len(found) > 1 and means:
            rows += _block(Strong(f"{kind} mean"), means, _list_outcomes(methods, "") if kind == "general" else {})
        for how in ("ranked", "written") if kind == "general" else ():
            if parts := {m.name: m.general_apart[how] for m in methods if how in m.general_apart}:
                rows += _block(Strong(f"general mean, {how}"), parts, {})
    note = (
        "Lost / gained: items that the base had right and a run did not, and the other way round, per seed. Holm p: "
        "of no change, adjusted over all methods and general benchmarks. Verdict: from a test for losses only; "
        "beside the general mean, it is that on all skills. n: items × seeds."
    )
    return Table.of(rows, note=note, name="forgetting-per-benchmark-change-against-the-base-per-benchmark")


def _list_outcomes(methods: Sequence[Compared], skill: str) -> dict[str, str]:
    return {m.name: result.outcome for m in methods if m.outcomes and (result := m.outcomes.find_skill(skill))}


def _block(title: Span, effects: dict[str, Line], outcomes: dict[str, str]) -> list[Cells]:
    """Each method on one benchmark, below the base on the same items."""
    rows: list[Cells] = []
    n_items = 0
    for name, effect in effects.items():
        change = _change([title, " ", Mono(name)], effect, outcomes.get(name, ""))
        if effect.base.n_items != n_items:
            n_items = effect.base.n_items
            named: Cells = {"Benchmark and model": [title, " base"], "Score": numbers.score_interval(effect.base)}
            rows.append(dict.fromkeys(change, "") | named | {"n": numbers.count(n_items)})
        rows.append(change)
    return rows


def _change(name: Text, effect: Line, outcome: str) -> Cells:
    change = effect.vs_base
    return {
        "Benchmark and model": name,
        "Score": numbers.score_interval(effect.score),
        "Change, points": numbers.labelled_change(change),
        "Lost / gained items": _lost_gained(effect),
        "Holm p": numbers.p_value(effect.p_holm) if numbers.known(effect.p_holm) else "",
        "Verdict": outcome,
        "n": f"{numbers.count(change.n_items)} × {change.n_seeds}",
    }


def _lost_gained(effect: Line) -> str:
    """Format the counts of lost and gained items for each training run."""
    return "; ".join(f"{each.lost} / {each.gained}" for each in effect.changes)


# ---- uncertainty


def _certainty(methods: Sequence[Compared], margin: float) -> list[Block]:
    """How wide the intervals are, so that "no loss shown" is not read as "no loss"."""
    loss = f"p of losing {numbers.margin_points(margin)} points"
    rows: list[Cells] = []
    for method in methods:
        if method.general_mean is None:
            continue
        change = method.general_mean.vs_base
        rows.append(
            {
                "Method": Mono(method.name),
                "General change known to, points": numbers.half_width(change),
                "p of no change": numbers.p_value(change.p),
                loss: numbers.p_value(change.p_worse),
                "MDE, points": numbers.detectable(change.detectable) if change.p > 0.05 else "",
            }
        )
    note = (
        f"The {loss} or more is one-sided, for non-inferiority (the lower of TOST’s two tests), of the mean "
        "alone. MDE: minimum detectable effect at the 5% level and 80% power, shown where the "
        "change is not significant."
    )
    exact = Details("Exact tests of single training runs (McNemar)", [_mcnemar(methods)])
    return [Table.of(rows, note=note), *_centred(methods), exact]


def _centred(methods: Sequence[Compared]) -> list[Block]:
    """Report the general change rescaled from chance to perfect, if any benchmark can be guessed."""
    rows: list[Cells] = [
        {"Method": Mono(method.name), "Change, points": numbers.points_interval(method.means[CENTRED].vs_base)}
        for method in methods
        if CENTRED in method.means
    ]
    caption = "General change with every benchmark centred on chance (0 guessing, 100 perfect)"
    return [Table.of(rows, caption, name="centred")] if rows else []


def _mcnemar(methods: Sequence[Compared]) -> Table:
    rows: list[Cells] = [
        {
            "Benchmark and method": [Mono(benchmark), " ", Mono(method.name)],
            "Lost / gained items": _lost_gained(effect),
            "p": "; ".join(numbers.p_value(each.mcnemar) for each in effect.changes),
        }
        for method in methods
        for benchmark, effect in {**method.domain, **method.general}.items()
    ]
    return Table.of(rows, note="Each training run against the base, on the same items; one entry per seed.")
