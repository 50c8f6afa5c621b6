# Run: refinery run specs/self_sft.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Self-SFT (Retaining by Doing, arXiv:2510.18874): supervised fine-tuning on answers that the model itself gave and that
# a check found right; rows that it never gets right are left out. The method is `sft` on a step's rows: only they are
# special. Beside it the same with the references, and with both (its own answer where it has a right one).
#
# On a real model: set `model` and `source`, and delete the lines marked "lab". lab_mixed.jsonl: see s3ft.yaml.
# Hardware: a CPU with 4 GB of memory.
name: self_sft
model: lab

source:
  path: specs/lab_mixed.jsonl
  split: {validation: 0, test: 0.3}

graph:
  own: {op: demonstrate, from: source, tries: 8, check: last_word, of: "{{ key }}", max_tokens: 96, fallback: drop}
  own_or_reference: {op: self_first, from: source, preset: selective_self_rehearsal, check: last_word, of: "{{ key }}", max_tokens: 96}

train:
  seeds: [0, 1, 2]
  select: {check: last_word, of: "{{ key }}"} # how an answer to a held-out row is judged
  defaults: {learning_rate: 8e-4, epochs: 2, batch_size: 16, max_length: 256} # lab; the paper: 5e-5 to 1e-4, batch 256
  methods:
    sft: {method: sft, data: source}
    self_sft: {method: sft, data: own}
    self_or_reference: {method: sft, data: own_or_reference}

evaluate:
  domain: [heldout]
  general: [lab_format, lab_spelling, lab_choice] # lab; or [ifeval]
  max_tokens: 96
