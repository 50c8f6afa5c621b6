# Run: refinery run specs/keep_general.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# A learning rate chosen by both sides: of those that learn the domain about equally well, the one that keeps most of
# everything else. The report shows every rate with both scores.
# Hardware: a CPU with 4 GB of memory.
name: keep_general
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

source:
  lab: clinic # or path: data/clinic.jsonl, or hub: {id: org/name}, or sql: {query: ..., tables: ...}
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

train:
  data: source
  tune: {learning_rate: [4e-4, 8e-4, 1.6e-3], stop_after: [0.5, 1]} # each rate half-way too
  select:
    check: last_word # how an answer to a validation row is judged
    keep: general # a quarter of the general items chooses and is left out of the final scores
    within: 0.03 # the accuracy that may be given up for it
  defaults: {epochs: 10, batch_size: 16, max_length: 256}
  methods:
    sft: {method: sft}

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96
