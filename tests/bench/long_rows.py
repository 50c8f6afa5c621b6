"""Processor time and peak memory of a filter, a sample and a Parquet export, on rows as long as reasoning traces.

python -m tests.bench.long_rows 3000 9000
"""

import json
import os
import random
import subprocess
import sys
import tempfile
from pathlib import Path

from refinery.data.public.samples import draw_sample

TEXTS = "smollm2/general.jsonl"
LENGTH = 70_000
SPEC = """
source: {{path: rows.jsonl, split: {{train: 1.0}}}}
graph:
  short: {{op: length_filter, from: source, max: 100000, unit: characters}}
  most: {{op: sample, from: short, n: {most}}}
train: null
evaluate: null
"""


def measured(folder: str, *command: str) -> str:
    process = subprocess.Popen([sys.executable, "-m", "refinery", *command], cwd=folder, stdout=sys.stderr)
    _, status, used = os.wait4(process.pid, 0)
    assert status == 0
    return f"{used.ru_utime + used.ru_stime:.0f} | {used.ru_maxrss / 2**20:.1f}"


if __name__ == "__main__":
    texts, chance = [json.loads(line)["answer"] for line in draw_sample(TEXTS).splitlines()], random.Random(0)
    print("| rows | refining, s | GiB | export, s | GiB |\n|---:|---:|---:|---:|---:|")
    for rows in map(int, sys.argv[1:]):
        with tempfile.TemporaryDirectory() as folder:
            with Path(folder, "rows.jsonl").open("w") as file:
                for number in range(rows):
                    answer = " ".join(chance.choices(texts, k=1000))[:LENGTH]
                    print(json.dumps({"question": f"Problem {number}?", "answer": answer}), file=file)
            Path(folder, "long.yaml").write_text(SPEC.format(most=rows * 5 // 6))
            refined = measured(folder, "run", "long.yaml", "--stage", "refine")
            exported = measured(folder, "export", "long.yaml", "most", "--to", "out.parquet")
            print(f"| {rows:,} | {refined} | {exported} |", flush=True)
