"""A contract for each private name of TRL, transformers and lm-eval that Refinery overrides, calls or reads.

An entry says why it is used, and so when it can go. A release that moves a name fails here, and so does a new use
without an entry. tests/trainers/test_trl_contract.py pins the order in which the trainers call these hooks.
"""

import ast
import inspect
import re
import warnings
from pathlib import Path
from typing import Any

import pytest
import torch
from lm_eval.api.task import ConfigurableTask
from lm_eval.models.huggingface import HFLM
from lm_eval.tasks import _yaml_loader
from transformers import LlamaConfig, Trainer, TrainingArguments, cache_utils
from transformers.integrations.sdpa_attention import sdpa_attention_forward
from trl import DistillationTrainer, DPOTrainer, GRPOTrainer, SFTTrainer
from trl.models import utils
from trl.trainer.utils import FusedCausalLMOutput

from refinery.models.loading import load
from refinery.models.local.kv_cache import name_cache_argument, read_once
from trainers.losses.fused_head import PER_TOKEN

ROOT = Path(__file__).parents[2]
SAMPLING = (DistillationTrainer, GRPOTrainer)
TRL = (SFTTrainer, DPOTrainer, *SAMPLING)

CALLED: dict[str, tuple[tuple[Any, ...], str, str]] = {
    "_calculate_rewards": ((GRPOTrainer,), "inputs prompts completions completion_ids_list", "rewards of token ids"),
    "_clip_grad_norm": ((Trainer,), "model", "no callback can skip a step with a non-finite gradient"),
    "_compute_loss": ((DistillationTrainer,), "unwrapped_student inputs num_items_in_batch", "RAFT's loss"),
    "_generate": ((DistillationTrainer,), "prompts", "several rollouts of a row"),
    "_generate_and_score_completions": ((DistillationTrainer,), "inputs", "the teacher has its own prompt"),
    "_generate_single_turn": (SAMPLING, "prompt_ids images", "TRL samples with dropout"),
    "_get_num_items_in_batch": ((Trainer,), "batch_samples device", "replayed rows add to a step's tokens"),
    "_get_per_token_logps_and_entropies": (
        (GRPOTrainer,),
        "model input_ids attention_mask logits_to_keep",
        "TRL computes a prompt again for each of its rollouts",
    ),
    "_get_train_sampler": (SAMPLING, "dataset", "TRL's samplers reshuffle after resuming"),
    "_issue_warnings_after_load": ((Trainer,), "load_result", "it warns about tied weights"),
    "_load_optimizer_and_scheduler": ((Trainer,), "checkpoint", "no callback loads an EMA teacher"),
    "_loglikelihood_tokens": ((HFLM,), "requests disable_tqdm", "lm-eval batches by rows, not by tokens"),
    "_model_generate": ((HFLM,), "context max_length stop", "lm-eval batches by rows, and pads any model"),
    "_prepare_dataset": ((DPOTrainer,), "dataset", "DPO cannot skip tokenising"),
    "_save": ((Trainer,), "output_dir state_dict", "Trainer saves tensors under names that it cannot resume from"),
    "_save_checkpoint": (TRL, "model trial", "a marker says that a checkpoint is complete"),
    "_save_optimizer_and_scheduler": ((Trainer,), "output_dir", "no callback saves an EMA teacher in time"),
    "_select_cont_toks": ((HFLM,), "logits", "lm-eval sums likelihoods in the model's dtype"),
    "_send_telemetry": (TRL, "", "no argument turns it off"),
    "_tokenize_prompts": (SAMPLING, "prompts", "prompts are token ids already"),
    "_ForwardRedirection": ((utils,), "", "our losses must pass through DDP's and FSDP's forward"),
}
"""Name: (its owners, its first parameters, why it is used)."""

ASSIGNED: dict[str, tuple[tuple[Any, ...], str]] = {
    "_attn_implementation": ((LlamaConfig,), "the public setter walks the whole model, for each token"),
    "_buffered_inputs": ((DistillationTrainer,), "a step's totals are logged after its last micro-batch"),
    "_created_lr_scheduler": ((Trainer,), "a schedule with two phases"),
    "_filters": ((ConfigurableTask,), "reasoning is removed before a task's own filters"),
    "_forward_redirection": ((DistillationTrainer,), "as _ForwardRedirection"),
    "_last_loaded_step": ((DistillationTrainer,), "vLLM's weights are synced once a step"),
    "_loss_shifts_labels": ((Trainer,), "Trainer counts a row's first label for multimodal classes"),
    "_metric_fn_list": ((ConfigurableTask,), "a task's first metric is its primary one"),
    "_metrics": (TRL, "TRL has no public way to log a metric from a loss"),
    "_n_gpu": ((TrainingArguments,), "Trainer would use DataParallel, which TRL refuses"),
    "_tokenizer": (SAMPLING, "the tokenizer inside `processing_class`"),
}
"""Name: (the classes whose instances have it, why it is used)."""


def source_with_bases(owner: type) -> str:
    bases = [base for base in owner.__mro__ if base.__module__.startswith(("trl", "transformers", "lm_eval"))]
    return "".join(Path(inspect.getfile(base)).read_text("utf-8") for base in bases)


@pytest.mark.parametrize("name", CALLED)
def test_private_function_has_its_parameters(name: str) -> None:
    owners, expected, _ = CALLED[name]
    for owner in owners:
        parameters = [each for each in inspect.signature(getattr(owner, name)).parameters if each != "self"]
        assert parameters[: len(expected.split())] == expected.split()
        if inspect.isclass(owner):  # an override takes effect only while the library calls it
            assert f"self.{name}" in source_with_bases(owner)


@pytest.mark.parametrize("name", ASSIGNED)
def test_private_attribute_is_assigned(name: str) -> None:
    for owner in ASSIGNED[name][0]:
        assert re.search(rf"self\.{name}(: [^=\n]+)? = ", source_with_bases(owner))


def test_every_private_name_in_use_has_a_contract() -> None:
    sources = "".join(map(source_with_bases, (*TRL, HFLM, ConfigurableTask)))
    private = set(re.findall(r"(?:self\.|def )(_[a-z]\w*)", sources))
    used = set()
    for file in [*(ROOT / "trainers").rglob("*.py"), *(ROOT / "evals").rglob("*.py")]:
        text = file.read_text("utf-8")
        if re.search(r"^\s*from (trl|lm_eval)\b|^class (Loop|\w+\((Loop|SupervisedTrainer))", text, re.MULTILINE):
            nodes = list(ast.walk(ast.parse(text)))
            used |= {node.attr for node in nodes if isinstance(node, ast.Attribute)}
            methods = [each for node in nodes if isinstance(node, ast.ClassDef) and node.bases for each in node.body]
            used |= {each.name for each in methods if isinstance(each, ast.FunctionDef)}
    assert len(used & private) > 20
    assert sorted(used & private - {*CALLED, *ASSIGNED}) == []


def test_fused_head_returns_the_fields_that_the_trainers_read() -> None:
    """trainers/losses/fused_head.py stands in for it. `log_sum_sq_probs` is for DPO's `use_weighting`, which is off,
    and none of these trainers asks for `score_log_probs`."""
    fields = set(FusedCausalLMOutput.__dataclass_fields__)
    assert fields - {"loss", "aux_loss", "log_sum_sq_probs", "score_log_probs"} == set(PER_TOKEN)
    for trainer in (SFTTrainer, DPOTrainer, GRPOTrainer):
        text = inspect.getsource(trainer)
        assert (
            "fused_lm_head=True" in text
            and "score_ids" not in text
            and "self.aux_loss_enabled = " in text
            and '"output_router_logits"] = True' in text
        )


def test_cache_and_attention_internals() -> None:
    """refinery/models/local/kv_cache.py builds on these; the fast paths' own checks cover their behaviour."""
    assert list(inspect.signature(cache_utils.DynamicLayer.update).parameters)[:3] == [
        "self",
        "key_states",
        "value_states",
    ]
    assert hasattr(cache_utils.LinearAttentionCacheLayerMixin, "reorder_cache")
    assert (
        list(inspect.signature(sdpa_attention_forward).parameters)[:5]
        == "module query key value attention_mask".split()
    )


def test_no_kernel_comes_from_the_hub() -> None:
    assert not load("lab")[0].train().use_kernels


def test_a_model_with_its_own_code_gets_the_cache_under_the_name_that_it_has() -> None:
    class Old(torch.nn.Module):
        def forward(self, past_key_values: Any = None, **others: Any) -> None: ...

    model = load("lab")[0]
    assert name_cache_argument(Old()) == "past_key_values"
    with warnings.catch_warnings(action="error", category=FutureWarning):
        assert read_once(model.model, [5, 6, 7]).get_seq_length() == 3


def test_task_files_load_without_running_their_code(tmp_path: Path) -> None:
    (tmp_path / "task.yaml").write_text("task: t\nprocess_docs: !function missing.run\n")
    config = _yaml_loader.load_yaml(tmp_path / "task.yaml", resolve_func=False)
    assert config["task"] == "t" and isinstance(config["process_docs"], str)
