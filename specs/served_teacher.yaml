# Run: DATA=mine.jsonl refinery run specs/served_teacher.yaml
# yaml-language-server: $schema=refinery.schema.json
# A larger model teaches from a server, token by token along the student's rollouts, next to plain fine-tuning. The server:
#   vllm serve Qwen/Qwen3-8B --port 8000 --max-logprobs 64
# It returns the teacher's top 64 tokens at each position (arXiv:2306.13649), or the sampled token's logprob (opd). Both
# models are of one family, so they share a tokenizer, and answer without reasoning.
# Hardware: one GPU of 48 GB, and another of 24 GB for the server.
name: served_teacher
model: Qwen/Qwen3-1.7B
chat_template_kwargs: {enable_thinking: false}

models:
  larger: {backend: openai, model: Qwen/Qwen3-8B, base_url: "${TEACHER_URL:-http://localhost:8000/v1}"}

source:
  path: "${DATA:-specs/quickstart.jsonl}"
  split: {train: 0.8, validation: 0.1, test: 0.1}

train:
  data: source
  defaults: {dtype: bfloat16, max_length: 2048, max_completion_length: 512, micro_batch_size: 2}
  methods:
    sft: {method: sft}
    gkd: {method: gkd, teacher: {model: larger}, top_k: 64, tail: bucket}
    opd: {method: opd, teacher: {model: larger}}

evaluate:
  domain: [heldout]
  general: [ifeval, gsm8k]
  dtype: bfloat16

report: {baseline: sft}
