"""How often the check passes a flawed text or rejects a faithful one, and what it costs.

    python -m tests.bench.faithfulness [SET ...]    # half an hour on one core for all; a set that is stored is skipped
    python -m tests.bench.faithfulness table        # prints it, and fills it into docs/faithfulness.md

SummEdits, which people labelled, is read from the folder in REFINERY_DATA. The rows in tests/bench/data are
model-written and model-labelled: each answer has a faithful text and one with a planted error. Nothing was chosen on
the rows that are measured here. Designs were compared on other paraphrases, on the files *_development.jsonl and on
the part "tune" of SummEdits.
"""

import hashlib
import json
import os
import re
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

from refinery.diagnostics._numbers import wilson
from refinery.models import event_loop
from refinery.models.services import Services
from refinery.ops import Context, Example, faithfulness_filter, semantic_filter
from refinery.store.journal import Journal
from refinery.store.store import Store
from refinery.text.words import estimate_words

HERE = Path(__file__).parent
RESULTS = HERE / "results" / "faithfulness.json"
PAGE = HERE.parents[1] / "docs" / "faithfulness.md"
MARKED = re.compile(r"(?<=<!-- errors -->\n\n).*?(?=\n\n<!-- end -->)", re.DOTALL)
SUMMEDITS_PAIRS = 200
"""The file is shuffled."""


def read_pairs(part):
    """Pairs of SummEdits share references, so these are what is split: two fifths to tune on, the others to report."""
    lines = (Path(os.environ["REFINERY_DATA"]) / "faithfulness" / "summedits.jsonl").read_text("utf-8").splitlines()
    pairs = map(json.loads, lines)
    return [
        each for each in pairs if (hashlib.sha256(each["reference"].encode()).digest()[0] % 5 < 2) == (part == "tune")
    ]


def list_edits():
    pairs = read_pairs("report")[:SUMMEDITS_PAIRS]
    return [(Example(each["id"], [], each["reference"], each["rewrite"]), each["faithful"]) for each in pairs]


def list_written(name):
    rows = []
    for item in map(json.loads, (HERE / "data" / f"{name}.jsonl").read_text("utf-8").splitlines()):
        prompt = [{"role": "user", "content": item["question"]}]
        for label in ("faithful", "flawed"):
            rows.append((Example(f"{item['id']} {label}", prompt, item["answer"], item[label]), label == "faithful"))
    return rows


def list_english():
    return list_written("paraphrases")


def list_long():
    return [(row, is_faithful) for row, is_faithful in list_english() if estimate_words(row.answer) > 100]


def list_other_languages():
    return list_written("other_languages")


SETS = {
    "paraphrases": ("free paraphrases", list_english, faithfulness_filter, {}),
    "long": ("of these, the long ones", list_long, faithfulness_filter, {}),
    "languages": ("free paraphrases in seven other languages", list_other_languages, faithfulness_filter, {}),
    "edits": ("small edits", list_edits, faithfulness_filter, {}),
    "translations": ("translations", lambda: list_written("translations"), faithfulness_filter, {"translation": True}),
    "rules": ("free paraphrases, `cross_encoder: null`", list_english, faithfulness_filter, {"cross_encoder": None}),
    "cosine": ("small edits, by `semantic_filter` at 0.8", list_edits, semantic_filter, {}),
}
"""Each with its title, its rows, the step and its keys."""


async def measure(name, store, journal):
    _, list_rows, op, keys = SETS[name]
    rows, params, services = list_rows(), op.Params(**keys), Services({}, store, journal)
    ctx, first = Context("bench", 0, services), rows[0][0]
    warming = replace(first, answer=f"{first.answer} It takes 14 days.", response=f"{first.answer} It takes two weeks.")
    await op.apply(warming, params, ctx)  # loading the models is not timed
    result = {"words": round(sum(estimate_words(row.answer) for row, _ in rows) / len(rows))}
    for label, is_faithful in (("faithful", True), ("flawed", False)):
        part, started = [row for row, each in rows if each == is_faithful], time.process_time()
        outcomes = await ctx.map(lambda row: op.apply(row, params, ctx), part)
        rejected = {each.example_id: each.reason for each in outcomes if each.action == "fell_back"}
        passed = [row.id for row in part if row.id not in rejected]
        seconds = round((time.process_time() - started) / len(part), 3)
        result[label] = {"passed": passed, "rejected": rejected, "cpu_seconds_a_row": seconds}
    await services.close()
    return result


def format_share(count, n):
    percent, low, high = (f"{100 * each:.0f}" for each in (count / n, *wilson(count, n)))
    return f"{percent}% [{low}, {high}] of {n}"


def format_filters():
    """The table in docs/faithfulness.md. The time is the mean over the faithful texts."""
    lines = [
        "| texts | flawed ones passed | faithful ones rejected | words | CPU seconds a row |",
        "|---|---|---|---|---|",
    ]
    results = json.loads(RESULTS.read_text())
    for name, (title, *_) in SETS.items():
        cells = [title]
        for label, mistake in (("flawed", "passed"), ("faithful", "rejected")):
            part = results[name][label]
            cells.append(format_share(len(part[mistake]), len(part["passed"]) + len(part["rejected"])))
        cells += [str(results[name]["words"]), f"{results[name]['faithful']['cpu_seconds_a_row']:.2g}"]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def main(names):
    if names == ["table"]:
        PAGE.write_text(MARKED.sub(lambda _: format_filters(), PAGE.read_text("utf-8")), "utf-8")
        return print(format_filters())
    for name in names or SETS:
        if name in json.loads(RESULTS.read_text()):
            continue
        with tempfile.TemporaryDirectory() as folder, Journal(store := Store(Path(folder, "store.duckdb"))) as journal:
            result = event_loop.run(measure(name, store, journal))
        RESULTS.write_text(json.dumps(json.loads(RESULTS.read_text()) | {name: result}) + "\n")


if __name__ == "__main__":
    main(sys.argv[1:])
