# Run: refinery run specs/contexts.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# What must the teacher see? RAFT with one thing changed: the context of its teacher, from nothing over another row's
# answer (a placebo) to the fused one. If context is what works, preservation and domain accuracy rise down the list.
# Hardware: a CPU with 4 GB of memory.
name: contexts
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
  select: {check: last_word}
  defaults: {learning_rate: 8e-4, epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64}
  methods:
    sft_fused: {method: sft}
    none: {method: raft, teacher_prompt: null}
    hint: {method: raft, teacher_prompt: "Think of what you know of this.\n{{ question }}"}
    shuffled: {method: raft, teacher_prompt: "Known: {{ response }}\n{{ question }}", teacher_shuffle: true}
    raw: {method: raft, teacher_prompt: "Known: {{ answer }}\n{{ question }}"}
    rewrite: {method: raft, teacher_prompt: "Known: {{ response }}\n{{ question }}", data: agrees} # learns from it too
    fused: {method: raft, teacher_prompt: "Known: {{ response }}\n{{ question }}"}

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_fused
