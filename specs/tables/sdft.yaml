# Run: refinery run specs/tables/sdft.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# On-policy self-distillation taken apart: whose weights teach, what the divergence is and how it is estimated, whether
# the words are the student's own, and what is left of it where the teacher knows no more. `python -m tests.bench.lab_tables sdft` runs it in pieces.
name: table_sdft
seed: 0
model: lab

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test


allow_unchecked: true # `taught` is the control that learns whatever the teacher writes
graph:
  taught: {op: rewrite, from: source, model: self, prompt: &known "Known: {{ response }}\n{{ question }}", max_tokens: 64} # the teacher's own words

train:
  data: source
  seeds: [0, 1, 2, 3, 4]
  select: {check: last_word}
  gate: off
  defaults: {learning_rate: 4e-4, epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, probe_every: 1000000, drift_prompts: null}
  methods:
    sft: {method: sft}
    sft_from_teacher: {method: sft, data: taught}
    # whose weights
    sdft_ema: {method: sdft, preset: paper, teacher_prompt: *known}
    sdft_frozen: {method: sdft, preset: paper, teacher_prompt: *known, teacher: frozen}
    sdft_live: {method: sdft, preset: paper, teacher_prompt: *known, teacher: live}
    # which divergence, how estimated
    sdft_forward: {method: sdft, preset: paper, teacher_prompt: *known, divergence: forward}
    sdft_jsd: {method: sdft, preset: paper, teacher_prompt: *known, divergence: jsd}
    sdft_sampled: {method: sdft, preset: paper, teacher_prompt: *known, estimator: sampled}
    sdft_rao_blackwell: {method: sdft, preset: paper, teacher_prompt: *known, estimator: rao_blackwell}
    # whose words
    offline_distill: {method: offline_distill, data: taught, teacher_prompt: "Known: {{ answer }}\n{{ question }}"}
    gkd: {method: gkd, teacher_prompt: *known}
    # what the teacher is shown: nothing that helps it
    sdft_blind: {method: sdft, preset: paper, divergence: forward, teacher_prompt: "Think of what you know of this.\n{{ question }}"}

evaluate:
  domain: [lab_clinic, lab_clinic_unseen]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
