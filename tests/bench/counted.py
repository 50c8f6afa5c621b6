"""`refinery ARGUMENTS`, with a count of the arithmetic in linear layers and heads, for one_command.py.

It writes products.json: each stage's operations as a share of what the same cores reach on one large product. Attention
and the few products that go to neither of the two counted functions are left out, so a share is a lower bound.
"""

import atexit
import json
import sys
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

from refinery.cli import main
from refinery.pipeline.context import RunContext

MEASURING = RunContext.measuring
operations, shares = Counter(), {}


def count_products():
    """Only once the command has imported torch itself, with its own settings."""
    import torch

    from refinery.models.local import linears

    def counting(multiply):
        def counted(states, weight, *rest):
            operations["now"] += 2 * states.shape[:-1].numel() * weight.numel()
            return multiply(states, weight, *rest)

        return counted

    torch.nn.functional.linear = counting(torch.nn.functional.linear)
    if not linears._is_intel():  # there it calls the other
        linears._multiply = counting(linears._multiply)


@contextmanager
def measuring(run, stage):
    if not shares:
        count_products()
    operations.clear()
    with MEASURING(run, stage):
        yield
    done, (row,) = operations["now"], (row for row in run.store.run_stages() if row["stage"] == stage)
    shares[stage] = done / row["seconds"]


def save_shares():
    from refinery.models.local.linears import time_product

    is_wide = "repair" in sys.argv or any("dtype=float32" in each for each in sys.argv)
    peak = 2 / time_product("float32" if is_wide else "bfloat16")
    of_peak = {stage: round(rate / peak, 3) for stage, rate in shares.items()}
    Path("products.json").write_text(json.dumps({"peak_gflops": round(peak / 1e9), "share_of_peak": of_peak}), "utf-8")


if __name__ == "__main__":
    RunContext.measuring = measuring
    atexit.register(save_shares)
    main()
