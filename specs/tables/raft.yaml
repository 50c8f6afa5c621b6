# Run: refinery run specs/tables/raft.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# RAFT taken apart: raw or fused data with plain fine-tuning, plain KL or answer-conditioned distillation; what the
# teacher is shown; tail and K; temperature, decay against fixed weights, and the gate of the data.
# `python -m tests.bench.lab_tables raft` runs it in pieces.
name: table_raft
seed: 0
model: lab

source:
  lab: clinic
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
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.8} # Eqs 2 and 3
  agrees: {op: check_answer, from: close, kind: last_word} # a cosine does not see a wrong word
  fused: # Eq 4: the reference's facts in the model's style
    op: fuse
    from: agrees
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them."
    max_tokens: 96
  wide: {op: semantic_filter, from: rewritten, min_cosine: 0.6}
  wide_agrees: {op: check_answer, from: wide, kind: last_word}
  wide_fused: {op: fuse, from: wide_agrees, preset: raft, prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them.", max_tokens: 96}
  narrow: {op: semantic_filter, from: rewritten, min_cosine: 0.9}
  narrow_agrees: {op: check_answer, from: narrow, kind: last_word}
  narrow_fused: {op: fuse, from: narrow_agrees, preset: raft, prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them.", max_tokens: 96}

train:
  data: fused
  seeds: [0, 1, 2, 3, 4]
  select: {check: last_word}
  gate: off
  defaults: {learning_rate: 4e-4, epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, probe_every: 1000000, drift_prompts: null}
  methods:
    # data x loss
    sft_raw: {method: sft, data: source}
    sft_fused: {method: sft}
    kl_raw: {method: raft, data: source, teacher_prompt: null}
    kl_fused: {method: raft, teacher_prompt: null}
    raft_raw: {method: raft, data: source, teacher_prompt: &known "Known: {{ response }}\n{{ question }}"}
    raft: {method: raft, teacher_prompt: *known}
    # what the teacher is shown (null and the fused answer are above)
    shown_hint: {method: raft, teacher_prompt: "Think of what you know of this.\n{{ question }}"}
    shown_shuffled: {method: raft, teacher_prompt: *known, teacher_shuffle: true}
    shown_raw: {method: raft, teacher_prompt: "Known: {{ answer }}\n{{ question }}"}
    shown_rewrite: {method: raft, teacher_prompt: *known, data: agrees}
    # tail and K
    k8_renorm: {method: raft, teacher_prompt: *known, top_k: 8}
    k64_renorm: {method: raft, teacher_prompt: *known, top_k: 64}
    k8_bucket: {method: raft, teacher_prompt: *known, top_k: 8, tail: bucket}
    k64_bucket: {method: raft, teacher_prompt: *known, top_k: 64, tail: bucket}
    k512_bucket: {method: raft, teacher_prompt: *known, tail: bucket}
    # temperature
    t1: {method: raft, teacher_prompt: *known, temperature: 1}
    t2: {method: raft, teacher_prompt: *known, temperature: 2}
    # weight of the two terms
    decay_0.5: {method: raft, teacher_prompt: *known, balance_decay: 0.5}
    decay_0.99: {method: raft, teacher_prompt: *known, balance_decay: 0.99}
    fixed_0.1: {method: raft, teacher_prompt: *known, balance: 0.1}
    fixed_1: {method: raft, teacher_prompt: *known, balance: 1.0}
    fixed_10: {method: raft, teacher_prompt: *known, balance: 10.0}
    # what the teacher is shown, at that fixed weight: a blind one has nothing to say at first, and the averaged weight
    # then grows until nothing is learnt
    kl_raw_1: {method: raft, data: source, teacher_prompt: null, balance: 1.0}
    kl_fused_1: {method: raft, teacher_prompt: null, balance: 1.0}
    shuffled_1: {method: raft, teacher_prompt: *known, teacher_shuffle: true, balance: 1.0}
    # the gate of the data
    gate_0.6: {method: raft, teacher_prompt: *known, data: wide_fused}
    gate_0.9: {method: raft, teacher_prompt: *known, data: narrow_fused}

evaluate:
  domain: [lab_clinic, lab_clinic_unseen]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_raw
