# Run: refinery run specs/judged.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Many drafts, and all the ways to settle on one: a choice by likelihood (GRAPE, arXiv:2502.04194), by nearness to the
# reference, by variety or by length; grading by a rubric; and the fusion rules beside RAFT's rounds (arXiv:2606.00147,
# Eq 4): pick among texts, the rewrite's reasoning with the reference's final answer, a template. Compare any two of them:
#   refinery diagnose specs/judged.yaml --steps likeliest nearest
#   refinery label specs/judged.yaml likeliest
#
# The shipped small model cannot grade: as a judge its score is unknown, so graded keeps every row with no_judge_score,
# and by_verdict, which needs a YES, lets no row through. On a real model set `model`, `models` (a judge of another
# family than the writer's) and `source`, delete the lines marked "lab", and give graded a min_score.
# Hardware: a CPU with 4 GB of memory.
name: judged
model: lab

models:
  self: {backend: transformers, model: lab}
  judge: {backend: transformers, model: lab}

source:
  path: specs/lab_mixed.jsonl
  split: {validation: 0, test: 0}

graph:
  own: {op: generate, from: source, into: meta.own, max_tokens: 96} # what the model would say unaided, as a column
  drafts:
    op: rewrite
    from: own
    prompt: "Known: {{ answer }}\n{{ question }}" # lab
    samples: 4
    temperature: 1.0
    max_tokens: 96 # lab
  right: {op: check_answer, from: drafts, kind: last_word, of: "{{ key }}"}

  # Preference pairs: a right draft and a wrong one.
  preferred: {op: pairs, from: right}

  # Choices among the candidates.
  likeliest: {op: select, from: right, by: likelihood, model: self}
  nearest: {op: select, from: right, by: similarity}
  varied: {op: select, from: right, by: diversity, keep: 2}
  shortest: {op: select, from: right, by: length, prefer: shortest}

  # Models as judges.
  graded: {op: judge, from: likeliest, judges: [judge], max_tokens: 64}
  by_verdict: {op: check_answer, from: likeliest, kind: judge, model: judge, max_tokens: 64}

  # One answer out of two.
  picked: {op: fuse, from: right, rule: pick, by: likelihood, among: reference_and_candidates}
  joined_up: {op: fuse, from: likeliest, rule: concatenate, cut: nothing, of: "{{ key }}", text: "{{ reasoning }} So: {{ final }}"}
  written: {op: fuse, from: likeliest, rule: template, text: "{{ rewrite }} (By itself it said: {{ own }})"}
  merged:
    op: fuse
    from: likeliest
    prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them." # lab
    rounds: 2
    check: last_word # lab
    of: "{{ key }}"
    verify: null # lab: the check of facts does not know the made-up words
    max_tokens: 96 # lab

limits: {failed: 1} # lab: a judge that knows nothing fails by nature

report: {sections: [funnel, diagnostics, examples, provenance]}
