"""CPU time and peak memory of refine, diagnose and report at two sizes, and their ratios.

    python -m tests.bench.linearity                 # 20,000 and 200,000 rows
    python -m tests.bench.linearity 2000 20000      # prints, and keeps no result

Each stage is a process of its own. No model is asked or loaded, so that the figures are those of Refinery's own work.
"""

import json
import os
import random
import subprocess
import sys
import tempfile
from pathlib import Path

SIZES = (20_000, 200_000)
RESULT = Path(__file__).with_name("results") / "linearity.json"
SPEC = """
source: {path: rows.jsonl, split: {train: 1.0}}
graph:
  short: {op: length_filter, from: source, max: 250, unit: characters}
  reworded: {op: sql, from: short, query: "SELECT id, 'In short: ' || response AS response FROM short"}
  out: {op: export, from: reworded, to: out.jsonl}
"""
DIAGNOSE = """
import refinery
from refinery import diagnostics
store = refinery.open_store("rows.yaml")
assert diagnostics.run(type(store)(store.path), store.called("reworded"), families=["length", "style"])
"""
STAGES = {
    "refine": ["-m", "refinery", "run", "rows.yaml", "--stage", "refine"],
    "diagnose": ["-c", DIAGNOSE],
    "report": ["-m", "refinery", "report", "rows.yaml"],
}


def write_rows(path: Path, count: int) -> None:
    chance = random.Random(0)
    words = ["".join(chance.choices("etaoinshrdlu", k=chance.randint(2, 9))) for _ in range(5000)]
    with path.open("w") as file:
        for _ in range(count):
            question, answer = (" ".join(chance.choices(words, k=chance.randint(5, most))) for most in (15, 40))
            print(json.dumps({"question": f"{question}?", "answer": f"{answer}."}), file=file)


def measure_stage(folder: str, arguments: list[str]) -> dict[str, float]:
    process = subprocess.Popen([sys.executable, *arguments], cwd=folder, stdout=sys.stderr)
    _, status, used = os.wait4(process.pid, 0)
    assert status == 0
    return {"cpu_seconds": round(used.ru_utime + used.ru_stime, 1), "peak_mb": round(used.ru_maxrss / 1024)}


def measure_size(rows: int) -> dict[str, dict[str, float]]:
    with tempfile.TemporaryDirectory() as folder:
        write_rows(Path(folder, "rows.jsonl"), rows)
        Path(folder, "rows.yaml").write_text(SPEC)
        return {stage: measure_stage(folder, arguments) for stage, arguments in STAGES.items()}


if __name__ == "__main__":
    sizes = tuple(map(int, sys.argv[1:])) or SIZES
    small, large = map(measure_size, sizes)
    ratios = {stage: {key: round(large[stage][key] / small[stage][key], 1) for key in small[stage]} for stage in STAGES}
    text = json.dumps({"cores": os.cpu_count(), sizes[0]: small, sizes[1]: large, "ratios": ratios}, indent=1)
    print(text)
    if sizes == SIZES:
        RESULT.write_text(text + "\n")
