# Run: refinery run specs/tables/reinforced.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# GRPO on the model itself, beside fine-tuning and SDPO, all three from the same short start: the lab's base is never
# right unaided, so it would never be rewarded. Completes methods.yaml, and is the target's own reinforcement of dart.yaml.
# `python -m tests.bench.lab_tables reinforced` runs it in pieces.
name: table_reinforced
seed: 0
model: lab

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

train:
  data: source
  seeds: [0, 1, 2]
  select: {check: last_word}
  gate: off
  defaults: {batch_size: 16, max_length: 256, max_completion_length: 32, probe_every: 1000000, drift_prompts: null}
  stages:
    - {name: start, data: source, method: sft}
    - {name: on, data: source}
  methods:
    sft: {method: sft, learning_rate: 8e-4, epochs: 4}
    grpo: &grpo {method: grpo, check: last_word, of: "{{ key }}", num_generations: 8, epochs: 3, learning_rate: 2e-4}
    grpo_kl: {<<: *grpo, beta: 0.04} # held by the divergence from where its stage began
    sdpo: {method: sdpo, check: last_word, rollouts: 8, teacher_prompt: "{% if solution %}Known: {{ solution }}\n{% endif %}{{ question }}", learning_rate: 2e-4, epochs: 3}

evaluate:
  domain: [lab_clinic, lab_clinic_unseen]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
