"""What `refinery train --plan` estimates for the shapes of Qwen2.5 1.5B and 7B on one GPU.

python -m tests.bench.memory_plans
"""

import json
import tempfile
from pathlib import Path

from refinery.cli.train_plan import plan_jobs
from refinery.models.local.devices import Machine
from refinery.spec.load import load_spec
from refinery.store.store import Store
from tests.gpu.twins import GIB, write_shapes

ROWS = Path(__file__).parents[2] / "specs" / "smollm2" / "function_calls.jsonl"
SHAPES = ("1.5B", "7B")
SETTINGS = (
    "method: sft",
    "method: sft, lora: true",
    "method: sft, lora: {bits: 4}",
    "method: raft",
    "method: sdft",
    "method: sdft, teacher_offload: true",
    "method: sdft, teacher_offload: true, optimizer: adamw_8bit",
)
SPEC = """
model: {model}
source: {{path: {rows}, limit: 64}}
train:
  defaults: {{micro_batch_size: 1, gradient_checkpointing: true, max_length: 1024}}
  methods: {{one: {{{settings}}}}}
"""


def estimated(folder: Path, shape: str, settings: str) -> float:
    """GiB."""
    text = SPEC.format(
        model=write_shapes(folder / shape, f"Qwen/Qwen2.5-{shape}-Instruct"),
        rows=json.dumps(str(ROWS)),
        settings=settings,
    )
    (folder / "spec.yaml").write_text(text, "utf-8")
    jobs, _ = plan_jobs(load_spec(folder / "spec.yaml"), Store(folder / "s.duckdb"), Machine("cuda", 1000 * GIB))
    return jobs[0].memory / GIB


if __name__ == "__main__":
    print(f"| GiB | {' | '.join(SHAPES)} |\n|---|---:|---:|")
    with tempfile.TemporaryDirectory() as name:
        for each in SETTINGS:
            print(f"| `{each}` |", " | ".join(f"{estimated(Path(name), shape, each):.0f}" for shape in SHAPES), "|")
