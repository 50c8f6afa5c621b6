"""The report's one page: what was compared, the verdict, every method on every benchmark, answers, what to do next."""

from collections.abc import Sequence

from evals.compare.outcomes import ModelVerdict
from evals.compare.results import Comparison
from reports import numbers, sentences
from reports.blocks import Block, Bullets, Figure, Heading, Mono, Paragraph, Side, Span, Table, Text
from reports.charts import models as plots
from reports.curves import describe_same_score
from reports.data import ReportData
from reports.gather.items import Example
from reports.sections.methods import describe_comparisons
from reports.sections.summary import LAB, list_notes
from reports.verdict import Closing, close_on_best, close_on_chosen, fit_to_line
from reports.verdict_table import Row, list_longest, list_rows, tabulate_methods

CHART = "report.svg"
FEW_METHODS = 3
"""Up to this many get a sentence each."""
FEW_NOTES = 3
"""Further notes are left to the section `summary`."""


def render(data: ReportData) -> list[Block]:
    closing = close_on_chosen(data) or close_on_best(data)
    if closing is None or data.comparison is None:
        return []
    verdicts = list(data.comparison.verdicts.values())
    caveats = dict.fromkeys(caveat for verdict in verdicts for caveat in sentences.describe_caveats(verdict))
    blocks: list[Block] = [Heading("Verdict"), Paragraph(_introduce(data, data.comparison))]
    blocks += [Paragraph(text, "lead") for text in _answer(data, closing, verdicts)]
    if same_score := describe_same_score(data):
        blocks.append(Paragraph(same_score))
    if caveats:
        blocks.append(Paragraph(" ".join(caveats), "note"))
    blocks += [tabulate_methods(verdicts), *_chart_changes(data, verdicts), *_show_notes(data)]
    if closing.examples:
        blocks.append(Heading("Answers before and after", 3))
        blocks += [_show_answers(example, closing.arms) for example in _pick_two(closing.examples)]
        rule = "Picked by rule, not by hand: for the task an item that the base failed, for a skill one that was lost."
        blocks.append(Paragraph(rule, "note"))
    return [*blocks, Heading("What to do next", 3), Bullets(_list_next_steps(data, closing, verdicts))]


def _introduce(data: ReportData, comparison: Comparison) -> list[Span]:
    text: list[Span] = ["Compared with the base model before fine-tuning: "]
    for method in comparison.ordered:
        run = data.checkpoints[method.name][0]
        facts = [f"method {run['method']}" if method.name in data.trained else "trained elsewhere"]
        if method.name in data.trained and (rows := (run["manifest"] or {}).get("rows_trained")):
            facts.append(numbers.counted(rows, "row"))
        facts.append(numbers.counted(method.n_seeds, "seed"))
        text += [Mono(method.name), f" ({', '.join(facts)})", ", "]
    return [*text[:-1], f". {LAB}" if data.lab else "."]


def _answer(data: ReportData, closing: Closing, verdicts: Sequence[ModelVerdict]) -> list[str]:
    """Return paragraphs. A run that has chosen a model is told from its side; any other treats all alike."""
    if len(verdicts) == 1 or (data.spec.train and data.spec.train.select.among):
        return [text for text in (" ".join(closing.findings), describe_comparisons(data)) if text]
    if len(verdicts) <= FEW_METHODS:
        answers = [sentences.describe_briefly(verdict) for verdict in verdicts]
    else:
        answers = sentences.group_outcomes(verdicts)
    if all(not verdict.general or verdict.general.outcome == "not testable" for verdict in verdicts):
        answers.append(sentences.describe_skills(verdicts[0]))
    return [sentence for sentence in (*answers, describe_comparisons(data)) if sentence]


def _chart_changes(data: ReportData, verdicts: Sequence[ModelVerdict]) -> list[Figure]:
    """A similarity has no place on an axis of points."""
    rows_by_model = {verdict.model: list_rows(verdict) for verdict in verdicts}
    dots = []
    for key, (shown, _) in list_longest(verdicts).items():
        if shown.is_loss or not shown.change.is_cosine:
            spans = [
                (data.series(name), _plot_change(rows[key])) for name, rows in rows_by_model.items() if key in rows
            ]
            dots.append(plots.Dots(f"{shown.title}, % lower" if shown.is_loss else shown.title, spans))
    if not dots:
        return []
    margin = verdicts[0].margin
    chart = plots.dots(dots, {name: data.series(name) for name in rows_by_model}, 100 * margin)
    description = "A row for each benchmark, a mark for each method: the change of its score from the base."
    marks = f"Right is better. Lines are 95% intervals; the band is {numbers.margin_points(margin)} points either way."
    return [Figure("Change from the base", description, chart, Table([], []), marks=marks, file=CHART)]


def _plot_change(row: Row) -> plots.Span:
    if numbers.known(getattr(row.result, "tuned", None)):  # its interval is that of the change from the tuned model
        return plots.Span(100 * (row.result.after - row.result.before))
    if not row.is_loss:
        return plots.span(row.change)
    before = row.result.before or 1.0
    return plots.span(numbers.Range(1 - row.result.after / before, -row.result.high / before, -row.result.low / before))


def _show_notes(data: ReportData) -> list[Block]:
    notes = list_notes(data)
    if len(notes) > FEW_NOTES + 1:
        notes[FEW_NOTES:] = [f"{len(notes) - FEW_NOTES} more notes are in the section Summary."]
    return [Paragraph(" ".join(notes), "note")] if notes else []


def _pick_two(examples: Sequence[Example]) -> Sequence[Example]:
    """Of a learnt, a saved and a lost item, the saved one is the least needed."""
    return [examples[0], examples[-1]] if len(examples) > 2 else examples


def _show_answers(example: Example, arms: Sequence[str]) -> Side:
    title, benchmark, item = example
    columns = [("Prompt", fit_to_line(item.prompt, keep_end=True), title[0].lower() + title[1:])]
    for arm, answer, value in zip(arms, item.answers, item.values, strict=True):
        columns.append((arm, fit_to_line(answer), sentences.mark_answer(benchmark, value)))
    return Side(columns, is_brief=True)


def _list_next_steps(data: ReportData, closing: Closing, verdicts: Sequence[ModelVerdict]) -> list[Text]:
    steps: list[Text] = [_mark_commands(advice) for advice in closing.advice]
    if closing.folder:
        steps.append([f"Try {closing.verdict.model}: its weights are in ", Mono(str(closing.folder)), "."])
        verdicts = [closing.verdict]
    elif lost := [verdict.model for verdict in verdicts if verdict.has_lost and not verdict.tuned]:
        steps.append([f"To bring back what {', '.join(lost)} lost, run ", Mono("refinery repair"), " on the weights."])
    undecided = [(row, each) for each in verdicts for row in list_rows(each).values() if _needs_items(row, each)]
    if any(row.benchmark in each.settings and each.settings[row.benchmark].is_limited for row, each in undecided):
        steps.append(["To settle what is undecided, ask more items: raise ", Mono("evaluate.limit"), "."])
    elif undecided and data.spec.evaluate and data.spec.evaluate.skill_items == "few":
        steps.append(["To settle what is undecided, ask more items: ", Mono("evaluate.skill_items: all"), "."])
    return [*steps, ["Read more of the answers with ", Mono("refinery view"), "."]]


def _mark_commands(advice: str) -> list[Span]:
    """Advice is written for a terminal, with its commands in backticks."""
    return [Mono(part) if place % 2 else part for place, part in enumerate(advice.split("`"))]


def _needs_items(row: Row, verdict: ModelVerdict) -> bool:
    """A score that is known to within the margin has simply not moved."""
    return row.outcome == "undecided" and row.result.high - row.result.low > verdict.margin
