"""The same three learning rates for each method of specs/smollm2.yaml, scored on its validation rows.

    python -m tests.bench.real_model_rates raft sdft    # trains what is missing; a killed run goes on
    python -m tests.bench.real_model_rates              # the table of what is there

One seed. `train.tune` takes the smallest rate within three points of the best. No test item is asked.
"""

import json
import sys

import refinery
from tests.bench import lab_tables

TABLE = "smollm2"
RATES = (2e-5, 1e-4, 5e-4)
FILE = lab_tables.ROOT / "tests" / "bench" / "results" / "real_model_rates.json"


def tuned(method: str) -> dict:
    grid = [f"train.tune={{learning_rate: {list(RATES)}}}", "train.select={check: tool_call, within: 0.03}"]
    grid += ["train.gate=off", "evaluate.general=[]", "evaluate.lengths={}", "evaluate.max_tokens=96"]
    spec = lab_tables.spec_of(TABLE, [*lab_tables.overrides(TABLE, TABLE, 0, [method], {}), *grid])
    store = refinery.run(spec, stages=["refine", "train"])
    found: dict = {"scores": {}}
    for row in store.checkpoints():
        for score in store.scores(checkpoint=row["fingerprint"]) if row["name"] == method else ():
            if (score.benchmark, score.metric) == ("heldout_validation", "acc"):
                rate = row["params"]["learning_rate"]
                found["scores"][str(rate)] = {
                    key: round(getattr(score, key), 4) for key in ("value", "low", "high", "n")
                }
                found |= {"chosen": rate} if row["role"] == "final" else {}
    return found


def page(known: dict) -> str:
    def name(rate: float) -> str:
        return f"{rate:.0e}".replace("-0", "-")

    lines = [["exact calls, % [95%]", *map(name, RATES), "rows", "chosen"], ["---"] * (len(RATES) + 3)]
    for method, found in known.items():
        scores = [found["scores"][str(rate)] for rate in RATES]
        cells = [f"{100 * each['value']:.0f} [{100 * each['low']:.0f}, {100 * each['high']:.0f}]" for each in scores]
        lines.append([f"`{method}`", *cells, str(scores[0]["n"]), name(found["chosen"])])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


if __name__ == "__main__":
    known = json.loads(FILE.read_text("utf-8")) if FILE.exists() else {}
    for method in sys.argv[1:]:
        if method not in known:
            known[method] = tuned(method)
            FILE.write_text(json.dumps(known, indent=1) + "\n", "utf-8")
    print(page(known))
