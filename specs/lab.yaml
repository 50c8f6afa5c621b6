# Run: refinery run specs/lab.yaml
# yaml-language-server: $schema=refinery.schema.json
# The shipped small model, a made-up domain, and three ways of training on it, in minutes on two cores.
# Hardware: a CPU with 4 GB of memory.
name: lab
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

models: # who writes text; every step names one
  self: {backend: transformers, model: lab}

source:
  lab: clinic # or path: data/clinic.jsonl, or hub: {id: org/name}, or sql: {query: ..., tables: ...}
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

graph:
  rewritten: # RAFT's Eq 1: the model answers again, in the light of the reference
    op: rewrite
    from: source
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nSay it in your own words."
    samples: 4
    max_tokens: 96
  close: # Eqs 2 and 3: what does not mean the same falls back to the reference
    op: semantic_filter
    from: rewritten
    min_cosine: 0.8
  agrees: # a cosine does not see a wrong word; the rule of plain text does
    op: check_answer
    from: close
    kind: last_word
  fused: # Eq 4: the reference's facts in the model's style
    op: fuse
    from: agrees
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them."
    max_tokens: 96

train:
  data: fused
  seeds: [0, 1, 2]
  select: {check: last_word} # how an answer to a validation row is judged
  defaults: {learning_rate: 8e-4, epochs: 10, batch_size: 16, max_length: 256}
  methods:
    sft_raw: {method: sft, data: source}
    sft_fused: {method: sft}
    raft:
      method: raft
      top_k: 512
      temperature: 1.5
      balance_decay: 0.9
      teacher_prompt: "Known: {{ response }}\n{{ question }}"
      max_completion_length: 64

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_raw
