"""What each of Refinery's own speed-ups saves on the one command, from a file to its verdict.

    python -m tests.bench.speedups FOLDER    # resumes; reads Banking77 from the folder in REFINERY_DATA

SmolLM2-135M learns 200 messages on one thread. Steps and items are cut to about a quarter, so that three runs take 35
minutes. Each run switches one thing off, and starts without cached answers.
"""

import json
import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from refinery.data.public.samples import draw_sample
from tests.bench.one_command import FEW, MODEL, ROOT, isolate_cache, name_cpu

RESULTS = Path(__file__).parent / "results" / "speedups.json"
SHORT = ["--set", "train.defaults.max_steps=12", "--set", "evaluate.limit=8"]
PARTS = ("nothing", "decoder", "onednn")


def switch_off(part):
    from refinery.models.local import fast_paths, linears

    if part == "decoder":
        allows = fast_paths.allows
        fast_paths.allows = lambda model, path, **how: (
            path not in ("kv_cache", "decoder") and allows(model, path, **how)
        )
    elif part == "onednn":
        linears._has_onednn = lambda: False


def run_without(part):
    from refinery.cli import main

    switch_off(part)
    sys.argv[1:] = ["run", "bank.jsonl", "--model", MODEL, *FEW, *SHORT]
    main()


def measure(part, folder):
    folder.mkdir(parents=True)  # a run that resumes would be timed too short
    (folder / "bank.jsonl").write_bytes(draw_sample("bank/train.jsonl"))
    variables = os.environ | isolate_cache(folder / "cache") | {"PYTHONPATH": str(ROOT), "OMP_NUM_THREADS": "1"}
    command = [sys.executable, "-c", f"from tests.bench.speedups import run_without; run_without({part!r})"]
    with (folder / "log").open("w") as log:
        process = subprocess.Popen(command, cwd=folder, env=variables, stdout=log, stderr=log)
        usage = os.wait4(process.pid, 0)[2]
    assert "evaluate done" in (folder / "log").read_text("utf-8"), f"see {folder / 'log'}"
    return {"cpu_seconds": round(usage.ru_utime + usage.ru_stime), "peak_gib": round(usage.ru_maxrss / 2**20, 1)}


if __name__ == "__main__":
    results = {"cpu": name_cpu()}
    with suppress(FileNotFoundError):
        results = json.loads(RESULTS.read_text("utf-8"))
    for each in (each for each in PARTS if each not in results):
        results[each] = measure(each, Path(sys.argv[1], each, "run").resolve())
        results[each]["saved"] = round(1 - results["nothing"]["cpu_seconds"] / results[each]["cpu_seconds"], 2)
        RESULTS.write_text(json.dumps(results, indent=1) + "\n", "utf-8")
    print(json.dumps(results))
