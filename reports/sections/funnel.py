"""What became of every row: the refinement funnel, step by step."""

from refinery.diagnostics.faithfulness import describe_sample
from refinery.graph.row_totals import count_authors, final_steps
from refinery.records import SOURCE
from refinery.store.outcomes import EARLIER
from reports import numbers
from reports.blocks import Block, Cells, Figure, Heading, Mono, Paragraph, Span, Strong, Table
from reports.charts import rows as plots
from reports.charts.rows import WORDS
from reports.charts.svg import KINDS
from reports.data import ReportData, Step


def render(data: ReportData) -> list[Block]:
    if not (steps := [step for step in data.steps if step.op != "source"]):
        return []
    blocks: list[Block] = [Heading("Refinement funnel")]
    if data.final is not None:
        blocks += [outcome(data, data.final), *_describe_authors(data, data.final)]
    measures = (row for pair in reversed(data.compared) for row in pair.rows)
    if sampled := next((row for row in measures if row["name"] == "sample_wrong"), None):
        blocks.append(Paragraph(describe_sample(sampled)))
    blocks.append(_figure(steps))
    for step in steps:
        if step.transient:
            rows = f"{numbers.counted(step.transient, 'row')} of {step.name}"
            blocks.append(Paragraph(f"{rows} got no answer from the server; the next run retries.", "warning"))
    return blocks


def outcome(data: ReportData, final: Step) -> Paragraph:
    """Say in a sentence how many rows end up refined and how many keep the reference answer. Rows from other sources
    and rows created by the graph are counted separately."""
    source = next((step for step in data.steps if step.name == SOURCE), None)
    sql = """SELECT count(*) FILTER (own AND fell_back) AS fell_back,
                    count(*) FILTER (own AND NOT fell_back AND NOT as_given) AS refined,
                    count(*) FILTER (own AND NOT fell_back AND as_given) AS same,
                    count(*) FILTER (made) AS made, count(*) FILTER (NOT made AND NOT own) AS mixed
             FROM (SELECT o.fell_back, o.as_given, len(e.parents) > 0 AS made,
                          NOT made AND (? OR o.example_id IN (SELECT example_id FROM outcomes WHERE step = ?)) AS own
                   FROM outcomes o JOIN examples e USING (body) WHERE o.step = ? AND o.split = 'train')"""
    row = data.store.query(sql, [source is None, source.fingerprint if source else "", final.fingerprint])[0]
    arrive = "reach the methods" if data.spec.train and final_steps(data.spec) else "leave the graph"
    kept = row["fell_back"] + row["refined"] + row["same"]
    text: list[Span]
    if row["made"]:
        total = kept + row["made"] + row["mixed"]
        text = [
            f"{numbers.count(total)} rows {arrive}, ",
            Strong(f"{numbers.part(row['made'], total)} of them made by the graph"),
            f", {numbers.part(row['mixed'], total)} of other sources" if row["mixed"] else "",
        ]
        return Paragraph([*text, f". {_ADDS_UP}"])
    entered = _entered(data, source) or kept
    text = [
        f"Of {numbers.count(entered)} training rows, ",
        Strong(f"{numbers.part(row['refined'], entered)} {arrive} refined"),
        f", {numbers.part(row['fell_back'], entered)} with the reference answer put back",
    ]
    if row["same"]:
        text.append(f", {numbers.part(row['same'], entered)} with a text equal to the reference")
    if entered - kept:
        text.append(f", and {numbers.part(entered - kept, entered)} were dropped")
    if row["mixed"]:
        text.append(f"; {numbers.counted(row['mixed'], 'row')} of other sources came in beside them")
    return Paragraph([*text, f". {_ADDS_UP}"])


def _describe_authors(data: ReportData, final: Step) -> list[Block]:
    if not (authors := count_authors(data.store, final.fingerprint)):
        return []
    own, guided, original = (numbers.part(n, sum(authors.values())) for n in authors.values())
    text = f"The model's own answers are {own} of the rows, those that it wrote with the reference in view {guided}"
    return [Paragraph(f"{text}, and the original answers {original}.")]


_ADDS_UP = "Every row has exactly one outcome at every step, so each step of the table adds up."


def _entered(data: ReportData, source: Step | None) -> int:
    """Count the main source's training rows."""
    if source is None:
        return next((step.total for step in data.steps if step.reads == [SOURCE]), 0)
    sql = "SELECT count(*) AS n FROM outcomes WHERE step = ? AND split = 'train'"
    return int(data.store.query(sql, [source.fingerprint])[0]["n"])


def _figure(steps: list[Step]) -> Figure:
    description = "A stacked bar for each step: rows kept, changed, fallen back to the reference answer and dropped."
    chart = plots.funnel([plots.Bar(step.name, _parts(step)) for step in steps])
    caption = (
        "Changed: the step wrote another text. Kept: it left the text unchanged. Fell back: the reference answer was "
        f"put back, by this step or one before it ({EARLIER}). Dropped: the row was taken out."
    )
    return Figure("What each step did with its rows", description, chart, _table(steps), caption)


def _parts(step: Step) -> list[tuple[str, str, int]]:
    return sorted(step.counts, key=lambda part: (KINDS.index(part[0]), part[1] == EARLIER, -part[2], part[1]))


def _table(steps: list[Step]) -> Table:
    rows: list[Cells] = []
    for step in steps:
        for number, (action, reason, n) in enumerate(_parts(step)):
            name: Cells = {"Step": Mono(step.name), "Operation": Mono(step.op)} if number == 0 else {}
            rows.append(name | {"Outcome": WORDS[action], "Reason": Mono(reason), "Rows": numbers.part(n, step.total)})
        rows.append({"Outcome": Strong("all"), "Rows": Strong(numbers.count(step.total))})
    return Table.of(rows, words=["Operation", "Outcome", "Reason"])
