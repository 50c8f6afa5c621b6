# Run: refinery run specs/tables/working.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# A model that shows its reasoning, trained on bare answers (SDFT, arXiv:2601.19897, section 5): the lab's base adds digit
# by digit and is nearly always right; the rows hold results alone. Does it keep its reasoning, its length and its
# accuracy? `greedy` is one answer an item; `sampled` is sixteen at temperature 1 and top_p 0.95, for pass@k.
# `python -m tests.bench.lab_tables working` runs it in pieces.
#
# There is nothing to be gained here, and the gate says so: the base is right without being shown the answer. RAFT's
# first stage cannot rewrite sums on this model, so raft has the raw rows.
name: table_working
seed: 0
model: lab

source:
  path: specs/tables/data/sums.jsonl
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3}

train:
  data: source
  seeds: [0, 1, 2]
  select: {check: number}
  gate: {rows: 64}
  defaults: {learning_rate: 4e-4, epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, probe_every: 1000000, drift_prompts: null}
  methods:
    sft: {method: sft}
    sdft_paper: {method: sdft, preset: paper, teacher_prompt: &known "Known: {{ response }}\n{{ question }}"}
    sdft_released: {method: sdft, teacher_prompt: *known, preset: released, epochs: 10}
    raft: {method: raft, teacher_prompt: *known}

evaluate:
  own:
    greedy: &sums {path: specs/tables/data/sums_test.jsonl, prompt: "{{ question }}", answer: "{{ answer }}", check: number}
    sampled: *sums
  samples: {sampled: 16}
  domain: [greedy, sampled]
  general: [lab_format, lab_facts, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
