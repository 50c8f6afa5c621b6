"""The lab: a small made-up world on which the whole suite runs on a laptop in minutes.

Its results show that the mechanics work and how effects rank, never what a large model would score. docs/lab.md
describes it, and tests/bench/results/lab.md how its difficulty was set. Its rows and benchmarks need only the standard
library. tests/tools/train_base.py makes the weights, and tests/tools/accept.py measures them.
"""

from __future__ import annotations

from pathlib import Path

from refinery.lab.benchmarks import SKILLS, items, score
from refinery.lab.domains import CALIBRATION, DOMAINS, source_rows
from refinery.lab.prompts import PROMPTS

BASE = Path(__file__).parent / "base"
"""The shipped base model, an ordinary Hugging Face checkpoint folder."""

MODELS = {
    "lab": BASE,
    "lab-small": BASE.with_name("small"),
    "lab-large": BASE.with_name("large"),
    "lab-asker": BASE.with_name("asker"),
}
"""By their names in a spec: the base model, a smaller and a larger variant, and one trained to write questions about a
text (tests/bench/train_asker.py)."""
