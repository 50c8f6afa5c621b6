"""What two CPU settings save in a training step, each against the same step without it, in processes of their own.

python -m tests.bench.cpu_settings

lines    the rows share one line (refinery/models/local/passes.py), against a padded batch: SmolLM2-135M, one thread
spins    OpenMP threads soon stop busy-waiting: the lab's model on all cores, beside one busy program
"""

import json
import os
import resource
import subprocess
import sys
import time
from pathlib import Path
from statistics import median

from refinery.data.public.samples import draw_sample

ROWS = "bank/train.jsonl"
RESULT = Path(__file__).parent / "results" / "cpu_settings.json"
WARM_UP = 2


def time_steps(name, layout, steps):
    import torch

    from refinery.models.loading import load
    from refinery.models.local import packing, passes
    from refinery.models.local.head import head_of
    from trainers.losses.chunked import cross_entropy

    model, tokenizer = load(name, device="cpu")
    optimizer = torch.optim.AdamW(model.parameters(), 1e-4, fused=True)
    rows, measured = [json.loads(line) for line in draw_sample(ROWS).splitlines()], []
    for step in range(WARM_UP + steps):
        chats = [[{"role": "user", "content": row["question"]}] for row in rows[8 * step : 8 * step + 8]]
        prompts = tokenizer.apply_chat_template(chats, add_generation_prompt=True, return_dict=False)
        answers = [tokenizer(row["answer"])["input_ids"] for row in rows[8 * step : 8 * step + 8]]
        targets = torch.tensor([token for answer in answers for token in answer])
        before, started = resource.getrusage(resource.RUSAGE_SELF), time.monotonic()
        if layout == "lines":
            hidden = passes.states(model, prompts, answers, [0] * 8, 0)
        else:
            hidden, _ = packing.states(model, list(zip(prompts, answers, strict=True)), 0)
        cross_entropy(hidden, head_of(model), targets, torch.ones(len(targets))).mean().backward()
        optimizer.step()
        optimizer.zero_grad()
        after = resource.getrusage(resource.RUSAGE_SELF)
        system = after.ru_stime - before.ru_stime
        measured.append({
            "seconds": time.monotonic() - started, "cpu_seconds": after.ru_utime - before.ru_utime + system,
            "system_seconds": system, "page_faults": after.ru_minflt - before.ru_minflt,
        })  # fmt: skip
    return {"steps": steps} | {key: round(median(each[key] for each in measured[WARM_UP:]), 3) for key in measured[0]}


def in_a_process(name, layout, steps, **environment):
    command = [sys.executable, "-m", "tests.bench.cpu_settings", name, layout, str(steps)]
    done = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, check=True)
    return json.loads(done.stdout)


def main():
    from refinery.models.local.cpu import SPINS

    found = {
        "neither": in_a_process("smollm2", "padded", 4, OMP_NUM_THREADS="1"),
        "lines": in_a_process("smollm2", "lines", 4, OMP_NUM_THREADS="1"),
    }
    threads = str(len(os.sched_getaffinity(0)))
    with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as busy:
        try:
            for name, spins in (("default spins", "300000"), ("few spins", SPINS)):
                found[name] = in_a_process("lab", "padded", 15, OMP_NUM_THREADS=threads, GOMP_SPINCOUNT=spins)
        finally:
            busy.kill()
    RESULT.write_text(json.dumps(found, indent=1) + "\n", "utf-8")
    print(*found.items(), sep="\n")


if __name__ == "__main__":
    print(json.dumps(time_steps(*sys.argv[1:3], int(sys.argv[3])))) if sys.argv[1:] else main()
