"""Send a step's requests through OpenAI's Batch API: at half the price, with answers within a day.

Operations do not know of it. A row awaits its answer as always, only far more rows are in flight at once.

    queue.py     gathers requests, submits them, and follows the batches to their end
    lines.py     a request as a line of a batch's input, and a line of its output as a reply or a failure
    client.py    the service's endpoints, through the official SDK
"""

ROWS_IN_FLIGHT = 100_000
"""Rows of a step that wait for batches at once. They are held in memory."""
