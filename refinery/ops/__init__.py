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

`apply` gets one row and gives its outcome: `settle` keeps or changes it, `give_up` drops it or gives the reference
back, and a raised RowError("reason") is a row that could not be processed. `ctx` asks models and encoders
(_context.py). An op with `apply_all` instead sees whole tables (_table.py). An op may say more of itself:

    requests(params)         requests for each row, at most, for the plan; with EACH_CANDIDATE, for each candidate of it
    notes(params)            what to know before a run
    columns(params)          columns that it adds to its rows
    libraries(params)        optional libraries that it needs
    scored_by(params)        models that must give likelihoods
    needs_all(params)        with `prepare`: whether a row's outcome hangs on all rows
    checks(params)           whether a wrong answer does not pass it; unchecked(params): what to say where none does
    version(params)          in place of VERSION, where it hangs on the parameters
    missing(params, reads)   of an op that writes files: what is gone
    row_bytes(params)        of a table op: memory that it takes for a short row, 500 where it says nothing
    most_rows(params, rows)  how many rows it hands on at most, where that is not the number that it gets
    VARIABLES                names that its templates know besides the row's fields
    READS                    least and most steps that it reads, (1, 1) where it says nothing; None for no limit
    THRESHOLDS               parameters that `refinery diagnose --sweep` can move
'''
