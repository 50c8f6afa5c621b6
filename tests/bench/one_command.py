"""How long the one command takes from a file to its verdict, with SmolLM2-135M, and its generation beside llama-server.

    python -m tests.bench.one_command short FOLDER intents.csv       # 240 messages, with --instruction
    python -m tests.bench.one_command intents FOLDER intents.csv     # 100 of them as the test: `families smol-intents`
    python -m tests.bench.one_command prose FOLDER                   # 200 rows of Dolly, of 400 characters at most
    python -m tests.bench.one_command repair FOLDER intents.csv      # of the plain SFT that `short` left in FOLDER
    python -m tests.bench.one_command generation FOLDER --build NAME=BIN ...  # folders with llama.cpp's programs
    python -m tests.bench.one_command table                          # what has been measured

Run one at a time on idle cores. Each command starts without any cached answers; the model is downloaded already.
"""

import argparse
import json
import os
import re
import resource
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from tests.bench.families import write_rows
from tests.bench.forgetting_rows import write_dolly
from tests.bench.forgetting_tables import markdown

RESULTS = Path(__file__).parent / "results" / "one_command.json"
MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
INSTRUCTION = ["--instruction", "Name the intent of this message:"]
FEW = ["--set", "evaluate.skill_items=few"]
TUNED = "../short/runs/short/models/sft-seed0"
COMMANDS = {
    "short": ["run", "short.csv", "--model", MODEL, *INSTRUCTION, *FEW],
    "intents": ["run", "smol-intents-train.jsonl", "--model", MODEL, *INSTRUCTION, *FEW],
    "prose": ["run", "prose.json", "--model", MODEL, "--aim", "task", *FEW],
    "repair": ["repair", TUNED, "--base", MODEL, "--rows", "short.csv", *INSTRUCTION, *FEW],
}
TITLES = {"intents": "240 short rows", "prose": "200 rows of prose", "repair": "`repair`"}
STAGES = ("refine", "train", "evaluate")
BATCH = 160


def isolate_cache(cache):
    """Return the variables with which no answers are cached, and the models still are."""
    hub = os.environ.get("HF_HOME", str(Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"), "huggingface")))
    return {"XDG_CACHE_HOME": str(cache), "HF_HOME": hub}


def time_command(name, folder, rows):
    folder /= name  # runs that lie side by side share their answers
    folder.mkdir()  # and one that resumes would be timed too short
    if name == "prose":
        write_dolly(folder / "prose.json")
    elif name == "intents":
        write_rows("smol-intents", "intents", folder, rows)
    else:
        shutil.copyfile(rows, folder / "short.csv")
    environment = os.environ | isolate_cache(folder / f"{name}-cache")
    log, start = folder / f"{name}.log", time.monotonic()
    with log.open("w") as output:
        command = [sys.executable, "-m", "refinery", *COMMANDS[name]]
        subprocess.run(command, cwd=folder, env=environment, stdout=output, stderr=output, check=True)
    seconds, usage = time.monotonic() - start, resource.getrusage(resource.RUSAGE_CHILDREN)
    stages = re.findall(r"(?m)^(\w+) done in (?:(\d+) min)? ?(?:([\d.]+) s)?", log.read_text("utf-8"))
    return {
        "seconds": round(seconds),
        "cpu_seconds": round(usage.ru_utime + usage.ru_stime),
        "peak_gib": round(usage.ru_maxrss / 2**20, 1),
        "stages": {stage: round(60 * int(minutes or 0) + float(rest or 0)) for stage, minutes, rest in stages},
    }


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
    runs = [
        [title, *(f"{seconds / 60:.1f}" for seconds in (run["seconds"], *map(run["stages"].get, STAGES)))]
        for name, title in TITLES.items()
        if (run := results.get(name))
    ]
    ways = [
        [way, f"{each['seconds']:.0f}", f"{each['tokens']:,}", str(each["same"])]
        for way, each in results.get("generation", {}).items()
    ]
    head = ["", "seconds", "tokens generated", "answers as in the first row"]
    return markdown(["minutes", "in all", *STAGES], runs), markdown(head, ways)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=[*COMMANDS, "generation", "table"])
    parser.add_argument("folder", type=Path, nargs="?")
    parser.add_argument("rows", type=Path, nargs="?")
    parser.add_argument("--build", action="append", default=[], metavar="NAME=BIN")
    options = parser.parse_args()
    if options.what == "table":
        return print(*format_tables(), sep="\n\n")
    folder = options.folder.resolve()
    folder.mkdir(parents=True, exist_ok=True)
    is_command, builds = options.what in COMMANDS, dict(each.split("=", 1) for each in options.build)
    figures = time_command(options.what, folder, options.rows) if is_command else time_generation(folder, builds)
    results = json.loads(RESULTS.read_text("utf-8")) if RESULTS.exists() else {}
    RESULTS.write_text(json.dumps(results | {options.what: figures}, indent=1) + "\n", "utf-8")
    print(figures)


if __name__ == "__main__":
    main()
