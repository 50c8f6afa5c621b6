"""How often each filter errs on the pairs of SummEdits, which people labelled, and what it costs.

python -m tests.bench.faithfulness    # half an hour on one core; reads the folder in REFINERY_DATA
python -m tests.bench.faithfulness URL STORE    # the model at that server as the judge; the store keeps its replies
"""

import hashlib
import json
import os
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np

from refinery.diagnostics._numbers import wilson
from refinery.models import event_loop
from refinery.models.local.entailment import LARGE
from refinery.models.services import Services
from refinery.models.settings import ModelSpec
from refinery.ops import Context, Example, faithfulness_filter, grounding_filter, semantic_filter
from refinery.recipe.sections import JudgeOptions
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


async def measure_filters(
    store: Store, journal: Journal, filters: dict[str, Any], **models: ModelSpec
) -> dict[str, Any]:
    pairs, services = read_pairs("report")[:PAIRS], Services(models, store, journal)
    rows = [Example(each["id"], [], each["reference"], each["rewrite"]) for each in pairs]
    faithful, ctx, results = np.array([each["faithful"] for each in pairs]), Context("bench", 0, services), {}
    for name, (op, keys) in filters.items():
        params = op.Params(**keys)
        if not models:
            await op.apply(Example("load", [], "It is the first.", "It is the earliest."), params, ctx)
        started = time.process_time()
        outcomes: Any = await ctx.map(lambda row, op=op, params=params: op.apply(row, params, ctx), rows)
        passed = np.array([outcome.action != "fell_back" for outcome in outcomes])
        results[name] = {
            "unfaithful_passed": [int(passed[~faithful].sum()), int((~faithful).sum())],
            "faithful_rejected": [int((~passed[faithful]).sum()), int(faithful.sum())],
            "cpu_seconds_a_row": None if models else round((time.process_time() - started) / len(rows), 4),
        }
        results[name] |= {"reasons": dict(Counter(each.reason for each in outcomes))} if models else {}
    await services.close()
    return {"references": len({each["reference"] for each in pairs}), "filters": results}


def format_filters() -> str:
    """The lines of the table in docs/faithfulness.md."""

    def share(count: int, n: int) -> str:
        return "{:.0f}% [{:.0f}, {:.0f}]".format(*(100 * (each or 0) for each in (count / n, *wilson(count, n))))

    return "\n".join(
        f"| {name} | {share(*each['unfaithful_passed'])} | {share(*each['faithful_rejected'])} "
        f"| {format(each['cpu_seconds_a_row'], '.1g') if each['cpu_seconds_a_row'] else 'at its server'} |"
        for name, each in json.loads(RESULTS.read_text())["summedits"]["filters"].items()
    )


def measure_in_new_store(filters: dict[str, Any]) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as scratch, Journal(store := Store(Path(scratch, "store.duckdb"))) as journal:
        return event_loop.run(measure_filters(store, journal, filters))


def measure_judge(url: str, path: Path) -> dict[str, Any]:
    model = JudgeOptions(url).find_at_server("judge").model or ""
    judge = ModelSpec(backend="openai", model=model, base_url=url, timeout=1800, concurrency=16)
    keys = {"judge": "judge"}
    filters = {f"{model.rpartition('/')[2]} as `judge`, after the rules": (faithfulness_filter, keys)}
    with Journal(store := Store(path)) as journal:
        return event_loop.run(measure_filters(store, journal, filters, judge=judge))


if __name__ == "__main__":
    stored = json.loads(RESULTS.read_text())["summedits"]["filters"]
    if sys.argv[1:]:
        measured = measure_judge(sys.argv[1], Path(sys.argv[2]))
    else:
        measured = measure_in_new_store(FILTERS)
        measured["filters"] |= measure_in_new_store(APART)["filters"]
    measured["filters"] = stored | measured["filters"]
    RESULTS.write_text(json.dumps({"summedits": measured}, indent=1) + "\n")
