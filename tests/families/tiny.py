"""Tiny random models of many families, saved in the layout that their makers publish."""

import json
from pathlib import Path
from typing import Any

import torch
import transformers
from transformers import AutoConfig, AutoModelForCausalLM, AutoTokenizer, GenerationConfig

from refinery.models.quiet import quiet
from tests.tiny import tiny_model

ROPE_SWITCH = 28
"""Phi-4-mini's is 4,096. The tests' rows lie on both sides of this one."""

BASIC = {
    "vocab_size": 384, "hidden_size": 32, "intermediate_size": 64, "num_hidden_layers": 2, "num_attention_heads": 4,
    "num_key_value_heads": 2, "max_position_embeddings": 512, "initializer_range": 0.2, "bos_token_id": None,
    "eos_token_id": 1, "pad_token_id": 0,
}  # fmt: skip
HEADS = BASIC | {"head_dim": 8}
WINDOW = {"sliding_window": 8, "layer_types": ["sliding_attention", "full_attention"]}
ROUTER = {"num_experts_per_tok": 2, "router_aux_loss_coef": 1e-6}
"""The router loss is computed, and too small to matter: it depends on which rows share a batch."""
EXPERTS = ROUTER | {"num_experts": 4, "moe_intermediate_size": 16}
SHARED_EXPERT = EXPERTS | {"shared_expert_intermediate_size": 16}
DELTA_NET = BASIC | {
    "head_dim": 16, "layer_types": ["linear_attention", "full_attention"], "linear_key_head_dim": 8,
    "linear_value_head_dim": 8, "linear_num_key_heads": 2, "linear_num_value_heads": 4,
}  # fmt: skip
MAMBA = {"mamba_n_heads": 4, "mamba_d_head": 16, "mamba_d_state": 8, "mamba_chunk_size": 16}
GRANITE = BASIC | {"logits_scaling": 4.0, "embedding_multiplier": 3.0, "residual_multiplier": 0.5}
GRANITE_4 = GRANITE | MAMBA | ROUTER | {"shared_intermediate_size": 32}
LATENT = BASIC | {
    "num_key_value_heads": 4, "kv_lora_rank": 16, "q_lora_rank": 16, "qk_rope_head_dim": 4, "qk_nope_head_dim": 8,
    "v_head_dim": 8, "n_routed_experts": 4, "num_experts_per_tok": 2, "moe_intermediate_size": 16, "n_group": 1,
    "topk_group": 1,
}  # fmt: skip
GEMMA = HEADS | WINDOW | {"query_pre_attn_scalar": 8}
GEMMA_4 = HEADS | {
    "num_hidden_layers": 4, "sliding_window": 8, "layer_types": WINDOW["layer_types"] * 2, "global_head_dim": 16,
    "num_kv_shared_layers": 2, "vocab_size_per_layer_input": 384, "hidden_size_per_layer_input": 8,
    "final_logit_softcapping": 4.0,
}  # fmt: skip
LONG_ROPE = {
    "rope_type": "longrope", "rope_theta": 1e4, "partial_rotary_factor": 0.75, "short_factor": [1.0] * 3,
    "long_factor": [1.0, 4.0, 16.0], "original_max_position_embeddings": ROPE_SWITCH,
}  # fmt: skip
NEMOTRON = {key: value for key, value in HEADS.items() if key != "num_hidden_layers"} | {
    "layers_block_type": ["mamba", "attention", "mlp"], "ssm_state_size": 8, "mamba_num_heads": 4, "mamba_head_dim": 16,
    "n_groups": 1, "chunk_size": 16, "use_mamba_kernels": False,
}  # fmt: skip

VISION = {"hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 3, "num_attention_heads": 2, "patch_size": 4}
IMAGE_IDS = {"image_token_index": 380, "boi_token_index": 381, "eoi_token_index": 382}


def _qwen_3_5(text: dict[str, Any]) -> dict[str, Any]:
    rope = {"rope_type": "default", "rope_theta": 1e4, "partial_rotary_factor": 0.5, "mrope_section": [2, 1, 1]}
    vision = {"depth": 1, "hidden_size": 16, "intermediate_size": 16, "num_heads": 2, "out_hidden_size": 32,
              "num_position_embeddings": 16, "patch_size": 4}  # fmt: skip
    return {"text_config": text | {"rope_parameters": rope}, "vision_config": vision}


FAMILIES: dict[str, tuple[str, dict[str, Any]]] = {
    "Llama": ("llama", BASIC),
    "Llama 4": ("llama4", IMAGE_IDS | {
        "text_config": HEADS | {"num_local_experts": 4, "intermediate_size_mlp": 64, "attention_chunk_size": 8,
                                "no_rope_layer_interval": 2},
        "vision_config": VISION | {"image_size": 16, "intermediate_size": 64, "vision_output_dim": 16,
                                   "projector_input_dim": 16, "projector_output_dim": 16},
    }),
    "Qwen2": ("qwen2", BASIC),
    "Qwen3": ("qwen3", HEADS),
    "Qwen3-MoE": ("qwen3_moe", HEADS | EXPERTS),
    "Qwen3-Next": ("qwen3_next", DELTA_NET | SHARED_EXPERT),
    "Qwen3.5": ("qwen3_5", _qwen_3_5(DELTA_NET)),
    "Qwen3.5-MoE": ("qwen3_5_moe", _qwen_3_5(DELTA_NET | SHARED_EXPERT)),
    "Qwen4": ("qwen4", _qwen_3_5(DELTA_NET | {
        "hc_count": 2, "hc_lowrank": 8, "indexer_n_heads": 2, "indexer_head_dim": 16, "indexer_budget": 16,
    })),
    "Gemma 2": ("gemma2", GEMMA | {"final_logit_softcapping": 4.0, "attn_logit_softcapping": 2.0}),
    "Gemma 3": ("gemma3", IMAGE_IDS | {
        "text_config": GEMMA, "vision_config": VISION | {"image_size": 16}, "mm_tokens_per_image": 4,
    }),
    "Gemma 4": ("gemma4", {
        "text_config": GEMMA_4, "audio_config": None, "initializer_range": 0.2,
        "vision_config": VISION | {"num_key_value_heads": 2, "head_dim": 8, "position_embedding_size": 16,
                                   "use_clipped_linears": True},
    }),
    "Mistral": ("mistral", HEADS | {"sliding_window": 8}),
    "Mixtral": ("mixtral", HEADS | ROUTER | {"num_local_experts": 4}),
    "Mistral 3": ("mistral3", {
        "text_config": HEADS | {"model_type": "ministral3"},
        "vision_config": VISION | {"model_type": "pixtral", "image_size": 16, "head_dim": 8},
    }),
    "Phi-4-mini": ("phi3", BASIC | {
        "rope_parameters": LONG_ROPE, "original_max_position_embeddings": ROPE_SWITCH, "tie_word_embeddings": True,
    }),
    "SmolLM3": ("smollm3", BASIC | {"no_rope_layer_interval": 2}),
    "Olmo 3": ("olmo3", BASIC | WINDOW),
    "Granite 3": ("granite", GRANITE),
    "Granite 4": ("granitemoehybrid", GRANITE_4 | {
        "layer_types": ["attention"] * 2, "num_local_experts": 0, "num_experts_per_tok": 0,
        "position_embedding_type": "rope",
    }),
    "Granite 4 H": ("granitemoehybrid", GRANITE_4 | {"layer_types": ["mamba", "attention"], "num_local_experts": 4}),
    "Command R7B": ("cohere2", BASIC | WINDOW | {"logit_scale": 0.25}),
    "gpt-oss": ("gpt_oss", HEADS | WINDOW | ROUTER | {"num_local_experts": 4, "intermediate_size": 32}),
    "LFM2": ("lfm2", BASIC | {"layer_types": ["conv", "full_attention"], "block_multiple_of": 16}),
    "LFM3": ("lfm3", HEADS | WINDOW | {"num_hidden_layers": 3, "layer_types": ["conv", *WINDOW["layer_types"]]}),
    "Falcon-H1": ("falcon_h1", HEADS | MAMBA | {"mamba_d_ssm": 64, "lm_head_multiplier": 0.5}),
    "Nemotron-H": ("nemotron_h", NEMOTRON),
    "DeepSeek-V3": ("deepseek_v3", LATENT | {"first_k_dense_replace": 1}),
    "GLM-4.7-Flash": ("glm4_moe_lite", LATENT),
    "HyperCLOVA X": ("hyperclovax", HEADS | {"logits_scaling": 0.5}),
    "GPT-2": ("gpt2", {
        "vocab_size": 384, "n_embd": 32, "n_layer": 2, "n_head": 4, "n_positions": 512, "initializer_range": 0.2,
        "bos_token_id": 1, "eos_token_id": 1, "resid_pdrop": 0.0, "embd_pdrop": 0.0, "attn_pdrop": 0.0,
    }),
    "BLOOM": ("bloom", {"vocab_size": 384, "hidden_size": 32, "n_layer": 2, "n_head": 4, "initializer_range": 0.2}),
    "Mamba 2": ("mamba2", {
        "vocab_size": 384, "hidden_size": 32, "num_hidden_layers": 2, "num_heads": 4, "head_dim": 16, "state_size": 8,
        "n_groups": 1, "chunk_size": 16, "initializer_range": 0.2,
    }),
}  # fmt: skip
"""transformers' model type and configuration, by the family's name."""


def make_family(family: str, folder: Path) -> Any:
    """Save the family's model with the tokenizer of tests/tiny.py, and return it."""
    model_type, settings = FAMILIES[family]
    multimodal = "vision_config" in settings
    with quiet(), torch.random.fork_rng():
        torch.manual_seed(0)
        config = AutoConfig.for_model(model_type, **json.loads(json.dumps(settings)))
        model = (transformers.AutoModelForImageTextToText if multimodal else AutoModelForCausalLM).from_config(config)
        model.generation_config = GenerationConfig(eos_token_id=1, pad_token_id=0)
        model.eval().save_pretrained(folder)
        AutoTokenizer.from_pretrained(tiny_model()).save_pretrained(folder)
    if multimodal:
        (folder / "preprocessor_config.json").write_text('{"do_resize": true}')
    return model
