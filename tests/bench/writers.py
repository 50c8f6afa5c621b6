"""What `refinery refine` makes of 30 short answers with a real writer.

    python -m tests.bench.writers TITLE MODEL FOLDER [KEY=VALUE ...]    # resumes; MODEL may be a server's URL
    python -m tests.bench.writers                                       # prints the table

The answers are the first ones of up to 45 words in data/paraphrases.jsonl, on which nothing was chosen.
results/writers.json has each delivered text. Its `wrong` names those that a model labelled as wrong, without knowing
the writer, with the fault; a new run takes it out. The constrained writer is that of commit 13b4e8b7.
"""

import json
import sys
import time
from contextlib import chdir
from pathlib import Path
from statistics import fmean

from refinery.recipe.refine.refine_file import refine_file
from refinery.text.words import rouge_l, words
from tests.bench.faithfulness import format_share

HERE = Path(__file__).parent.resolve()
RESULTS = HERE / "results" / "writers.json"
ROWS, MAX_WORDS = 30, 45


def draw_rows():
    items = map(json.loads, (HERE / "data" / "paraphrases.jsonl").read_text("utf-8").splitlines())
    short = [item for item in items if len(item["answer"].split()) <= MAX_WORDS]
    return [{key: item[key] for key in ("id", "question", "answer")} for item in short[:ROWS]]


def measure_writer(model, folder, overrides):
    folder.mkdir(parents=True, exist_ok=True)
    rows, started, cpu_started = draw_rows(), time.monotonic(), time.process_time()
    with chdir(folder):
        Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows), "utf-8")
        refined = refine_file("rows.jsonl", model, overrides=overrides)
        written = list(map(json.loads, refined.path.read_text("utf-8").splitlines()))
    return {
        "overrides": overrides,
        "minutes": round((time.monotonic() - started) / 60, 1),
        "cpu_minutes": round((time.process_time() - cpu_started) / 60, 1),
        "reasons": refined.reasons,
        "delivered": {new["id"]: new["answer"] for old, new in zip(rows, written, strict=True) if new != old},
    }


def format_table():
    lines = [
        "| writer | rows refined | of those wrong | ROUGE-L with the reference | CPU minutes |",
        "|---|---|---|---|---|",
    ]
    references = {row["id"]: row["answer"] for row in draw_rows()}
    for title, run in json.loads(RESULTS.read_text("utf-8")).items():
        delivered = run["delivered"]
        wrong = format_share(len(run["wrong"]), len(delivered)) if "wrong" in run else "not read"
        overlap = fmean(rouge_l(words(references[name]), words(text)) for name, text in delivered.items())
        minutes = run["cpu_minutes"] + run.get("server_cpu_minutes", 0)
        lines.append(f"| {title} | {format_share(len(delivered), ROWS)} | {wrong} | {overlap:.2f} | {minutes:.0f} |")
    return "\n".join(lines)


if __name__ == "__main__":
    if sys.argv[1:]:
        title, model, folder, *overrides = sys.argv[1:]
        measured = {title: measure_writer(model, Path(folder), overrides)}
        stored = json.loads(RESULTS.read_text("utf-8"))
        RESULTS.write_text(json.dumps(stored | measured, indent=1, ensure_ascii=False) + "\n", "utf-8")
    print(format_table())
