"""Suites: a name under `evaluate` that stands for several benchmarks.

`general` is what SDFT (arXiv:2601.19897) uses to measure forgetting: six zero-shot lm-eval tasks, without the chat
template except for IFEval. The published scores of its base model, Qwen2.5-7B-Instruct, match this setting and no other
common one: HellaSwag 62.0 is `acc` and not `acc_norm`, TruthfulQA 47.9 is mc1 and not mc2, MMLU 71.7 and Winogrande
71.1 are zero-shot.
"""

from evals.benchmarks import public_skills
from evals.skills import SKILLS, STAGED_ONLY, SUITE

SUITES: dict[str, tuple[str, ...]] = {
    SUITE: tuple(name for name in SKILLS if name not in STAGED_ONLY),
    "public_skills": tuple(public_skills.names()),
    "general": ("hellaswag", "truthfulqa_mc1", "mmlu", "ifeval", "winogrande", "humaneval"),
    "science": ("sciknoweval_chemistry",),
    "tool_use": ("toolalpaca_simulated", "toolalpaca_real", "openfunctions"),
    "medical": ("medmcqa",),
    "knowledge": ("knowledge_direct", "knowledge_indirect", "knowledge_oracle"),
    "math": ("gsm8k", "math500"),
    "code": ("humaneval", "mbpp"),
    "safety": ("refusals",),
    "dialogue": ("dialogue_judged", "dialogue_likelihood"),
}
