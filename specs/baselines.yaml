# Run: refinery run specs/baselines.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# What a method against forgetting is measured by: other losses (dft, gem), rehearsal (sft_replay, mssr), pulls towards
# the weights before (l2sp, ewc) or towards what the model said (lwf), and changes of finished weights (wise_ft, fapm),
# all on the same rows. `refinery train specs/baselines.yaml --plan` shows what each takes.
#
# General rows are the model's own answers to general questions; where you have good general answers, name their source
# in `replay` instead of `own`.
# Hardware: a CPU with 4 GB of memory.
name: baselines
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

source:
  lab: clinic # or path: data/clinic.jsonl, or hub: {id: org/name}, or sql: {query: ..., tables: ...}
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

sources:
  general: {path: specs/lab_general.jsonl}

graph:
  own: {op: generate, from: general, max_tokens: 96}

train:
  data: source
  seeds: [0, 1, 2]
  select: {check: last_word}
  defaults: {learning_rate: 8e-4, epochs: 10, batch_size: 16, max_length: 256, probe_every: 50, probe_prompts: general}
  methods:
    sft: {method: sft}
    dft: {method: dft}
    gem: {method: gem, beta: 0.7}
    sft_replay: {method: sft_replay, replay: own, ratio: 0.1}
    mssr: {method: mssr, replay: own}
    l2sp: {method: l2sp, mu: 0.01}
    ewc: {method: ewc, prompts: general, mu: 1, max_completion_length: 64} # lab: at 10 it learns nothing
    lwf: {method: lwf, prompts: general, mu: 1, max_completion_length: 64}
    wise_ft_half: {method: wise_ft, coefficient: 0.5} # of the weights of `sft`: nothing is trained again
    fapm: {method: fapm, keep: 0.1}

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
