# Run: refinery run specs/agent_llama.yaml
# yaml-language-server: $schema=refinery.schema.json
# The rewriting agent (arXiv 2602.11220) as published, on your worked solutions and the paper's 3B model: steps of 512
# prompts with ten rollouts each. The paper has 50,000 rows for that, 50,000 others to rewrite, and eight GPUs.
# Your rows: DATA=mine.jsonl refinery run specs/agent_llama.yaml
# Hardware: one GPU of 80 GB.
name: agent_llama
model: meta-llama/Llama-3.2-3B-Instruct

source:
  path: "${DATA:-specs/worked_sums.jsonl}"
  split: {train: 0.8, validation: 0.1, test: 0.1}

rewriters:
  agent: {method: rewriting_agent, preset: paper, dtype: bfloat16}

graph:
  rewritten: {op: rewrite, from: source, model: agent, preset: agent, max_tokens: 4096}
  by_agent: {op: check_answer, from: rewritten}
  asked: {op: rewrite, from: source, model: self, preset: agent, max_tokens: 4096} # the same without the training
  prompted: {op: check_answer, from: asked}

train:
  seeds: [0, 1, 2]
  defaults: {dtype: bfloat16, max_length: 6144, epochs: 2}
  methods:
    sft: {method: sft, data: source}
    agent: {method: sft, data: by_agent}
    prompted: {method: sft, data: prompted}

evaluate:
  domain: [heldout]
  general: [ifeval, mmlu]
  max_tokens: 4096
  dtype: bfloat16

report: {baseline: sft, comparisons: [[agent, sft], [prompted, sft], [agent, prompted]]}
