"""CPU seconds from two files to the first screen of `diagnose`, and of the viewer's review, beside parsing the files.

    python -m tests.bench.review_speed [ROWS ...]    # reads Alpaca's pairs from the folder in REFINERY_DATA

Beyond its 2,000 pairs, they are repeated with a number in each question.
"""

import json
import os
import resource
import subprocess
import sys
import time
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.review.ferry import viewing

RESULTS = Path(__file__).parent / "results" / "review_speed.json"
FILES = {"before.json": "alpaca_train.json", "after.json": "distilled_alpaca.json"}
DECISIONS = 50


def write_files(count):
    for name, public in FILES.items():
        rows = json.loads(Path(os.environ["REFINERY_DATA"], "alpaca", public).read_bytes())
        repeated = [rows[n % len(rows)] for n in range(count)]
        numbered = [row | {"instruction": f"{row['instruction']} ({n})"} for n, row in enumerate(repeated)]
        Path(name).write_text(json.dumps(numbered))


def time_process(command, last_line):
    """Return the CPU seconds until it has printed that line."""
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        assert any(last_line in line for line in process.stdout), command
        process.kill()
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before


def time_review():
    """The client is in this process, and counts too."""
    started = time.process_time()
    with viewing(*FILES) as client:
        stored = time.process_time()
        page = client.get("review")
        opened = time.process_time()
        for _ in range(DECISIONS):
            row = client.get("review_row", id=page["rows"][0]["id"])
            client.request("decide", {"decision": "accept", "id": row["id"], "seen": row["seen"]})
            page = client.get("review")
        decided = time.process_time()
    return {"storing": stored - started, "queue": opened - stored, "decision": (decided - opened) / DECISIONS}


def measure(count):
    with TemporaryDirectory() as folder, chdir(folder):
        write_files(count)
        parse = f"import json; [json.load(open(name)) for name in {list(FILES)}]; print('parsed')"
        seconds = {"parsing": time_process([sys.executable, "-c", parse], "parsed")}
        seconds["first_screen"] = time_process([sys.executable, "-m", "refinery", "diagnose", *FILES], "ROUGE-L")
        seconds |= time_review()
    ratios = {name: round(value / seconds["parsing"], 1) for name, value in seconds.items()}
    return {"cpu_seconds": {name: round(value, 2) for name, value in seconds.items()}, "times_parsing": ratios}


if __name__ == "__main__":
    measured = {count: measure(count) for count in map(int, sys.argv[1:] or (2000, 20_000))}
    RESULTS.write_text(json.dumps(measured, indent=1) + "\n")
    print(json.dumps(measured))
