"""The training rows with the most influence on forgetting, beside the lost items that they resemble."""

from refinery.records import Example
from refinery.store import costs
from refinery.store.store import Row
from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Side, Table, shorten
from reports.data import ReportData

LISTED = 10
READ = 3
"""How many of the listed rows are also shown with their texts."""


def render(data: ReportData) -> list[Block]:
    """Render one part for each training run that `refinery attribute` has analysed."""
    blocks: list[Block] = []
    for name, rows in data.checkpoints.items():
        for row in rows:
            if known := costs.summary(data.store, row["fingerprint"]):
                found = costs.costliest(data.store, row["fingerprint"], LISTED)
                lead, *quoted = _training(known, found, _proof(data, row))
                blocks += [Heading(f"{name}, seed {row['seed']}", 3), lead]
                if not data.removing:
                    blocks += quoted
    return [Heading("Most harmful rows"), *blocks] if blocks else []


def _proof(data: ReportData, checkpoint: Row) -> str:
    file = costs.proof_file(data.store.path, checkpoint["fingerprint"])
    if file.exists():
        return f"Retrained without the most harmful rows, {file.read_text('utf-8')}"
    return "To test this, retrain without them: refinery attribute SPEC METHOD --prove."


def _training(known: Row, found: list[tuple[Row, Example]], proof: str) -> list[Block]:
    rows, items = numbers.counted(known["rows"], "row"), numbers.counted(known["items"], "general item")
    lead = (
        f"The most harmful 10% of {rows} have {numbers.percent(known['tenth'], 0)} of the influence on the {items} "
        f"that this run lost. {numbers.part(known['sure'], known['rows'])} have a significant harmful influence, "
        f"however small. {proof}"
    )
    note = (
        "Cost: the influence score, that is, how much a step on the row raises the new answers of lost items over "
        "the old ones, by its gradient before and after training, with its 95% interval over those items. Likeness: "
        "the cosine of the gradients."
    )
    table = Table.of([_cells(cost, example) for cost, example in found], note=note, words=["Question", "Like the lost"])
    return [Paragraph(lead), table, *(_beside(cost, example) for cost, example in found[:READ] if cost["near"])]


def _cells(cost: Row, example: Example) -> Cells:
    error = cost["error"]
    ends = (None, None) if error is None else (cost["cost"] - error, cost["cost"] + error)
    near = cost["near"][0] if cost["near"] else None
    return {
        "Row": Mono(example.id[:12]),
        "Question": shorten(" ".join(example.question.split()), 80)[0],
        "Cost": numbers.decimal_interval(cost["cost"], *ends),
        "Like the lost": Mono(near["benchmark"]) if near else "",
        "Likeness": numbers.decimal(near["likeness"], 2) if near else "",
    }


def _beside(cost: Row, example: Example) -> Side:
    """Show a training row beside the lost item that it resembles most."""
    near = cost["near"][0]
    texts = {
        f"Row {example.id[:12]}": example.question,
        "It teaches": example.response,
        f"Lost: {near['benchmark']}": near["prompt"],
        "Expected": near["target"],
        "Answered since": near["response"],
    }
    return Side([(label, *_short(text)) for label, text in texts.items()])


def _short(text: str) -> tuple[str, str]:
    """Return the text, truncated if long, and a remark on how much was cut."""
    short, left = shorten(text, 1000)
    return (f"{short} […]", f"{numbers.count(left)} more characters") if left else (text, "")
