# Run: refinery run specs/continual.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Two domains learnt one after the other: every method goes through the stages in order, each beginning at the weights
# of the one before. What each stage left is evaluated on everything, as method@stage in the store's scores.
# Hardware: a CPU with 4 GB of memory.
name: continual
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

source: {lab: clinic, split: {train: 1.0}} # the benchmarks below are the test

sources:
  second: {lab: workshop}
  general: {path: specs/lab_general.jsonl}

train:
  seeds: [0, 1, 2]
  defaults: {learning_rate: 8e-4, epochs: 5, batch_size: 16, max_length: 256}
  stages:
    - {name: first, data: source}
    - {name: second, data: second}
  methods:
    sft: {method: sft}
    replay: {method: sft_replay, replay: earlier} # rows of the stages before
    ewc: {method: ewc, prompts: general, mu: 1, max_completion_length: 64} # lab: at 10 it learns nothing
    lwf: {method: lwf, prompts: general, max_completion_length: 64}

evaluate:
  domain: [lab_clinic, lab_workshop]
  general: [lab_facts, lab_sums, lab_choice]
  max_tokens: 96
