"""GGUF files of Llama models, written by the `gguf` package as llama.cpp's converter lays them out."""

import json
from pathlib import Path
from typing import Any

import numpy as np

LAYER = {
    "input_layernorm": "attn_norm", "self_attn.q_proj": "attn_q", "self_attn.k_proj": "attn_k",
    "self_attn.v_proj": "attn_v", "self_attn.o_proj": "attn_output", "post_attention_layernorm": "ffn_norm",
    "mlp.gate_proj": "ffn_gate", "mlp.up_proj": "ffn_up", "mlp.down_proj": "ffn_down",
}  # fmt: skip
OUTER = {"model.embed_tokens": "token_embd", "model.norm": "output_norm", "lm_head": "output"}


def write(model: Any, folder: Path, to: Path, kind: str = "F32", architecture: str = "llama", **more: Any) -> Path:
    """`folder` holds the tokenizer and chat template; `kind` is Q8_0, Q4_0 and the like; `more`, further fields."""
    import gguf

    config, stored = model.config, gguf.GGMLQuantizationType[kind]
    out = gguf.GGUFWriter(to, architecture)
    out.add_block_count(config.num_hidden_layers)
    out.add_context_length(config.max_position_embeddings)
    out.add_embedding_length(config.hidden_size)
    out.add_feed_forward_length(config.intermediate_size)
    out.add_head_count(config.num_attention_heads)
    out.add_head_count_kv(config.num_key_value_heads)
    out.add_rope_freq_base(config.rope_parameters["rope_theta"])
    out.add_rope_dimension_count(config.head_dim)
    out.add_layer_norm_rms_eps(config.rms_norm_eps)
    out.add_vocab_size(config.vocab_size)
    out.add_file_type(gguf.LlamaFileType[f"{'ALL' if kind == 'F32' else 'MOSTLY'}_{kind}"])
    _write_tokenizer(out, folder, config)
    for key, value in more.items():
        if isinstance(value, np.ndarray):
            out.add_tensor(f"{key}.weight", value)
        else:
            add = out.add_string if isinstance(value, str) else out.add_uint32
            add(key.replace("__", "."), value)
    for name, weight in model.state_dict().items():
        if name == "lm_head.weight" and config.tie_word_embeddings:
            continue
        values = weight.float().numpy()
        for part, heads in (("q_proj", config.num_attention_heads), ("k_proj", config.num_key_value_heads)):
            if part in name:  # the halves of each head alternate
                halves = values.reshape(heads, 2, values.shape[0] // heads // 2, values.shape[1])
                values = halves.swapaxes(1, 2).reshape(values.shape)
        packed = values.ndim > 1 and kind != "F32"
        own = gguf.quants.quantize(values, stored) if packed else values
        out.add_tensor(_named(name), own, raw_dtype=stored if packed else None)
    out.write_header_to_file()
    out.write_kv_data_to_file()
    out.write_tensors_to_file()
    out.close()
    return to


def _named(name: str) -> str:
    bare = name.removesuffix(".weight")
    if bare in OUTER:
        return f"{OUTER[bare]}.weight"
    number, _, part = bare.removeprefix("model.layers.").partition(".")
    return f"blk.{number}.{LAYER[part]}.weight"


def _write_tokenizer(out: Any, folder: Path, config: Any) -> None:
    import gguf

    known = json.loads((folder / "tokenizer.json").read_text("utf-8"))
    special = {token["id"] for token in known["added_tokens"]}
    words = sorted(known["model"]["vocab"], key=known["model"]["vocab"].get)
    types = [gguf.TokenType.CONTROL if number in special else gguf.TokenType.NORMAL for number in range(len(words))]
    out.add_tokenizer_model("gpt2")
    out.add_tokenizer_pre("smollm")
    out.add_token_list(words)
    out.add_token_types(types)
    out.add_token_merges([" ".join(pair) for pair in known["model"]["merges"]])
    out.add_bos_token_id(config.bos_token_id)
    out.add_eos_token_id(config.eos_token_id)
    out.add_pad_token_id(config.pad_token_id)
    out.add_add_bos_token(False)
    out.add_chat_template(gguf.SpecialVocab(folder).chat_template)  # as the converter reads it
