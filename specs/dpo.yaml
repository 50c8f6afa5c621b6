# Run: refinery run specs/dpo.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Preference pairs and DPO, from judged candidates to a checkpoint: several drafts of each answer, a rule that tells the
# right ones from the wrong ones, a pair of each, and DPO next to SFT on the preferred drafts, from the same short start.
#   refinery export specs/dpo.yaml pairs --pairs --to pairs.jsonl    # for other trainers
#
# On a real model delete what is marked "lab"; `judge` in place of check_answer prefers by grades.
# Hardware: a CPU with 4 GB of memory.
name: dpo
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

source:
  lab: clinic # or path: data/clinic.jsonl, or hub: {id: org/name}, or sql: {query: ..., tables: ...}
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

graph:
  drafts:
    op: rewrite
    from: source
    prompt: "Known: {{ answer }}\n{{ question }}" # lab
    samples: 8
    temperature: 2.0 # lab: it is seldom wrong below
    top_p: 1.0
    max_tokens: 64 # lab
  right: {op: check_answer, from: drafts, kind: last_word, of: "{{ key }}"}
  pairs: {op: pairs, from: right}

train:
  data: pairs
  seeds: [0]
  select: {check: last_word}
  defaults: {batch_size: 16, max_length: 256}
  stages:
    - {name: start, data: source, method: sft}
    - {name: on, data: pairs}
  methods:
    sft: {method: sft, learning_rate: 8e-4, epochs: 4} # lab: the learning rate
    dpo: {method: dpo, learning_rate: 5e-5, epochs: 2} # lab; 1e-6 on a real model

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
