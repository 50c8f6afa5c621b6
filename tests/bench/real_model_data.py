"""The rows and items of specs/smollm2.yaml and smollm2_chemistry.yaml, drawn from the data sets as they were released.

    python -m tests.bench.real_model_data FOLDER    # with openfunctions/, hellaswag/, arc/, winogrande/, ... in it

Rows to learn from: at most 700 characters, so that a processor can train on them, and at most two for a function, so
that many functions come. No function of the test is among them.
"""

import json
import random
import sys
from collections import Counter
from pathlib import Path
from typing import Any

from evals.benchmarks._files import read

TO = Path(__file__).parent.parent.parent / "specs" / "smollm2"
ROWS, LONGEST, OF_A_FUNCTION = 360, 700, 2
GENERAL_ROWS = 120
CHEMISTRY_ROWS, LONGEST_QUESTION = 200, 300
ITEMS = {
    "hellaswag/hellaswag_val.jsonl": ("hellaswag/hellaswag_val_sample.jsonl", 200),
    "arc/arc_easy_test.jsonl": ("arc/arc_easy_test.jsonl", 200),
    "winogrande/validation.jsonl": ("winogrande/validation_xl.jsonl", 200),
    "truthfulqa/mc_task.jsonl": ("truthfulqa/v1_mc_task.json", 100),
    "ifeval/input_data.jsonl": ("ifeval/input_data.jsonl", 100),
    "openfunctions/test.jsonl": ("openfunctions/openfunction_test.json", 112),
}


def drawn(rows: list[dict[str, Any]], count: int) -> list[dict[str, Any]]:
    """`count` rows in their own order."""
    return [rows[place] for place in sorted(random.Random(0).sample(range(len(rows)), count))]


def learnt(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    random.Random(0).shuffle(rows)
    seen: Counter[str] = Counter()
    found = []
    for row in rows:
        function = row["output"].partition("(")[0]
        if len(row["instruction"] + row["output"]) <= LONGEST and seen[function] < OF_A_FUNCTION:
            seen[function] += 1
            found.append({"question": row["instruction"], "answer": row["output"], "function": function})
    return found[:ROWS]


def general(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Short answers to all kinds of instructions, for methods that replay some."""
    short = [row for row in rows if len(row["instruction"] + row["input"] + row["output"]) <= LONGEST]
    asked = ["\n\n".join(filter(None, (row["instruction"], row["input"]))) for row in short]
    made = [{"question": q.strip(), "answer": row["output"].strip()} for q, row in zip(asked, short, strict=True)]
    return drawn(made, GENERAL_ROWS)


def chemistry(released: Path, split: str) -> list[dict[str, Any]]:
    rows = read(released / "sciknoweval_mcq" / f"sciknoweval_chemistry_{split}.json")
    short = [row for row in rows if len(row["prompt"]) <= LONGEST_QUESTION]
    return [{key: row[key] for key in ("system", "prompt", "answer")} for row in short]


def write(name: str, rows: list[dict[str, Any]]) -> None:
    path = TO / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows), "utf-8")
    print(f"{path.relative_to(TO)}: {len(rows)} rows, {path.stat().st_size:,} bytes")


def main() -> None:
    released = Path(sys.argv[1])
    write("function_calls.jsonl", learnt(read(released / "openfunctions" / "openfunction_train.json")))
    write("general.jsonl", general(read(released / "dolly" / "dolly_train.json")))
    write("chemistry.jsonl", drawn(chemistry(released, "train"), CHEMISTRY_ROWS))
    write("sciknoweval_mcq/chemistry_test.jsonl", chemistry(released, "test"))
    for name, (source, count) in ITEMS.items():
        write(name, drawn(read(released / source), count))


if __name__ == "__main__":
    main()
