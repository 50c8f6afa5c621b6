# Run: refinery run specs/general_suite.yaml
# yaml-language-server: $schema=refinery.schema.json
# What plain fine-tuning forgets, on the general suite of SDFT (arXiv 2601.19897): six tasks of lm-eval at the settings
# that the paper's figures show (docs/reference/benchmarks.md). lm-eval fetches the data from the hub
# once, or reads local files where `data` names them:
#   refinery run specs/general_suite.yaml --set evaluate.data=/my/benchmarks
# Hardware: one GPU of 180 GB, or 4 GPUs of 80 GB, for full fine-tuning; one GPU of 24 GB with
# --set train.defaults.lora=true.
name: general_suite
model: Qwen/Qwen2.5-7B-Instruct

source:
  path: "${DATA:-specs/quickstart.jsonl}"
  split: {train: 0.8, validation: 0.1, test: 0.1}

train:
  data: source
  seeds: [0, 1, 2]
  defaults: {dtype: bfloat16, max_length: 2048, micro_batch_size: 2, gradient_checkpointing: true}
  methods:
    sft: {method: sft}
    sdft: {method: sdft, preset: released}

evaluate:
  domain: [heldout, medical, mine] # further suites: science, tool_use, knowledge, math, code, dialogue
  general: [general] # hellaswag, truthfulqa_mc1, mmlu, ifeval, winogrande, humaneval
  run_code: true # humaneval runs what the model writes, in a sandbox
  own: # any file as a benchmark: a rule compares what is written, or `choices` are ranked
    mine: {path: specs/quickstart.jsonl, max_tokens: 256}
  # samples: {humaneval: 128}   pass@k up to 128
  # shots: {mmlu: 5}            as in the paper of MMLU
  # judge: grader               a name under models, for the suites knowledge and dialogue
  batch_size: 32
  max_tokens: 2048
  dtype: bfloat16

report: {baseline: sft, margin: 0.02}
