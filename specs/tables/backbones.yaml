# Run: refinery run specs/tables/backbones.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# Three backbones by five domains: does refining and RAFT help a smaller and a larger base as it helps the middle one?
# Every combination is a point with its own scores and report, side by side in runs/table_backbones/matrix.csv. A point
# that was cut short goes on when the command is given again; `refinery train specs/tables/backbones.yaml --plan` shows
# what is complete. The learning rate is the same everywhere, not tuned for each size.
# `python -m tests.bench.lab_tables backbones` runs it in pieces, each point in a store of its own.
name: table_backbones
seed: 0
model: lab

sources:
  clinic: &rows
    lab: clinic
    prompt: "{{ question }}"
    answer: "{{ answer }}"
    split: {train: 0.7, test: 0.3, by: case} # a matrix does not vary benchmarks, so each point is judged on its own rows
  workshop: {<<: *rows, lab: workshop}
  harbor: {<<: *rows, lab: harbor}
  archive: {<<: *rows, lab: archive}
  market: {<<: *rows, lab: market}

matrix:
  model: [lab-small, lab, lab-large]
  source: [clinic, workshop, harbor, archive, market]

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
  seeds: [0, 1, 2]
  select: {check: last_word}
  gate: off
  defaults: {learning_rate: 4e-4, epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, probe_every: 1000000, drift_prompts: null}
  methods:
    sft_raw: {method: sft, data: source}
    raft: {method: raft, teacher_prompt: "Known: {{ response }}\n{{ question }}"}

evaluate:
  domain: [heldout]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_raw
