'''Operations: what a step of a spec's `graph:` can do. Each public file here is one, and its name is the op's.

To add one, write a file with VERSION, Params and `apply`, and a test beside those in tests/ops/. This is a
whole operation, count_words.py:

    """Drop rows whose response has too many words."""

    from refinery.checks.words import count
    from refinery.ops._context import Context
    from refinery.ops._row import RowParams, give_up, settle
    from refinery.records import Example, Outcome

    VERSION = 1  # raise it when the same parameters give other results: steps are then done again


    class Params(RowParams):
        most: int = 100
        """Longest response that stays, in words. (`make generate` writes this into specs/REFERENCE.md.)"""


    async def apply(example: Example, params: Params, ctx: Context) -> Outcome:
        scores = {"words": count(example.response)}
        if scores["words"] > params.most:
            return give_up(example, "drop", "too_long", scores)
        return settle(example, example.response, example.candidates, scores)

and a step with it is `counted: {op: count_words, from: source, most: 50}`. This is its test, with what
tests/ops/conftest.py offers:

    def test_long_responses_are_dropped(fake, row, run):
        assert run(count_words, row("one two three"), fake(), most=2).reason == "too_long"

A row has `question`, `answer` (the reference), `response` (what would be trained on) and `meta` (the file's columns);
refinery/records.py has the rest. `apply` returns the row's outcome: `settle` keeps or changes it, `give_up` drops it or
restores the reference, and a raised RowError("reason") records a failure. `ctx` calls models and encoders
(_context.py). An op with `apply_all` instead gets whole tables (_table.py). An op may also define:

    requests(params)         requests for each row, at most, for the plan; with EACH_CANDIDATE, for each candidate of it
    notes(params)            what to know before a run
    advice(params, outcomes) what to say after a run in which rows fell back, from its first outcomes
    columns(params)          columns that it adds to its rows
    libraries(params)        optional libraries that it needs
    scored_by(params)        models that must give likelihoods
    needs_all(params)        with `prepare`: whether a row's outcome depends on all rows
    checks(params)           whether a wrong answer does not pass it; unchecked(params): what to say where none does
    version(params)          in place of VERSION, if it depends on the parameters
    missing(params, reads)   of an op that writes files: what is gone
    row_bytes(params)        of a table op: memory that it takes for a short row, 500 by default
    most_rows(params, rows)  the most rows that it returns, if that differs from the number it gets
    raw_defaults(params)     other defaults for a step whose rows nothing has rewritten (refinery/spec/raw_rows.py)
    CHANGES                  version to what changed in it; `refinery plan` shows it
    VARIABLES                names that its templates know besides the row's fields
    READS                    least and most steps that it reads, (1, 1) by default; None for no limit
    THRESHOLDS               parameters that `refinery diagnose --sweep` can move
'''
