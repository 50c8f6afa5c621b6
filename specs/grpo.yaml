# Run: refinery run specs/grpo.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Reinforcement learning of the model itself: GRPO on the answer check, next to SFT, from the same short start. A model
# that never gives a right answer gets no reward and learns nothing, so every method first learns four epochs by SFT.
#
# On a real model delete what is marked "lab"; with a GPU and vLLM add vllm: {mode: colocate} to grpo.
# Hardware: a CPU with 4 GB of memory.
name: grpo
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

source:
  lab: clinic # or path: data/clinic.jsonl, or hub: {id: org/name}, or sql: {query: ..., tables: ...}
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

train:
  data: source
  seeds: [0]
  select: {check: last_word}
  defaults: {batch_size: 16, max_length: 256}
  stages:
    - {name: start, data: source, method: sft}
    - {name: on, data: source}
  methods:
    sft: {method: sft, learning_rate: 8e-4, epochs: 4} # lab: the learning rate
    grpo: &grpo
      method: grpo
      check: last_word
      of: "{{ key }}"
      num_generations: 8
      epochs: 2
      learning_rate: 2e-4 # lab; 1e-6 on a real model
      max_completion_length: 32
    grpo_kl: {<<: *grpo, beta: 0.04} # held by the divergence from where this stage began

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
