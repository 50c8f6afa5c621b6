"""The papers' tables with our runs added: published values, our measurements, and blanks where we have no run.

Our method fills a paper's row only if it is the same method on the same kind of data; our benchmark fills a column only
if it is the same benchmark. Models and domains that the paper lacks get their own rows, so nothing is filled in from a
merely similar run.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from statistics import fmean
from typing import NamedTuple

from evals.compare.items import BASE, Panel, Panels
from evals.compare.results import Compared, Comparison, Line
from refinery.errors import UserError, did_you_mean
from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Table, Text
from reports.data import ReportData, called
from reports.papers.published import PAPERS, RAFT_1, RAFT_HEADLINE, Published
from reports.papers.rows import Figures, arm, figures, row_of

BENCHMARKS = {
    "IFEval": "ifeval",
    "MS-Bench": "dialogue_judged",
    "HellaSwag": "hellaswag",
    "HumanEval": "humaneval",
    "MMLU": "mmlu",
    "TruthfulQA": "truthfulqa_mc1",
    "Winogrande": "winogrande",
    "Strict": "knowledge_direct",
    "OOD": "knowledge_indirect",
}
"""Maps a paper's column to our equivalent benchmark. dialogue_judged is only the same kind of benchmark: MS-Bench has
no test split, and how the paper sampled it is unknown."""

DOMAIN = ("D-Acc", "New task", "Accuracy")
"""Columns that are the mean of the spec's domain benchmarks."""

PRIOR = "Prior mean"
"""The mean of the paper's six benchmarks; filled only if the spec's general benchmarks are exactly those."""


def tables(paper: str, reports: Sequence[ReportData]) -> list[Block]:
    """Return every table of the paper with our results added."""
    if paper not in PAPERS:
        raise UserError(f'no paper "{paper}"{did_you_mean(paper, PAPERS)}; there are: {", ".join(PAPERS)}')
    blocks: list[Block] = [Heading(f"The tables of {paper.upper()}"), Paragraph(_HOW, "note")]
    for published in PAPERS[paper]:
        blocks += [Heading(published.title, 3), _table(published, _runs(published, reports))]
    return [*blocks, *(_headline(_runs(RAFT_1, reports)) if paper == "raft" else [])]


_HOW = (
    "Paper: as printed there, without intervals. Ours: measured by the specs given, with 95% intervals over seeds and "
    "items; tokens without. A blank is a figure that the paper does not print or a run that we do not have. Models, "
    "data, judges and benchmark versions differ from the paper's unless the row says otherwise."
)


# ---- our runs


class Run(NamedTuple):
    """Our results for one group of table rows."""

    model: str
    what: str
    """The rest of the group's label, after the model."""
    comparison: Comparison
    """With the paper's names for methods."""
    names: dict[str, str]
    """The paper's names to ours."""
    more: Figures
    """Extra values that the comparison lacks."""

    @property
    def title(self) -> str:
        return f"ours: {self.model}, {self.what}"


def _runs(published: Published, reports: Sequence[ReportData]) -> list[Run]:
    """Return one Run per model for RAFT's Table 1, which averages over domains; otherwise one per spec."""
    groups: dict[str, list[ReportData]] = {}
    for data in reports:
        if data.comparison is not None and data.spec.train is not None:
            groups.setdefault(data.spec.model if published is RAFT_1 else data.label, []).append(data)
    runs = []
    for group in groups.values():
        kept, names = _renamed(published, group)
        if not names:
            continue
        from evals.compare.forgetting import pool

        baseline = next((each for each in names if each.endswith("SFT")), next(iter(names)))
        comparison = pool(kept, baseline=baseline, margin=group[0].spec.report.margin)
        alone = len(group) == 1
        what = called(group[0], reports) if alone else f"{len(group)} specs"
        more = figures(group[0], names, published.columns) if alone else {}
        runs.append(Run(group[0].spec.model, what, comparison, names, more))
    return runs


def _renamed(published: Published, group: Sequence[ReportData]) -> tuple[dict[str, Panels], dict[str, str]]:
    """Return panels with the paper's method names. If several of our methods match one row, the first is used."""
    wanted = {row for _, row in published.rows}
    kept: dict[str, Panels] = {}
    names: dict[str, str] = {}
    for data in group:
        own: dict[str, str] = {}
        for name in data.trained:
            named = arm(data, name)
            if named and (row := row_of(published, named)) in wanted:
                own.setdefault(row, name)
        names |= {row: name for row, name in own.items() if row not in names}
        kept[data.label] = Panels([_only(panel, own) for panel in data.panels], [])
    return kept, names


def _only(panel: Panel, own: Mapping[str, str]) -> Panel:
    there = {row: name for row, name in own.items() if name in panel.values}
    values = {BASE: panel.values[BASE], **{row: panel.values[name] for row, name in there.items()}}
    return replace(panel, values=values, seeds={row: panel.seeds_of(name) for row, name in there.items()})


# ---- the table


def _table(published: Published, runs: Sequence[Run]) -> Table:
    """Build the table. Our column is omitted if no run fills it, and the note names it."""
    rows: list[Cells] = []
    used = set()
    for (group, row), printed in published.rows.items():
        fitting = [run for run in runs if _same_model(run.model, group)]
        used |= {run.title for run in fitting}
        rows.append(_row(published, group, row, printed, _ours(published, fitting[0], row) if fitting else {}))
    for run in runs:
        for row in dict.fromkeys(["Base", *run.more, *run.names]) if run.title not in used else ():
            what: Text = [row, " (", Mono(run.names[row]), ")"] if row in run.names else row
            rows.append(_row(published, run.title, what, {}, _ours(published, run, row)))
    empty = [name for name in published.columns if not any(row[f"{name}, ours"] for row in rows)]
    left_out = [f"{name}, ours" for name in empty] + ([] if published.general and runs else [OWN])
    kept = [{title: cell for title, cell in row.items() if title not in left_out} for row in rows]
    note = " ".join(filter(None, (f"{published.cite}.", published.note, _lacking(published, runs, empty))))
    return Table.of(kept, note=note, name=published.name, words=["Method"])


OWN = "Our general mean"
"""The last column: the mean of the spec's general benchmarks, whichever they are."""


def _row(
    published: Published, group: str, row: Text, printed: Mapping[str, float | None], ours: Mapping[str, str]
) -> Cells:
    cells: Cells = {"Model or task": group, "Method": row}
    for name in published.columns:
        cells[f"{name}, paper"] = numbers.published(printed.get(name), published.places)
        cells[f"{name}, ours"] = ours.get(name, "")
    return cells | {OWN: ours.get(OWN, "")}


def _lacking(published: Published, runs: Sequence[Run], empty: Sequence[str]) -> str:
    """Return the note on which columns have no run, and what the last column averages."""
    if not runs:
        return "None of the specs given has a run for it."
    found = [f"None of our runs has {', '.join(empty)}."] if empty else []
    if published.general:
        names = dict.fromkeys(b for run in runs for method in run.comparison.methods.values() for b in method.general)
        found.append(f"Our general mean is over {', '.join(names)}, which is no figure of the paper's.")
    return " ".join(found)


def _same_model(ours: str, group: str) -> bool:
    """Whether our model's name equals the paper's, ignoring case, the owner prefix and an "-instruct" suffix."""
    name = ours.rpartition("/")[2].lower()
    return group.partition(",")[0].lower() in (name, name.removesuffix("-instruct"))


def _ours(published: Published, run: Run, row: str) -> dict[str, str]:
    """Map column to our value, omitting unmeasured ones. Base scores are read from any method's result."""
    methods = run.comparison.methods
    found = {}
    for column in (OWN, *published.columns):
        of = list(methods.values()) if row == "Base" else [methods[row]] if row in methods else []
        effect = next((effect for method in of if (effect := _effect(method, column, published))), None)
        score = effect and (effect.base if row == "Base" else effect.score)
        if score and score.estimable:
            found[column] = numbers.score_interval(score)
    return found | run.more.get(row, {})


def _effect(method: Compared, column: str, published: Published) -> Line | None:
    """What a column shows of a method's result."""
    if column == OWN:
        return method.general_mean
    if column in DOMAIN:
        return method.domain_mean
    if column == PRIOR:
        same = set(method.general) == {BENCHMARKS[name] for name in published.columns if name in BENCHMARKS}
        return method.general_mean if same else None
    return {**method.domain, **method.general}.get(BENCHMARKS.get(column, ""))


# ---- what the headline of RAFT means


def four_versions(column: str) -> dict[str, float | None]:
    """Return four readings of RAFT's "improvement" over SFT, in percent, computed from the paper's Table 1."""
    backbones = dict.fromkeys(group for group, _ in RAFT_1.rows)
    of = [[RAFT_1.rows[b, row][column] or 0.0 for row in ("Base", "SFT", "RAFT")] for b in backbones]
    damaged = all(base > sft for base, sft, _ in of)
    return {
        "relative": 100 * fmean((raft - sft) / sft for _, sft, raft in of),
        "recovered": 100 * fmean((raft - sft) / (base - sft) for base, sft, raft in of) if damaged else None,
        "points": fmean(raft - sft for _, sft, raft in of),
        "pooled": 100 * (sum(raft for *_, raft in of) / sum(sft for _, sft, _ in of) - 1),
    }


def _headline(runs: Sequence[Run]) -> list[Block]:
    """Tabulate the abstract's three percentages, their four possible readings, and the same four for our runs."""
    titles = ("Score", "Abstract", "Mean relative gain", "Damage recovered", "Points", "Pooled gain")
    rows: list[list[str]] = []
    for name, printed in RAFT_HEADLINE.items():
        rows.append([f"paper: {name}", *map(numbers.published, (printed, *four_versions(name).values()))])
    for run in runs:
        method = run.comparison.methods.get("RAFT")
        for name in RAFT_HEADLINE if run.comparison.baseline == "SFT" and method else ():
            if method and (effect := _effect(method, name, RAFT_1)):
                gain, recovered, pooled = map(
                    numbers.ratio_interval, (effect.relative_gain, effect.damage_recovered, effect.pooled_gain)
                )
                points = numbers.points_interval(effect.vs_baseline)
                rows.append([f"{run.title}: {name}", "", gain, recovered, points, pooled])
    table = Table.of([dict(zip(titles, row, strict=True)) for row in rows], note=_FOUR, name="raft-headline")
    return [Heading("What the headline of RAFT means", 3), table]


_FOUR = (
    "RAFT against SFT. The paper's four are computed from its Table 1, as unweighted means over its backbones (damage "
    "recovered where SFT did any; of D-Acc it has no meaning): the abstract's “recovering” is a mean relative gain of "
    "the score, not a share of the damage."
)
