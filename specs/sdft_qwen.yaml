# Run: refinery run specs/sdft_qwen.yaml
# yaml-language-server: $schema=refinery.schema.json
# SDFT (arXiv 2601.19897) with the settings of its released code, on your rows and the paper's 7B model. An answer is the
# demonstration, so it should show its reasoning; specs/sdft_demonstrations.yaml writes that for bare answers.
# Your rows: DATA=mine.jsonl refinery run specs/sdft_qwen.yaml
# Hardware: one GPU of 180 GB, or 4 GPUs of 80 GB.
name: sdft_qwen
model: Qwen/Qwen2.5-7B-Instruct

source:
  path: "${DATA:-specs/quickstart.jsonl}"
  split: {train: 0.8, validation: 0.1, test: 0.1}

train:
  data: source
  seeds: [0, 1, 2]
  tune: {learning_rate: [5e-6, 1e-5, 5e-5]} # the paper's grid, for both methods
  select: {max_drift: null} # by validation alone, as in the paper
  defaults: {dtype: bfloat16, max_length: 2048, batch_size: 32, epochs: 2}
  methods:
    sft: {method: sft}
    sdft: {method: sdft, preset: released, max_completion_length: 2048}

evaluate:
  domain: [heldout]
  general: [ifeval, mmlu, hellaswag, truthfulqa_mc1, winogrande]
  max_tokens: 2048
  dtype: bfloat16

report: {baseline: sft, comparisons: [[sdft, sft]]}
