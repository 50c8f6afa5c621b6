# Run: refinery run specs/tables/sequence.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# Three skills learnt one after the other (SDFT, arXiv:2601.19897, section 4), by fine-tuning and by on-policy
# self-distillation as printed and as released, with what every stage leaves of every skill.
# `python -m tests.bench.lab_tables sequence` runs it in pieces, one method and seed each.
name: table_sequence
seed: 0
model: lab

source: {lab: clinic, split: {train: 0.7, validation: 0.3, by: case}} # the benchmarks below are the test

sources:
  workshop: {lab: workshop, split: {train: 0.7, validation: 0.3, by: case}}
  harbor: {lab: harbor, split: {train: 0.7, validation: 0.3, by: case}}

train:
  data: source
  seeds: [0, 1, 2]
  select: {check: last_word}
  gate: off
  defaults: {learning_rate: 4e-4, epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, probe_every: 1000000, drift_prompts: null}
  stages:
    - {name: clinic, data: source}
    - {name: workshop, data: workshop}
    - {name: harbor, data: harbor}
  methods:
    sft: {method: sft}
    sdft_paper: {method: sdft, preset: paper, teacher_prompt: &known "Known: {{ response }}\n{{ question }}"}
    sdft_released: {method: sdft, teacher_prompt: *known, preset: released, epochs: 10}

evaluate:
  domain: [lab_clinic, lab_workshop, lab_harbor]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
