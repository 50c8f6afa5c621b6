# Run: refinery run specs/tables/main.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# The main table: plain fine-tuning, refined data, the two-phase repair, self-distillation as printed and as released, and
# RAFT, each tuned on the same grid. `python -m tests.bench.lab_tables main` runs it on three domains in pieces.
name: table_main
seed: 0
model: lab

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

sources:
  general: {path: specs/tables/data/general.jsonl, split: {train: 1.0}} # no test item, and none of a domain

graph:
  rewritten: # RAFT's Eq 1: the model answers again, in the light of the reference
    op: rewrite
    from: source
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nSay it in your own words."
    samples: 4
    max_tokens: 96
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.8} # Eqs 2 and 3
  agrees: {op: check_answer, from: close, kind: last_word} # a cosine does not see a wrong word
  fused: # Eq 4: the reference's facts in the model's style
    op: fuse
    from: agrees
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them."
    max_tokens: 96

train:
  data: fused
  seeds: [0, 1, 2, 3, 4]
  tune: {learning_rate: [2e-4, 4e-4, 8e-4]}
  select: {check: last_word, max_drift: null} # by validation alone, as in the papers
  gate: off
  defaults: {epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, probe_every: 1000000, drift_prompts: null}
  methods:
    sft_raw: {method: sft, data: source}
    sft_fused: {method: sft}
    reinvoke: {method: reinvoke, data: source, prompts: general, second_learning_rate: 4e-4, second_epochs: 7} # 100 steps
    sdft_paper: {method: sdft, preset: paper, data: source, teacher_prompt: &known "Known: {{ response }}\n{{ question }}"}
    sdft_released: {method: sdft, data: source, teacher_prompt: *known, preset: released, epochs: 10}
    raft: {method: raft, teacher_prompt: *known}

evaluate:
  domain: [lab_clinic, lab_clinic_unseen]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_raw
