# Run: refinery run specs/qlora.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# A 7B model on one GPU of 24 GB: adapters on 4-bit weights (QLoRA, arXiv:2305.14314), with short rows packed. The
# checkpoint is the full model with the adapter merged into it, and the adapter beside it.
#   pip install ".[all,quantization]"
# Your rows: DATA=mine.jsonl refinery run specs/qlora.yaml
# Hardware: one GPU of 24 GB. Training takes a third of it; evaluation loads the merged weights, 14 GiB.
name: qlora
model: Qwen/Qwen2.5-7B-Instruct # or lab, to see it work without a GPU

source: {path: "${DATA:-specs/quickstart.jsonl}"}

train:
  data: source
  defaults:
    lora: {bits: 4}
    max_length: 2048
    packing: true
    micro_batch_size: 4
    gradient_checkpointing: true
  methods:
    qlora: {method: sft}

evaluate: {domain: [heldout], general: [ifeval, gsm8k], dtype: bfloat16}
