"""The shapes of the real models that the ready specs name, and a small twin with the proportions of a 7B model."""

from pathlib import Path

import torch
from transformers import AutoConfig, AutoModelForCausalLM, AutoTokenizer

from refinery.models.weights import resolve

GIB = 2**30
KEYS = "hidden_size intermediate_size num_hidden_layers num_attention_heads num_key_value_heads vocab_size".split()
SHAPES = {
    "Qwen/Qwen2.5-1.5B-Instruct": ("qwen2", (1536, 8960, 28, 12, 2, 151_936), True, 1_543_714_304),
    "Qwen/Qwen2.5-7B-Instruct": ("qwen2", (3584, 18944, 28, 28, 4, 152_064), False, 7_615_616_512),
    "Qwen/Qwen3-0.6B": ("qwen3", (1024, 3072, 28, 16, 8, 151_936), True, 596_049_920),
    "Qwen/Qwen3-1.7B": ("qwen3", (2048, 6144, 28, 16, 8, 151_936), True, 1_720_574_976),
    "Qwen/Qwen3-4B": ("qwen3", (2560, 9728, 36, 32, 8, 151_936), True, 4_022_468_096),
    "meta-llama/Llama-3.1-8B-Instruct": ("llama", (4096, 14336, 32, 32, 8, 128_256), False, 8_030_261_248),
    "meta-llama/Llama-3.2-3B-Instruct": ("llama", (3072, 8192, 28, 24, 8, 128_256), True, 3_212_749_824),
    "google/gemma-2-9b-it": ("gemma2", (3584, 14336, 42, 16, 8, 256_000), True, 9_241_705_984),
    "smollm2": ("llama", (576, 1536, 30, 9, 3, 49_152), True, 134_515_008),
}
"""Model type, the values of KEYS, whether the embeddings are tied, and the published number of weights."""


def write_shapes(folder: Path, name: str) -> str:
    """A folder with the configuration of a real model, the lab's tokenizer and no weights."""
    kind, sizes, tied, _ = SHAPES[name]
    values = dict(zip(KEYS, sizes, strict=True))
    AutoConfig.for_model(kind, **values, tie_word_embeddings=tied, max_position_embeddings=32768).save_pretrained(
        folder
    )
    AutoTokenizer.from_pretrained(resolve("lab")).save_pretrained(folder)
    return str(folder)


def write_twin(folder: Path, seed: int = 0, kind: str = "qwen2") -> int:
    """Write a random model whose layers have the proportions of Qwen2.5-7B; return its number of weights. A `seed`
    moves it a little, as fine-tuning would."""
    tokenizer = AutoTokenizer.from_pretrained(resolve("lab"))
    values = dict(zip(KEYS, (256, 1344, 4, 8, 1, len(tokenizer) + 8), strict=True))
    ends = {"eos_token_id": tokenizer.eos_token_id, "pad_token_id": tokenizer.pad_token_id, "bos_token_id": None}
    torch.manual_seed(0)
    values |= {"head_dim": 32} if kind != "qwen2" else {}
    config = AutoConfig.for_model(kind, **values, **ends, tie_word_embeddings=False, max_position_embeddings=256)
    model = AutoModelForCausalLM.from_config(config)
    torch.manual_seed(seed)
    for weight in model.parameters() if seed else ():
        weight.data += 0.01 * torch.randn_like(weight)
    model.to(torch.bfloat16).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return model.num_parameters()
