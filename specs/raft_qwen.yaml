# Run: refinery run specs/raft_qwen.yaml
# yaml-language-server: $schema=refinery.schema.json
# RAFT (arXiv 2606.00147) as published, on your rows and a 7B model. Text comes from OpenAI-compatible servers:
#   vllm serve Qwen/Qwen2.5-7B-Instruct --port 8000
#   vllm serve Qwen/Qwen3-32B --port 8001
# Your rows: DATA=mine.jsonl refinery run specs/raft_qwen.yaml
# Hardware: one GPU of 180 GB, or 4 GPUs of 80 GB, for full fine-tuning; one GPU of 24 GB with
# --set train.defaults.lora=true. The two servers need a GPU each (24 and 80 GB), and only for --stage refine.
name: raft_qwen
model: Qwen/Qwen2.5-7B-Instruct

models:
  self:
    backend: openai
    model: Qwen/Qwen2.5-7B-Instruct
    base_url: "${SELF_URL:-http://localhost:8000/v1}"
    concurrency: 128
  fuser: # merges and judges; the paper's fusion model
    backend: openai
    model: Qwen/Qwen3-32B
    base_url: "${FUSER_URL:-http://localhost:8001/v1}"
    api_key: "${FUSER_API_KEY:-EMPTY}"
    concurrency: 64
    chat_template_kwargs: {enable_thinking: false}

source:
  path: "${DATA:-specs/quickstart.jsonl}"
  split: {train: 0.8, validation: 0.1, test: 0.1}

graph:
  rewritten: {op: rewrite, from: source, preset: raft} # Eq 1
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.8} # Eqs 2 and 3
  fused: # Eq 4. It also checks the facts of each merge, which the paper does not: `verify: null` leaves that out
    op: fuse
    from: close
    preset: raft
    model: fuser
    judges: [{model: fuser}, {model: self}]
    rounds: 3
    stop_at: 0.8

train:
  data: fused
  seeds: [0, 1, 2]
  defaults:
    learning_rate: 5e-6 # the paper's, like the next two; without them the rate and the end are measured
    epochs: 3
    batch_size: 16
    dtype: bfloat16
    max_length: 2048
    micro_batch_size: 2
    gradient_checkpointing: true
  methods:
    sft_raw: {method: sft, data: source}
    sft_fused: {method: sft}
    raft: {method: raft}

evaluate:
  domain: [heldout]
  general: [ifeval, mmlu, gsm8k, truthfulqa_mc1]
  batch_size: 32
  dtype: bfloat16

report: {baseline: sft_raw, margin: 0.02}
