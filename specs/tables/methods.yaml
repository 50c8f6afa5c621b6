# Run: refinery run specs/tables/methods.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# All methods beside those of the main table, on one domain, on the main table's grid: other losses, rehearsal, pulls to
# the weights or words before, changes of finished weights, others' and own answers, and every way to distil along
# rollouts. `python -m tests.bench.lab_tables methods` runs it in pieces, one method and seed each.
#
# The lab's base is never right on a domain unaided. So its own correct samples exist only where it is shown the answer
# (self_sft), sdpo learns from feedback that names the answer, and grpo, which would never be rewarded, is in
# reinforced.yaml: from a short start.
name: table_methods
seed: 0
model: lab

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

sources:
  general: {path: specs/tables/data/general.jsonl, split: {train: 1.0}} # no test item, and none of a domain

allow_unchecked: true # `taught` is the control that learns whatever the teacher writes
graph:
  own: {op: generate, from: general, max_tokens: 96} # what the model says to general questions
  taught: {op: rewrite, from: source, model: self, prompt: &known "Known: {{ response }}\n{{ question }}", max_tokens: 64} # the teacher's own words
  correct: # the model's own right answers; rows without one are left out
    op: demonstrate
    from: source
    show_answer: true
    prompt: "{{ question }}\nReference: {{ answer }}\nSay it in your own words."
    tries: 4
    check: last_word
    of: "{{ key }}"
    max_tokens: 64
    fallback: drop
  rewritten: # RAFT's data, as in main.yaml
    op: rewrite
    from: source
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nSay it in your own words."
    samples: 4
    max_tokens: 96
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.8}
  agrees: {op: check_answer, from: close, kind: last_word}
  fused:
    op: fuse
    from: agrees
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them."
    max_tokens: 96

train:
  data: source
  seeds: [0, 1, 2]
  tune: {learning_rate: [2e-4, 4e-4, 8e-4]}
  select: {check: last_word, max_drift: null} # by validation alone, as in the papers
  gate: off
  defaults: {epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, lora: false, probe_every: 1000000, drift_prompts: null}
  methods:
    sft: {method: sft}
    # other losses on the same targets
    dft: {method: dft}
    gem: {method: gem}
    cpt: {method: cpt}
    # rehearsal
    sft_replay: {method: sft_replay, replay: own, ratio: 0.1}
    mssr: {method: mssr, replay: own}
    # pulls towards what was before
    l2sp: {method: l2sp, mu: 0.01}
    ewc: {method: ewc, prompts: general, mu: 1} # at 10 it learns nothing here
    lwf: {method: lwf, prompts: general, mu: 1}
    # finished weights, changed: the tuned rate is that of the fine-tuning they are made of
    fapm: {method: fapm, keep: 0.1}
    wise_ft: {method: wise_ft, coefficient: 0.5}
    # other targets
    sft_from_teacher: {method: sft, data: taught}
    self_sft: {method: sft, data: correct}
    # along rollouts
    acopd: {method: acopd, data: fused, teacher_prompt: *known}
    opd: {method: opd, teacher_prompt: *known}
    gkd: {method: gkd, teacher_prompt: *known}
    opsd: {method: opsd, teacher_prompt: *known}
    sdpo: # four attempts a prompt; feedback names the answer where an attempt is wrong
      method: sdpo
      check: last_word
      rollouts: 4
      feedback: "{{ '' if correct else answer }}"
      teacher_prompt: "Known: {{ feedback or solution }}\n{{ question }}"
    offline_distill: {method: offline_distill, data: taught, teacher_prompt: "Known: {{ answer }}\n{{ question }}"}

evaluate:
  domain: [lab_clinic, lab_clinic_unseen]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
