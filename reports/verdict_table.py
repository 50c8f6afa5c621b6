"""The verdict's tables: for the task and each skill the scores, the change with its interval, and one word."""

from collections.abc import Sequence
from typing import NamedTuple

from evals.compare.outcomes import ModelVerdict, Setting, SkillResult, TaskResult
from evals.skills import title_of
from reports import numbers
from reports.blocks import Aside, Cells, Column, Mono, Span, Strong, Table, Text, plain
from reports.sentences import describe_cut, describe_setting, format_score, title_task

Result = SkillResult | TaskResult
WORDS = {"lost": "LOST", "not testable": "untestable", "no gain shown": "undecided", "commonest": "undecided"}
"""The outcomes that are not shown under their own name."""
MEANINGS = {
    "undecided": " Undecided: these items do not settle it, given that one of many scores may move by chance.",
    "untestable": " Untestable: the base scores too near guessing to show a loss, so it is in no mean.",
}
THE_TASK, GENERAL = "the task", "general skill"


class Row(NamedTuple):
    """One model on one benchmark, or on a mean."""

    title: str
    result: Result
    benchmark: str
    """Empty for a mean."""

    @property
    def is_loss(self) -> bool:
        return isinstance(self.result, TaskResult) and self.result.measure == "loss"

    @property
    def change(self) -> numbers.Range:
        result, start = self.result, self.result.before
        if isinstance(result, TaskResult) and numbers.known(result.tuned):
            start = result.tuned
        is_share = isinstance(result, SkillResult) or result.measure == "accuracy"
        return numbers.Range(result.after - start, result.low, result.high, is_cosine=not is_share)

    @property
    def outcome(self) -> str:
        return WORDS.get(self.result.outcome, self.result.outcome)


def list_rows(verdict: ModelVerdict) -> dict[object, Row]:
    """Return the rows under keys that are the same for every model."""
    rows: dict[object, Row] = {}
    task = verdict.task
    for part in (task, *task.parts, *verdict.beside) if task else verdict.beside:
        is_task = task is not None and part.benchmarks == task.benchmarks
        benchmark = part.benchmarks[0] if len(part.benchmarks) == 1 else ""
        rows[part.benchmarks] = Row(title_task(part, THE_TASK if is_task else ""), part, benchmark)
    skills = [skill for skill in verdict.skills if skill.n_items]
    for skill in skills:
        rows[skill.name] = Row(title_of(skill.name), skill, skill.name.partition("/")[0])
    if verdict.general and verdict.general.n_items and len(skills) > 1:
        rows[""] = Row(GENERAL, verdict.general, "")
    return rows


def tabulate_verdict(verdict: ModelVerdict, control: ModelVerdict | None = None) -> Table:
    """For a terminal, which has room for the changes of one model. In every row higher is better."""
    controls, beside = list_rows(control) if control else {}, {part.benchmarks for part in verdict.beside}
    rows = {key: row for key, row in list_rows(verdict).items() if key not in beside and not row.is_loss}
    cells: list[Cells] = []
    for key, row in rows.items():
        result = row.result
        cells.append({"Skill": row.title, "n": numbers.count(result.n_items)})
        cells[-1][verdict.reference] = format_score(result, result.before)
        if control:
            cells[-1][control.model] = _format_score(controls[key], row) if key in controls else numbers.ABSENT
        cells[-1][verdict.model] = format_score(result, result.after)
        cells[-1] |= {"Change": numbers.brief_change(row.change), "Outcome": row.outcome}
    on_task = f" (on the task, minus {verdict.tuned})" if verdict.tuned and verdict.task else ""
    note = f"Change: {verdict.model} minus {verdict.reference}{on_task}, with its 95% interval."
    note += _explain_mean(verdict)
    if control and any(_has_other_items(controls[key], row) for key, row in rows.items() if key in controls):
        items = f", {numbers.count(control.general.n_items)} for its mean" if control.general else ""
        note += f" →: {verdict.reference}, then {control.model}, on the items that {control.model} was asked{items}."
    return Table.of(cells, note=note, words=["Outcome"])


def list_longest(verdicts: Sequence[ModelVerdict]) -> dict[object, tuple[Row, ModelVerdict]]:
    """Return each row as the model has it that was asked most items, with a title that needs no other text."""
    longest: dict[object, tuple[Row, ModelVerdict]] = {}
    for verdict in verdicts:
        for key, row in list_rows(verdict).items():
            if row.title == GENERAL and _count_tested(verdict) < 2:  # it would repeat that skill's row
                continue
            if key not in longest or row.result.n_items > longest[key][0].result.n_items:
                longest[key] = row._replace(title=_title_fully(row, verdict)), verdict
    return dict(sorted(longest.items(), key=lambda item: item[0] == ""))


def _count_tested(verdict: ModelVerdict) -> int:
    return sum(skill.outcome != "not testable" for skill in verdict.skills)


def _title_fully(row: Row, verdict: ModelVerdict) -> str:
    if row.title == GENERAL:
        return f"{GENERAL}: mean of {_count_tested(verdict)}"
    if row.title == THE_TASK and not row.benchmark:
        return f"{THE_TASK}: mean"
    if row.title == THE_TASK and not row.benchmark.startswith("heldout"):
        return f"{THE_TASK}: {row.benchmark}"
    return row.title


def tabulate_methods(verdicts: Sequence[ModelVerdict]) -> Table:
    """For a page: every model on every benchmark. Whichever are more run down the page."""
    longest, rows_by_model = list_longest(verdicts), [list_rows(verdict) for verdict in verdicts]
    grid: list[list[Text]] = [["Benchmark", verdicts[0].reference, *(Mono(verdict.model) for verdict in verdicts)]]
    has_arrows = False
    for key, (shown, source) in longest.items():
        setting = source.settings.get(shown.benchmark)
        base = _show_score(format_score(shown.result, shown.result.before), setting.cut_before if setting else 0)
        grid.append([_describe_benchmark(shown, setting), base])
        for verdict, rows in zip(verdicts, rows_by_model, strict=True):
            if key not in rows or (rows[key].title == GENERAL and verdict.not_compared != source.not_compared):
                grid[-1].append("not compared")
                continue
            grid[-1].append(_describe_result(rows[key], shown, verdict))
            has_arrows |= _has_other_items(rows[key], shown)
    if len(longest) <= len(verdicts):
        grid = [list(column) for column in zip(*grid, strict=True)]
        grid[0][0] = "Model"
    note = "Each score is followed by its change from the base, in points for a percentage, with a 95% interval."
    note += "".join(f" On the task, {each.model} is compared with {each.tuned}." for each in verdicts if each.tuned)
    note += f" Kept: a loss of {numbers.margin_points(verdicts[0].margin)} points is ruled out."
    outcomes = {row.outcome for rows in rows_by_model for row in rows.values()}
    note += "".join(words for outcome, words in MEANINGS.items() if outcome in outcomes)
    note += "".join(dict.fromkeys(map(_explain_mean, verdicts)))
    if has_arrows:
        note += " →: the base, then the model, on the fewer items that it was asked."
    return Table([Column(plain(title)) for title in grid[0]], grid[1:], note=note, name="skills")


def _describe_benchmark(row: Row, setting: Setting | None) -> list[Span]:
    facts = [f"n {numbers.count(row.result.n_items)}"]
    if row.is_loss:
        facts.append(f"{setting.metric.replace('_', ' ')}, lower is better" if setting else "lower is better")
    if setting and (words := describe_setting(row.benchmark, setting)):
        facts.append(words)
    return [row.title, " ", Aside(f"({', '.join(facts)})")]


def _describe_result(row: Row, shown: Row, verdict: ModelVerdict) -> list[Span]:
    setting = verdict.settings.get(row.benchmark)
    change = numbers.units_interval(row.change) if row.is_loss else numbers.brief_change(row.change)
    return [
        *_show_score(_format_score(row, shown), setting.cut_after if setting else 0),
        " ",
        Aside(change),
        f" {row.outcome}",
    ]


def _show_score(score: str, cut_share: float) -> list[Span]:
    cut = describe_cut(cut_share)
    return [Strong(score), " ", Aside(f"({cut})")] if cut else [Strong(score)]


def _has_other_items(row: Row, shown: Row) -> bool:
    """Whether the model stopped at another stage."""
    return row.result.n_items != shown.result.n_items


def _format_score(row: Row, shown: Row) -> str:
    """`shown`: the row that has the base's score."""
    before, after = (format_score(row.result, score) for score in (row.result.before, row.result.after))
    return f"{before.removesuffix('%')}→{after}" if _has_other_items(row, shown) else after


def _explain_mean(verdict: ModelVerdict) -> str:
    tested = sum(skill.n_items for skill in verdict.skills if skill.outcome != "not testable")
    if verdict.general and 0 < verdict.general.n_items < tested:
        return " General skill is the mean without the further items of the weakest."
    return ""
