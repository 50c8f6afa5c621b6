"""Today's speed beside release 0.4.0's, from a file to its verdict: for a first run, and for a second file.

    python -m tests.bench.against_release FOLDER     # on idle cores; the model is downloaded already

Both take their defaults. Each version starts with an empty cache, and runs its second file in the folder of its first.
The files are 240 and 200 messages of Banking77, from the folder in REFINERY_DATA. It needs git's history.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from contextlib import chdir
from pathlib import Path

from tests.bench.forgetting_rows import find_rows
from tests.bench.forgetting_tables import markdown
from tests.bench.one_command import (
    MODEL,
    PACKAGES,
    ROOT,
    STAGES,
    format_verdict,
    isolate_cache,
    name_cpu,
    read_stage_seconds,
    read_verdict,
)

RESULTS = Path(__file__).parent / "results" / "against_release.json"
RELEASE = "0420141f"
FILES = {"first": "bare_topics", "second": "topics"}
VERSIONS = {"release": "0.4.0", "today": "0.5.0"}


def export_release(tree):
    tree.mkdir()
    archive = subprocess.run(["git", "archive", RELEASE], cwd=ROOT, check=True, capture_output=True).stdout
    subprocess.run(["tar", "-x"], cwd=tree, input=archive, check=True)
    return tree


def time_files(tree, folder, files):
    """Return the seconds, the stages' times and the verdict of each file, by its name."""
    folder.mkdir()  # a run that resumes would be timed too short
    environment = os.environ | isolate_cache(folder / "cache") | {"PYTHONPATH": str(tree), "COLUMNS": "200"}
    subprocess.run([sys.executable, "-m", "compileall", "-q", *PACKAGES], cwd=tree, check=True)
    figures = {}
    for name, file in files.items():
        shutil.copyfile(file, folder / f"{name}.jsonl")
        command, start = [sys.executable, "-m", "refinery", "run", f"{name}.jsonl", "--model", MODEL], time.monotonic()
        with (folder / f"{name}.log").open("w") as log:
            subprocess.run(command, cwd=folder, env=environment, stdout=log, stderr=log, check=True)
        seconds, output = round(time.monotonic() - start), Path(log.name).read_text("utf-8")
        figures[name] = {"seconds": seconds, "stages": read_stage_seconds(output), "verdict": read_verdict(output)}
    return figures


def format_table():
    results, rows = json.loads(RESULTS.read_text("utf-8")), []
    for name in FILES:
        for version, title in VERSIONS.items():
            run = results[version][name]
            ratio = f"{results['times_as_fast'][name]:.2f}" if version == "today" else ""
            verdict = format_verdict(run["verdict"])
            stages = [f"{run['stages'][stage]} s" for stage in STAGES]
            rows.append([f"{name} file, {title}", f"{run['seconds']:,} s", ratio, *stages, *verdict])
    return markdown([results["cpu"], "in all", "times as fast", *STAGES, "the task", "general skill"], rows)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder.resolve()
    folder.mkdir(parents=True)
    with chdir(folder):
        files = {name: find_rows(rows).resolve() for name, rows in FILES.items()}
    release = time_files(export_release(folder / "tree"), folder / "release", files)
    today = time_files(ROOT, folder / "today", files)
    ratios = {name: round(release[name]["seconds"] / today[name]["seconds"], 2) for name in files}
    results = {"cpu": name_cpu(), "release": release, "today": today, "times_as_fast": ratios}
    RESULTS.write_text(json.dumps(results, indent=1) + "\n", "utf-8")
    print(json.dumps(results, indent=1))


if __name__ == "__main__":
    main()
