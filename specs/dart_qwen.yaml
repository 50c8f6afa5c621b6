# Run: refinery run specs/dart_qwen.yaml
# yaml-language-server: $schema=refinery.schema.json
# DART (arXiv 2605.26924) on your worked solutions and the paper's 0.6B model. Its reward and settings are not public, so
# the mapper has the method's defaults: 200 steps of 512 rollouts.
# Your rows: DATA=mine.jsonl refinery run specs/dart_qwen.yaml
# Hardware: one GPU of 24 GB.
name: dart_qwen
model: Qwen/Qwen3-0.6B
chat_template_kwargs: {enable_thinking: false}

source:
  path: "${DATA:-specs/worked_sums.jsonl}"
  split: {train: 0.8, validation: 0.1, test: 0.1}

rewriters:
  mapper: {method: dart, check: &rule number, dtype: bfloat16} # math for formulas

graph:
  mapped: {op: rewrite, from: source, model: mapper, preset: dart, max_tokens: 2048}
  mapped_right: {op: check_answer, from: mapped, kind: *rule}
  dart: {op: select, from: mapped_right, by: likelihood, model: self}
  asked: {op: rewrite, from: source, model: self, preset: dart, max_tokens: 2048} # the same without the training
  asked_right: {op: check_answer, from: asked, kind: *rule}
  prompted: {op: select, from: asked_right, by: likelihood, model: self}

train:
  seeds: [0, 1, 2]
  select: {check: *rule}
  defaults: {dtype: bfloat16, max_length: 4096, learning_rate: 1e-5, batch_size: 32, epochs: 2}
  methods:
    sft: {method: sft, data: source}
    dart: {method: sft, data: dart}
    prompted: {method: sft, data: prompted}

evaluate:
  domain: [heldout]
  general: [ifeval, mmlu]
  max_tokens: 2048
  dtype: bfloat16

report: {baseline: sft, comparisons: [[dart, sft], [prompted, sft], [dart, prompted]]}
