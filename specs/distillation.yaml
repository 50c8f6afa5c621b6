# Run: refinery run specs/distillation.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Every way to distil along rollouts, side by side: whose weights teach, what they are shown, which divergence, whose
# words. Not tuned: each method has the lab's learning rate and its own defaults otherwise.
# Hardware: a CPU with 4 GB of memory.
name: distillation
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

source:
  lab: clinic # or path: data/clinic.jsonl, or hub: {id: org/name}, or sql: {query: ..., tables: ...}
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

sources:
  general: # prompts outside the domain, for what is called back on them
    path: specs/lab_general.jsonl

train:
  data: source
  seeds: [0, 1, 2]
  select: {check: last_word}
  defaults: {learning_rate: 8e-4, epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, lora: false}
  methods:
    sft: {method: sft}
    raft: {method: raft, teacher_prompt: &known "Known: {{ response }}\n{{ question }}"}
    raft_gradient: {method: raft, teacher_prompt: *known, balance: gradient}
    acopd: {method: acopd, teacher_prompt: *known}
    sdft: {method: sdft, preset: released, teacher_prompt: *known}
    sdft_paper: {method: sdft, teacher_prompt: *known, preset: paper}
    opsd: {method: opsd, teacher_prompt: *known}
    sdpo: {method: sdpo, check: last_word, rollouts: 4}
    gkd: {method: gkd, teacher_prompt: *known}
    gkd_larger: {method: gkd, teacher_prompt: *known, teacher: {model: lab-large}} # another model of the same tokenizer
    offline_distill: {method: offline_distill, teacher_prompt: *known}
    opd: {method: opd, teacher_prompt: *known}
    reinvoke: {method: reinvoke, prompts: general, second_learning_rate: 8e-4}

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
