# Run: refinery run specs/ssr.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Self-Synthesized Rehearsal (arXiv:2403.01244): where the old training data are not at hand, the model makes instances
# after a few examples of them, the latest model answers, clusters of embeddings choose among them, and what is chosen is
# mixed into the new data: here a fifth of the rows.
#
# The examples come from lab_mixed.jsonl, the new data are a domain of the lab. The shipped small model goes on with
# words of its vocabulary in no order (see magpie.yaml), hence the temperature. On a real model set `model`,
# `models.self`, `source` and `sources`, and delete the lines marked "lab".
# Hardware: a CPU with 4 GB of memory.
name: ssr
model: lab

models:
  self: {backend: transformers, model: lab}

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  limit: 60 # lab
  split: {validation: 0, test: 0}
sources:
  old: {path: specs/lab_mixed.jsonl}

graph:
  rehearsal:
    op: synthesize
    from: old
    kind: rehearsal
    n: 15
    shots: 2
    clusters: 4
    temperature: 3.0 # lab; default 1.0
    top_p: 1.0 # lab
    min_words: 2 # lab
    max_tries: 150
    question_tokens: 48
    max_tokens: 96
  mixed: {op: mix, from: [source, rehearsal], share: 0.2, short: take_all}

report: {sections: [funnel, examples, provenance]}
