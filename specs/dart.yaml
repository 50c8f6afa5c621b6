# Run: refinery run specs/dart.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# DART (arXiv:2605.26924): a mapper is trained by RL to write demonstrations that the model would rather say
# itself, then writes the data, each checked and else left as it was; SFT learns them. Beside it SFT on the raw data, and
# on what the same prompt gives without the training of a mapper.
#
# On a real model delete what is marked "lab": presets and defaults are then those of the method. Say with `check` and
# `of` how an answer is found (kind boxed for mathematics).
# Hardware: a CPU with 4 GB of memory.
name: dart
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

source:
  lab: clinic # or path: data/clinic.jsonl, or hub: {id: org/name}, or sql: {query: ..., tables: ...}
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

rewriters:
  mapper:
    method: dart
    epochs: 1
    data: source
    check: last_word
    of: "{{ key }}"
    prompt: &asks "{{ question }}\nReference: {{ answer }}\nSay it in your own words." # lab
    leak_cost: 1.0 # lab: by default only for worked answers
    length_cost: 0.5 # lab
    min_reasoning: 4 # lab: tokens before the answer; 16 where solutions are worked out
    batch_size: 8 # lab
    max_steps: 30 # lab
    learning_rate: 1e-4 # lab
    max_length: 256 # lab
    max_completion_length: 48 # lab

graph:
  mapped: # four rewrites by the mapper, once it is trained
    op: rewrite
    from: source
    model: mapper
    preset: dart
    prompt: *asks # lab
    max_tokens: 48 # lab
  verified: {op: check_answer, from: mapped, kind: last_word, of: "{{ key }}"} # else the raw demonstration
  dart: {op: select, from: verified, by: likelihood, model: self} # of those that are right, the most likely

  asked: # the same without training
    op: rewrite
    from: source
    model: self
    preset: dart
    prompt: *asks # lab
    max_tokens: 48 # lab
  right: {op: check_answer, from: asked, kind: last_word, of: "{{ key }}"}
  prompted: {op: select, from: right, by: likelihood, model: self}

train:
  data: dart
  seeds: [0]
  select: {check: last_word}
  defaults: {learning_rate: 8e-4, epochs: 10, batch_size: 16, max_length: 256} # lab
  methods:
    sft_raw: {method: sft, data: source}
    sft_prompted: {method: sft, data: prompted}
    sft_dart: {method: sft}

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_raw
