# Run: refinery run specs/tables/warm.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# Self-distillation as printed (reverse divergence) after a warm start: two epochs along the forward divergence.
# `python -m tests.bench.lab_tables warm` runs it in pieces, one method and seed each.
name: table_warm
seed: 0
model: lab

source: {lab: clinic, split: {train: 0.7, validation: 0.3, by: case}} # the benchmarks below are the test

train:
  data: source
  seeds: [0, 1, 2, 3, 4]
  gate: off
  defaults: {learning_rate: 4e-4, batch_size: 16, max_length: 256, max_completion_length: 64, drift_prompts: null}
  stages:
    - {name: warm, data: source, method: short}
    - {name: then, data: source}
  methods:
    short: {method: sdft, preset: released, epochs: 2, teacher_prompt: &known "Known: {{ response }}\n{{ question }}"}
    sdft_paper: {method: sdft, preset: paper, epochs: 10, teacher_prompt: *known}

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96
  movement: 0

report:
  baseline: short
