"""A section of the report is a file here with `render(data: ReportData) -> list[Block]`.

Its name is all that the report needs to find it. `data` is what the store holds of one spec (reports/data.py). Blocks
hold plain text, which every format escapes (reports/blocks.py), and reports/numbers.py writes the numbers. A section
with nothing to say returns []. This is a whole one, longest.py:

    from reports import numbers
    from reports.blocks import Block, Heading, Mono, Table
    from reports.data import ReportData


    def render(data: ReportData) -> list[Block]:
        if data.final is None:
            return []
        examples = sorted(data.store.examples(data.final.fingerprint), key=lambda e: -len(e.response.split()))
        rows = [{"Row": Mono(e.id[:12]), "Words": numbers.count(len(e.response.split()))} for e in examples[:3]]
        return [Heading("The longest answers"), Table.of(rows, note="Of the rows that the methods learn from.")]

Cells are text. For a step of `data.steps`, `data.store.outcomes(step.fingerprint)` gives the action, reason and scores
of every row, dropped ones too. The section's test goes into tests/reports/, where the fixture `data` holds a small
finished run:

    def test_three_rows_are_shown(data):
        assert len(longest.render(data)[1].rows) == 3

`report: {sections: [summary, longest]}` in a spec chooses sections and their order. Without it all are shown, new ones
before the last.
"""
