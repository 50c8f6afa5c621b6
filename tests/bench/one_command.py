"""How long the one command takes from a file to its verdict, with SmolLM2-135M, and its generation beside llama-server.

    python -m tests.bench.one_command float32 FOLDER intents.csv     # 240 messages, with --instruction
    python -m tests.bench.one_command short FOLDER intents.csv       # the same in bfloat16
    python -m tests.bench.one_command repair FOLDER intents.csv      # of the plain SFT that `short` left in FOLDER
    python -m tests.bench.one_command generation FOLDER --build NAME=BIN ...  # folders with llama.cpp's programs
    python -m tests.bench.one_command table                          # what has been measured

Run one at a time on idle cores. Each command starts without any cached answers; the model is downloaded already.
`short` needs a CPU with bfloat16.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from refinery.models.local.cpu import CPU_INFO
from refinery.store.store import Store
from tests.bench.forgetting_tables import markdown

RESULTS = Path(__file__).parent / "results" / "one_command.json"
ROOT = Path(__file__).parents[2]
MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
INSTRUCTION = ["--instruction", "Name the intent of this message:"]
FEW = ["--set", "evaluate.skill_items=few"]
TUNED = "../short/runs/short/models/sft-seed0"
SHORT = ["run", "short.csv", "--model", MODEL, *INSTRUCTION, *FEW]
COMMANDS = {
    "float32": SHORT,
    "short": [*SHORT, "--set", "train.defaults.dtype=bfloat16"],
    "repair": ["repair", TUNED, "--base", MODEL, "--rows", "short.csv", *INSTRUCTION, *FEW],
}
TITLES = {"float32": "float32", "short": "bfloat16"}
STAGES = ("refine", "train", "evaluate")
PACKAGES = ("refinery", "evals", "trainers", "reports")
BATCH = 160


def isolate_cache(cache):
    """Return the variables with which no answers are cached, and the models still are."""
    hub = os.environ.get("HF_HOME", str(Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "huggingface")))
    return {"XDG_CACHE_HOME": str(cache), "HF_HOME": hub}


def read_verdict(output):
    """Return the rows of the task and of general skill, from a run's closing table."""
    return re.findall(r"(?m)^(?:the task|general skill) .*\w", output)


def read_stage_seconds(output):
    stages = re.findall(r"(?m)^(\w+) done in (?:(\d+) min)? ?(?:([\d.]+) s)?", output)
    return {stage: round(60 * int(minutes or 0) + float(rest or 0)) for stage, minutes, rest in stages}


def format_verdict(lines):
    """Return each row's last two cells: the change and its outcome."""
    return [" ".join(re.split(r"\s{2,}", line)[-2:]) for line in lines]


def time_command(name, folder, rows):
    folder /= name  # runs that lie side by side share their answers
    folder.mkdir()  # and one that resumes would be timed too short
    shutil.copyfile(rows, folder / "short.csv")
    environment = os.environ | isolate_cache(folder / f"{name}-cache") | {"PYTHONPATH": str(ROOT), "COLUMNS": "200"}
    subprocess.run([sys.executable, "-m", "compileall", "-q", *PACKAGES], cwd=ROOT, check=True)
    log, start = folder / f"{name}.log", time.monotonic()
    with log.open("w") as output:
        command = [sys.executable, "-m", "tests.bench.counted", *COMMANDS[name]]
        process = subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output)
        _, status, usage = os.wait4(process.pid, 0)
    seconds, text = time.monotonic() - start, log.read_text("utf-8")
    assert status == 0, text[-2000:]
    figures = {
        "seconds": round(seconds),
        "cpu_seconds": round(usage.ru_utime + usage.ru_stime),
        "peak_gib": round(usage.ru_maxrss / 2**20, 1),
        "announced_gib": float(re.search(r"up to ([\d.]+) GiB", text)[1]),
        "stages": read_stage_seconds(text),
        "steps": dict(re.findall(r"(?m)^(\w+) seed 0: .* after (\d+) of", text)),
        "verdict": read_verdict(text),
    }
    store = Store(next(folder.glob("runs/*/refinery.duckdb")))
    counted = json.loads(file.read_text("utf-8")) if (file := folder / "products.json").exists() else {}
    return figures | counted | {"forecast": summarise_stages(store)}


def summarise_stages(store):
    """Return the seconds and bytes of the whole run beside its forecasts; {} if it had none."""
    rows = [row for row in store.run_stages() if row["forecast_bytes"]]
    totals = {"seconds": sum, "peak_bytes": max, "forecast_bytes": max}
    return {key: round(total(row[key] for row in rows)) for key, total in totals.items()} if rows else {}


def time_generation(folder, builds):
    """The items that the suite keeps for choosing, greedy. `builds`: folders of llama.cpp's programs, by name."""
    import requests

    from evals.benchmarks.skill_suite import pick_items
    from evals.harness.models import Weights
    from evals.skills import SKILLS
    from evals.skills.decided import is_decided
    from refinery.spec.sections import EvaluateSpec
    from tests import gguf_file
    from tests.evals.test_serving import llama_server

    lm = Weights(MODEL, EvaluateSpec(batch_size=BATCH)).lm

    def ask(skill, item, stops):
        prompt = lm.apply_chat_template(item["messages"], tools=item.get("tools", ()))
        options = {"until": [], "do_sample": False, "max_gen_toks": SKILLS[skill].few_tokens}
        check = (lambda text: is_decided(skill, item, text)) if stops else None
        return SimpleNamespace(args=(prompt, options), is_decided=check)

    def list_requests(*, stops):
        return [[ask(name, item, stops) for item in pick_items(name, few=True, reserved=True)] for name in SKILLS]

    by_skill = list_requests(stops=False)
    together = [request for skill in by_skill for request in skill]
    lm.generate_until(by_skill[-1][:2])  # pages the weights in

    def serve(url):
        def complete(request):
            prompt, options = request.args
            body = {"prompt": prompt, "max_tokens": options["max_gen_toks"], "temperature": 0}
            return requests.post(f"{url}/completions", json=body, timeout=3600).json()["choices"][0]["text"]

        order = sorted(range(len(together)), key=lambda index: -together[index].args[1]["max_gen_toks"])
        with ThreadPoolExecutor(BATCH) as pool:
            texts = dict(zip(order, pool.map(complete, (together[index] for index in order)), strict=True))
        return [texts[index] for index in range(len(together))]

    figures, first = {}, []

    def measure(way, generate):
        start = time.monotonic()
        answers = generate()
        seconds = time.monotonic() - start
        first.extend(() if first else answers)
        tokens = sum(len(lm.tok_encode(text, add_special_tokens=False)) for text in answers)
        same = sum(text == other for text, other in zip(answers, first, strict=True))
        figures[way] = {"seconds": round(seconds, 1), "requests": len(answers), "tokens": tokens, "same": same}

    lm.tokenizer.save_pretrained(folder / "tokenizer")  # with its template as a file
    file = gguf_file.write(lm.model, folder / "tokenizer", folder / "base.gguf")
    stopping = [request for skill in list_requests(stops=True) for request in skill]
    measure("skill by skill", lambda: [text for skill in by_skill for text in lm.generate_until(skill)])
    measure("all skills together", lambda: lm.generate_until(together))
    measure("and stopped once decided: Refinery", lambda: lm.generate_until(stopping))
    for build, programs in builds.items():
        os.environ["PATH"] = f"{programs}{os.pathsep}{os.environ['PATH']}"
        quantised = folder / "q8_0.gguf"
        subprocess.run(["llama-quantize", file, quantised, "Q8_0"], check=True, capture_output=True)
        for precision, weights in {"float32": file, "Q8_0": quantised}.items():
            with llama_server(weights, "-t", str(os.cpu_count()), "-np", "32", "-c", str(32 * 512)) as url:
                measure(f"llama-server, {build}, {precision}", partial(serve, url))
    return figures


def format_tables():
    results = json.loads(RESULTS.read_text("utf-8"))
    runs = []
    for name, title in TITLES.items():
        run = results[name]
        stages = [f"{run['stages'][each]} s ({run['share_of_peak'][each]:.0%})" for each in STAGES]
        runs.append([title, f"{run['seconds']} s", *stages, " and ".join(run["steps"].values())])
    verdicts = [[title, *format_verdict(results[name]["verdict"])] for name, title in TITLES.items()]
    runs_head = [results["cpu"], "in all", *STAGES, "steps of plain and anchored SFT"]
    ways = [
        [way, f"{each['seconds']:.0f}", f"{each['tokens']:,}", str(each["same"])]
        for way, each in results.get("generation", {}).items()
    ]
    head = ["", "seconds", "tokens generated", "answers as in the first row"]
    return markdown(runs_head, runs), markdown(["", "the task", "general skill"], verdicts), markdown(head, ways)


def format_forecasts():
    """Also of the FAQs that `aims` has run since stages are stored."""
    from tests.bench import aims

    results = json.loads(RESULTS.read_text("utf-8"))
    titles = {
        "float32": "the intents in float32",
        "short": "the intents in bfloat16",
        "repair": "`repair` of their plain SFT, on one core",
    }
    runs = {f"SmolLM2-135M, {title}": results[name]["forecast"] for name, title in titles.items()}
    pieces = {
        name: json.loads(file.read_text("utf-8")) for name in aims.PIECES for file in aims.RESULTS.glob(f"{name}.json")
    }
    runs |= {aims.PIECES[name]: piece["forecast"] for name, piece in pieces.items() if piece.get("forecast")}
    rows = [
        [
            title,
            *(f"{run[key] / 2**30:.1f}" for key in ("forecast_bytes", "peak_bytes")),
            f"{run['seconds'] / 60:.1f}",
        ]
        for title, run in runs.items()
    ]
    return markdown(["", "GiB announced", "GiB at the peak", "minutes"], rows)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=[*COMMANDS, "generation", "table"])
    parser.add_argument("folder", type=Path, nargs="?")
    parser.add_argument("rows", type=Path, nargs="?")
    parser.add_argument("--build", action="append", default=[], metavar="NAME=BIN")
    options = parser.parse_args()
    if options.what == "table":
        return print(*format_tables(), format_forecasts(), sep="\n\n")
    folder = options.folder.resolve()
    folder.mkdir(parents=True, exist_ok=True)
    builds = dict(each.split("=", 1) for each in options.build)
    name = options.what
    figures = time_command(name, folder, options.rows) if name in COMMANDS else time_generation(folder, builds)
    results = json.loads(RESULTS.read_text("utf-8")) if RESULTS.exists() else {}
    results |= {"cpu": name_cpu()} if name in TITLES else {}
    RESULTS.write_text(json.dumps(results | {name: figures}) + "\n", "utf-8")
    print(name, figures, flush=True)


def name_cpu():
    about = dict(re.findall(r"(?m)^(model name|cpu family)\s*: (.*)", CPU_INFO.read_text("utf-8")))
    return f"{about['model name']}, family {about['cpu family']}, {os.cpu_count()} cores"


if __name__ == "__main__":
    main()
