"""What `refinery refine` makes of 60 rows of Dolly and MedMCQA with a real writer (results/writers.md).

    python -m tests.bench.writers MODEL FOLDER    # resumes; reads the folder in REFINERY_DATA
    python -m tests.bench.writers                 # the table

The run stays in FOLDER, so that the rewrites can be read. results/writers.json has each refined row's place, losses and
overlap, and no text. Its `wrong` lists the places that a model labelled as wrong on reading; a new run empties it.
"""

import json
import math
import os
import random
import sys
from contextlib import chdir
from pathlib import Path
from statistics import fmean

from refinery.diagnostics._numbers import wilson
from refinery.recipe.refine.refine_file import refine_file
from refinery.store.store import Store
from refinery.text.words import rouge_l, words

RESULTS = Path(__file__).parent / "results" / "writers.json"
WORDS = (range(61), *(range(least, least + 6) for least in range(61, 103, 6)))
"""Of a question with its answer, so that a model of 3B gets through the rows on a CPU. The longer ones come last."""
MIN_ANSWER_WORDS = 8
TAKEN = range(890, 920)
"""Of each shuffled set. A stored result is of the rules before any was chosen on its rows: 890 to 920 for the 3B, and
230 to 260 for Granite. No rule was chosen on later rows."""
REFINED = """SELECT r.position, r.reference, r.response, o.scores, r.id IN (
                 SELECT id FROM current_outcomes WHERE step = 'restored' AND reason = 'ok'
             ) AS is_restored FROM current_rows r
             JOIN current_outcomes o USING (step, id)
             WHERE step = 'likeliest' AND r.response <> r.reference ORDER BY 1"""


def read_dolly(data):
    rows = json.loads((data / "dolly" / "dolly_train.json").read_text("utf-8"))
    return [{"question": f"{row['instruction']}\n\n{row['input']}".strip(), "answer": row["output"]} for row in rows]


def read_medmcqa(data):
    """The answer is the right option, followed by the explanation."""
    rows = []
    for row in map(json.loads, (data / "medmcqa" / "medmcqa_dev.jsonl").read_text("utf-8").splitlines()):
        options = [f"{letter.upper()}. {row[f'op{letter}']}" for letter in "abcd"]
        if row["exp"]:
            answer = f"{options[row['cop'] - 1].rstrip('.')}. {row['exp']}"
            rows.append({"question": "\n".join([row["question"], *options]), "answer": answer})
    return rows


def draw_rows():
    drawn = []
    for read in (read_dolly, read_medmcqa):
        rows = [
            row for row in read(Path(os.environ["REFINERY_DATA"])) if len(row["answer"].split()) >= MIN_ANSWER_WORDS
        ]
        shuffled = []
        for lengths in WORDS:
            fitting = [row for row in rows if len(f"{row['question']} {row['answer']}".split()) in lengths]
            random.Random(0).shuffle(fitting)
            shuffled += fitting
        drawn += [shuffled[place] for place in TAKEN]
    return drawn


def describe_row(row):
    """`pick` scores a text by the geometric mean of its tokens' probabilities."""
    picks, chosen = row["scores"]["picks"], row["scores"]["chosen"]
    return {
        "place": row["position"],
        "loss": [round(-math.log(picks[index]), 3) for index in (0, chosen)],
        "restored": row["is_restored"],
        "rouge_l": round(rouge_l(words(row["reference"]), words(row["response"])), 3),
    }


def measure_writer(model, folder):
    folder.mkdir(parents=True, exist_ok=True)
    with chdir(folder):
        Path("rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in draw_rows()), "utf-8")
        refined = refine_file("rows.jsonl", model)
        rows = Store(refined.spec.store_path, read_only=True).query(REFINED)
    return {"rows": refined.counts.of, "reasons": refined.reasons, "refined": list(map(describe_row, rows))}


def format_share(count, n):
    return "{} of {}, {:.0f}% [{:.0f}, {:.0f}]".format(count, n, *(100 * x for x in (count / n, *wilson(count, n))))


def format_table():
    lines = []
    for model, run in json.loads(RESULTS.read_text("utf-8")).items():
        refined = run["refined"]
        right = "not read" if "wrong" not in run else format_share(len(refined) - len(run["wrong"]), len(refined))
        losses = " → ".join(f"{fmean(side):.2f}" for side in zip(*(row["loss"] for row in refined), strict=True))
        overlap = f"{fmean(row['rouge_l'] for row in refined):.2f}"
        cells = [model.rpartition("/")[2], format_share(len(refined), run["rows"]), right, losses, overlap]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


if __name__ == "__main__":
    if sys.argv[1:]:
        measured = {sys.argv[1]: measure_writer(sys.argv[1], Path(sys.argv[2]))}
        stored = json.loads(RESULTS.read_text("utf-8")) if RESULTS.exists() else {}
        RESULTS.write_text(json.dumps(stored | measured) + "\n", "utf-8")
    print(format_table())
