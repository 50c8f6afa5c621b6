"""Every family against plain transformers, one row at a time. The results are the table of README.md here.

Each cell is computed twice where the model's size decides the path: as a tiny model or a GPU takes it (padded batches),
and as a real model on a CPU does (`passes.WORK` lowered).
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from peft import PeftModel
from safetensors.torch import load_file
from torch import Tensor

from evals.harness.inprocess import InProcess
from refinery.models.interface import Sampling
from refinery.models.loading import load
from refinery.models.local import decoding, fast_paths, passes
from refinery.models.quiet import quiet
from refinery.spec.catalog import METHODS, module
from tests.families.tiny import FAMILIES, make_family
from tests.trainers.conftest import make_examples
from trainers.data import Row
from trainers.distill.rollouts import Rollouts
from trainers.job import TrainJob, course
from trainers.train import train

pytestmark = pytest.mark.slow

PAGE = Path(__file__).with_name("README.md")
MANUAL = Path(__file__).parents[2] / "docs" / "models.md"
EXAMPLES = make_examples(4)
PADDED, UNPADDED = 1e30, 1.0
"""Values of `passes.WORK`."""


@dataclass
class Family:
    folder: Path
    plain: Any
    """The model as transformers made it."""
    patch: pytest.MonkeyPatch

    def sizes(self) -> Iterator[float]:
        for work in (PADDED, UNPADDED):
            self.patch.setattr(passes, "WORK", work)
            yield work

    def log_probs(self, prompt: list[int], answer: list[int], model: Any = None) -> Tensor:
        """(answer, vocabulary), from a plain forward pass over this row alone."""
        ids = torch.tensor([prompt + answer[:-1]])
        with quiet():
            return (model or self.plain)(input_ids=ids, use_cache=False).logits[0, len(prompt) - 1 :].log_softmax(-1)

    def cross_entropy(self, rows: list[Row], model: Any = None) -> Tensor:
        losses = [-self.log_probs(r.prompt, r.answer, model)[range(len(r.answer)), r.answer] for r in rows]
        return torch.cat(losses).mean()

    def train(self, method: str, label: Any, **params: Any) -> tuple[Path, dict[str, Any], list[Row]]:
        """One step on all rows; returns the checkpoint, its manifest and the rows."""
        params = {"max_steps": 1, "batch_size": len(EXAMPLES), "learning_rate": 1e-2, "warmup_ratio": 0, **params}
        own = module(METHODS, method).Params(**params)
        job = TrainJob(
            method, method, own, 0, str(self.folder), EXAMPLES, str(label), self.folder.parent / "out", "base"
        )
        folder = train(job)
        rows = course(job, load(str(self.folder))[1]).prepared.rows
        return folder, json.loads((folder / "manifest.json").read_text()), rows


def prompts() -> list[list[int]]:
    """Uneven, with a shared prefix and a repeated one; one crosses Phi's rope switch, and one begins beyond it."""
    rng = np.random.default_rng(0)
    rows = [[3, 50, 60, 70, *rng.integers(5, 370, length).tolist()] for length in (1, 12, 21, 5, 30)]
    return [*rows, rows[1]]


@torch.no_grad()
def check_decoding(family: Family) -> str:
    model, tokenizer = load(str(family.folder))
    expected = []
    for index, prompt in enumerate(prompts()):
        answer: list[int] = []
        while len(answer) < 4 + index and answer[-1:] != [1]:
            answer.append(int(family.log_probs(prompt + answer, [0]).argmax()))
        expected.append(answer)
    for _ in family.sizes():
        rows = [decoding.Row(i, p, Sampling(temperature=0), 4 + i, np.zeros(4 + i), 0) for i, p in enumerate(prompts())]
        decoder = decoding.Decoder(model, tokenizer)
        decoder.join(rows[:2])
        decoder.step()
        decoder.join(rows[2:])
        while decoder.rows:
            decoder.step()
        assert [row.tokens + row.end for row in rows] == expected
    return "fast" if decoder.joins else "ok" if fast_paths.allows(model, "decoder") else "library"


def check_sft(family: Family) -> tuple[str, Path]:
    for work in family.sizes():
        folder, manifest, rows = family.train("sft", work, micro_batch_size=2, packing=True)
        family.plain.zero_grad()
        loss = family.cross_entropy(rows)
        loss.backward()
        norm = torch.cat([w.grad.flatten() for w in family.plain.parameters() if w.grad is not None]).norm()
        assert manifest["final"]["loss"] == pytest.approx(loss.item(), abs=5e-4)
        assert manifest["final"]["grad_norm"] == pytest.approx(norm.item(), rel=2e-3)
    paths = manifest["fast_paths"]
    return "library" if not paths["trl_fused_head"] else "fast" if paths["packing"] else "ok", folder


def check_lora(family: Family) -> str:
    """Adapter and merged checkpoint are the same model, and the share of changed matrices is the one reported."""
    folder, manifest, rows = family.train("sft", "lora", lora={"rank": 2})
    with torch.no_grad(), quiet():
        assert manifest["final"]["loss"] == pytest.approx(family.cross_entropy(rows).item(), abs=5e-4)
        merged = type(family.plain).from_pretrained(folder)
        adapted = PeftModel.from_pretrained(type(family.plain).from_pretrained(family.folder), folder / "adapter")
        loss = family.cross_entropy(rows, merged).item()
        assert loss == pytest.approx(family.cross_entropy(rows, adapted).item(), abs=5e-4)
    assert loss < manifest["final"]["loss"]
    before = dict(family.plain.named_parameters())
    changed = {name for name, weight in merged.named_parameters() if not torch.equal(weight, before[name])}
    assert not [name for name in changed if "vis" in name or "projector" in name]
    assert changed >= {name for name, weight in before.items() if "expert" in name and weight.dim() == 3}
    return f"{manifest['lora_coverage']:.0%}"


def check_raft(family: Family) -> str:
    sampled: dict[tuple[int, ...], list[int]] = {}
    sample = Rollouts._rollouts

    def record(trainer: Rollouts, inputs: list[Any]) -> Any:
        rollouts = sample(trainer, inputs)
        sampled.update({tuple(row["prompt"]): z for row, [z] in zip(inputs, rollouts, strict=True)})
        return rollouts

    family.patch.setattr(Rollouts, "_rollouts", record)
    params = {"top_k": None, "temperature": 1.0, "max_completion_length": 5, "teacher_prompt": "{{ answer }}?"}
    for work in family.sizes():
        _, manifest, rows = family.train("raft", work, **params)
        with torch.no_grad():
            divergences = []
            for row in rows:
                student, teacher = (family.log_probs(p, sampled[*row.prompt]) for p in (row.prompt, row.teacher_prompt))
                divergences.append((teacher.exp() * (teacher - student)).sum(-1).mean().item())
            assert manifest["final"]["kl_loss"] == pytest.approx(np.mean(divergences), abs=5e-4)
            assert manifest["final"]["sft_loss"] == pytest.approx(family.cross_entropy(rows).item(), abs=5e-4)
    return "fast" if manifest["fast_paths"]["shared_prefixes"] else "ok"


@torch.no_grad()
def check_likelihoods(family: Family) -> str:
    model, tokenizer = load(str(family.folder))
    pairs = [(prompt, answer) for prompt in prompts()[:5] for answer in ([9], [17, 200])]
    expected = [family.log_probs(p, answer)[range(len(answer)), answer].sum().item() for p, answer in pairs]
    assert [sum(each) for each in decoding.score(model, pairs)] == pytest.approx(expected, abs=2e-3)
    for work in family.sizes():
        harness = InProcess(pretrained=model, tokenizer=tokenizer, batch_size=4)
        harness._by_passes = work == UNPADDED
        results = harness._loglikelihood_tokens([(None, *pair) for pair in pairs], disable_tqdm=True)
        assert [value for value, _ in results] == pytest.approx(expected, abs=2e-3)
    return "fast" if fast_paths.allows(model, "shared_prefixes") else "ok"


def check_saving(family: Family, checkpoint: Path) -> str:
    base = family.folder
    assert {file.name for file in base.iterdir()} <= {file.name for file in checkpoint.iterdir()}
    before, after = (json.loads((folder / "config.json").read_text()) for folder in (base, checkpoint))
    assert after == before
    before, after = (load_file(folder / "model.safetensors") for folder in (base, checkpoint))
    assert {name: each.shape for name, each in after.items()} == {name: each.shape for name, each in before.items()}
    changed = {name for name in before if not torch.equal(before[name], after[name])}
    assert changed and not [name for name in changed if "vis" in name or "projector" in name]
    return "ok"


def documented_rows() -> dict[str, list[str]]:
    table = PAGE.read_text("utf-8").partition("| Family |")[2].partition("\n\n")[0].splitlines()[2:]
    cells = [[cell.strip() for cell in line.strip("|").split("|")] for line in table]
    return {row[0]: row[1:] for row in cells}


def test_page_lists_the_tested_families() -> None:
    assert list(documented_rows()) == list(FAMILIES) and len(FAMILIES) >= 20
    *others, last = FAMILIES
    assert f"{', '.join(others)} and {last}." in " ".join(MANUAL.read_text("utf-8").split())


@pytest.mark.parametrize("name", FAMILIES)
def test_family_agrees_with_transformers_and_the_page(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    torch.set_num_threads(1)
    family = Family(tmp_path / "base", make_family(name, tmp_path / "base"), monkeypatch)
    decoded, (sft, checkpoint) = check_decoding(family), check_sft(family)
    cells = [decoded, sft, check_lora(family), check_raft(family), check_likelihoods(family)]
    cells.append(check_saving(family, checkpoint))
    assert cells == documented_rows().get(name), f"| {name} | {' | '.join(cells)} |"
