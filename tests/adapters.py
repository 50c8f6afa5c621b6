"""Adapters as other trainers save them, made by peft alone on a tiny model with tied embeddings and biases."""

import warnings
from pathlib import Path
from typing import Any

import peft
import torch
from peft import LoraConfig, PeftModel, get_peft_model
from transformers import AutoConfig, AutoModelForCausalLM, AutoTokenizer

from tests.tiny import tiny_model

IDS = torch.tensor([[3, 40, 270, 300, 7, 1, 4, 90]])


def lora(**options: Any) -> Any:
    return lambda: LoraConfig(**{"r": 2, "lora_alpha": 6, "target_modules": ["q_proj", "v_proj"], **options})


LORAS = {
    "plain": lora(),
    "rslora": lora(use_rslora=True),
    "patterns": lora(rank_pattern={"v_proj": 5}, alpha_pattern={"q_proj": 1}, layers_to_transform=[1]),
    "dora": lora(use_dora=True),
    "pissa": lora(init_lora_weights="pissa"),
    "olora": lora(init_lora_weights="olora"),
    "head": lora(target_modules=["q_proj", "lm_head"]),
    "embeddings": lora(target_modules=["q_proj", "embed_tokens"]),
    "both tied": lora(target_modules=["q_proj", "embed_tokens", "lm_head"], ensure_weight_tying=True),
    "saved head": lora(modules_to_save=["lm_head", "model.norm"]),
    "saved tied": lora(modules_to_save=["embed_tokens"], ensure_weight_tying=True),
    "biases": lora(bias="all"),
    "adapted biases": lora(bias="lora_only", modules_to_save=["o_proj"]),
    "lora bias": lora(lora_bias=True),
    "tokens": lora(trainable_token_indices=[3, 7]),
}


TARGETS = {"target_modules": ["v_proj", "down_proj"]}
OTHER_KINDS = {
    "ia3": lambda: peft.IA3Config(**TARGETS, feedforward_modules=["down_proj"]),
    "loha": lambda: peft.LoHaConfig(**TARGETS, r=2),
    "lokr": lambda: peft.LoKrConfig(**TARGETS, r=2),
    "adalora": lambda: peft.AdaLoraConfig(**TARGETS, init_r=3, target_r=2, total_step=10),
    "vera": lambda: peft.VeraConfig(**TARGETS, r=4),
    "oft": lambda: peft.OFTConfig(**TARGETS, oft_block_size=4),
}


def make_base(folder: Path, seed: int = 0, **changes: Any) -> Path:
    config = AutoConfig.from_pretrained(tiny_model(), tie_word_embeddings=True, attention_bias=True, **changes)
    torch.manual_seed(seed)
    AutoModelForCausalLM.from_config(config).save_pretrained(folder)
    AutoTokenizer.from_pretrained(tiny_model()).save_pretrained(folder)
    return folder


def make_adapter(base: Path, folder: Path, config: Any, **saving: Any) -> Path:
    """Noise stands for training."""
    torch.manual_seed(1)
    with warnings.catch_warnings(action="ignore"):
        model = get_peft_model(AutoModelForCausalLM.from_pretrained(base), config)
        for weight in model.parameters():
            if weight.requires_grad:
                weight.data += 0.1 * torch.randn_like(weight)
        model.save_pretrained(str(folder), **saving)
    return folder


def logits_of(model: Any) -> torch.Tensor:
    with torch.no_grad():
        return model.eval()(input_ids=IDS).logits


def logits_with_peft(base: Path | str, adapter: Path) -> torch.Tensor:
    with warnings.catch_warnings(action="ignore"):
        return logits_of(PeftModel.from_pretrained(AutoModelForCausalLM.from_pretrained(base), adapter))
