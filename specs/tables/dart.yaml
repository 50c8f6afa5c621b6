# Run: refinery run specs/tables/dart.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# DART (arXiv:2605.26924) against what its training must beat, at equal volume: as many optimiser steps of the same batch
# on every set of rows. The untrained mapper, the most likely of as many samples without training, rows that lie far from
# the model's own words left out, raw rows beside their paraphrases, and the model's own right answers. GRPO on the model
# itself is in reinforced.yaml. `python -m tests.bench.lab_tables dart` runs it in pieces; each piece has a seed of its
# own for the mapper's training and all sampling, and counts every token that it generates.
#
# self_sft: the base is right unaided on no row of a domain, so all of its rows fall back and are the raw ones.
name: table_dart
seed: 0
model: lab

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case, seed: 0} # the benchmarks below are the test

rewriters:
  public: &mapper
    method: dart
    epochs: 1
    data: source
    check: last_word
    of: "{{ key }}"
    prompt: &asks "{{ question }}\nReference: {{ answer }}\nSay it in your own words."
    alignment_weight: 1.0
    leak_cost: 1.0
    length_cost: 0.5
    min_reasoning: 4
    batch_size: 8
    max_steps: 30
    learning_rate: 1e-4
    max_length: 256
    max_completion_length: 48
    save_every: 10
  robust: {<<: *mapper, preset: dart_robust, alignment_weight: 0.5, leak_cost: 0.5}

graph:
  prompt_only: {op: rewrite, from: source, model: self, preset: dart, samples: 1, prompt: *asks, max_tokens: 48}
  prompted: {op: check_answer, from: prompt_only, kind: last_word, of: "{{ key }}"} # else the raw demonstration

  several: {op: rewrite, from: source, model: self, preset: dart, prompt: *asks, max_tokens: 48}
  several_right: {op: check_answer, from: several, kind: last_word, of: "{{ key }}"}
  best_of_n: {op: select, from: several_right, by: likelihood, model: self}

  mapped: {op: rewrite, from: source, model: public, preset: dart, prompt: *asks, max_tokens: 48}
  mapped_right: {op: check_answer, from: mapped, kind: last_word, of: "{{ key }}"}
  dart: {op: select, from: mapped_right, by: likelihood, model: self}

  mapped_robust: {op: rewrite, from: source, model: robust, preset: dart, prompt: *asks, max_tokens: 48}
  mapped_robust_right: {op: check_answer, from: mapped_robust, kind: last_word, of: "{{ key }}"}
  dart_robust: {op: select, from: mapped_robust_right, by: likelihood, model: self}

  beside: {op: join, from: [source, prompted], candidates: [], columns: {said: "{{ branches.prompted.response }}"}}
  filtered: {op: semantic_filter, from: beside, against: "{{ said }}", min_quantile: 0.25, fallback: drop}
  augmented: {op: mix, from: [source, prompted]}
  own: {op: demonstrate, from: source, tries: 4, check: last_word, of: "{{ key }}", max_tokens: 48}

train:
  data: source
  seeds: [0, 1, 2]
  select: {check: last_word}
  gate: off
  defaults: {learning_rate: 4e-4, epochs: 40, max_steps: 189, batch_size: 16, max_length: 256, probe_every: 1000000, drift_prompts: null}
  methods:
    sft_raw: {method: sft}
    prompted: {method: sft, data: prompted}
    best_of_n: {method: sft, data: best_of_n}
    filtered: {method: sft, data: filtered}
    augmented: {method: sft, data: augmented}
    self_sft: {method: sft, data: own}
    dart_public: {method: sft, data: dart}
    dart_robust: {method: sft, data: dart_robust}

evaluate:
  domain: [lab_clinic, lab_clinic_unseen]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_raw
