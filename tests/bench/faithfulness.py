"""How often each filter errs on the pairs of SummEdits, which people labelled, and what it costs.

python -m tests.bench.faithfulness    # half an hour on one core; reads the folder in REFINERY_DATA
"""

import hashlib
import json
import os
import tempfile
import time
from pathlib import Path
from typing import Any

import numpy as np

from refinery.diagnostics._numbers import wilson
from refinery.models import event_loop
from refinery.models.local.entailment import LARGE
from refinery.models.services import Services
from refinery.ops import Context, Example, faithfulness_filter, grounding_filter, semantic_filter
from refinery.store.journal import Journal
from refinery.store.store import Store

RESULTS = Path(__file__).parent / "results" / "faithfulness.json"
PAIRS = 200
"""The file is shuffled."""
FILTERS: dict[str, tuple[Any, dict[str, Any]]] = {
    "`semantic_filter`, cosine 0.8": (semantic_filter, {}),
    "`grounding_filter` with all `keeps`": (grounding_filter, {"keeps": ["names", "numbers", "negation"]}),
    "`faithfulness_filter`, rules alone": (faithfulness_filter, {"cross_encoder": None}),
    "`faithfulness_filter`": (faithfulness_filter, {}),
    "and the large one as `second_cross_encoder`": (faithfulness_filter, {"second_cross_encoder": LARGE}),
}
APART = {"the large one alone, as `cross_encoder`": (faithfulness_filter, {"cross_encoder": LARGE})}
"""In a store of its own, or its readings would be there already."""


def read_pairs(part: str) -> list[dict[str, Any]]:
    """Pairs share references, so these are what is split: two fifths to tune on, the others to report on."""
    lines = (Path(os.environ["REFINERY_DATA"]) / "faithfulness" / "summedits.jsonl").read_text("utf-8").splitlines()
    pairs = map(json.loads, lines)
    return [
        each for each in pairs if (hashlib.sha256(each["reference"].encode()).digest()[0] % 5 < 2) == (part == "tune")
    ]


async def measure_filters(store: Store, journal: Journal, filters: dict[str, Any]) -> dict[str, Any]:
    pairs, services = read_pairs("report")[:PAIRS], Services({}, store, journal)
    rows = [Example(each["id"], [], each["reference"], each["rewrite"]) for each in pairs]
    faithful, ctx, results = np.array([each["faithful"] for each in pairs]), Context("bench", 0, services), {}
    for name, (op, keys) in filters.items():
        params = op.Params(**keys)
        await op.apply(Example("load", [], "It is the first.", "It is the earliest."), params, ctx)
        started = time.process_time()
        outcomes: Any = await ctx.map(lambda row, op=op, params=params: op.apply(row, params, ctx), rows)
        passed = np.array([outcome.action != "fell_back" for outcome in outcomes])
        results[name] = {
            "unfaithful_passed": [int(passed[~faithful].sum()), int((~faithful).sum())],
            "faithful_rejected": [int((~passed[faithful]).sum()), int(faithful.sum())],
            "cpu_seconds_a_row": round((time.process_time() - started) / len(rows), 4),
        }
    await services.close()
    return {"references": len({each["reference"] for each in pairs}), "filters": results}


def format_filters() -> str:
    """The lines of the table in docs/refining.md."""

    def share(count: int, n: int) -> str:
        return "{:.0f}% [{:.0f}, {:.0f}]".format(*(100 * (each or 0) for each in (count / n, *wilson(count, n))))

    return "\n".join(
        f"| {name} | {share(*each['unfaithful_passed'])} | {share(*each['faithful_rejected'])} "
        f"| {each['cpu_seconds_a_row']:.1g} |"
        for name, each in json.loads(RESULTS.read_text())["summedits"]["filters"].items()
    )


def measure_in_new_store(filters: dict[str, Any]) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as scratch, Journal(store := Store(Path(scratch, "store.duckdb"))) as journal:
        return event_loop.run(measure_filters(store, journal, filters))


if __name__ == "__main__":
    measured = measure_in_new_store(FILTERS)
    measured["filters"] |= measure_in_new_store(APART)["filters"]
    RESULTS.write_text(json.dumps({"summedits": measured}, indent=1) + "\n")
