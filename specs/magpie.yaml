# Run: refinery run specs/magpie.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Magpie (arXiv:2406.08464): an instruction-tuned model is given its chat template up to where a user's words begin; it
# writes those itself and then answers them. So it makes data of the kind that it was tuned on, to rehearse beside yours.
# The model that writes runs in this process, or on a server: then its entry names the `tokenizer`, whose chat template
# servers do not show.
#
# Of the shipped small models the largest was trained on the user's words too; the others know none. On a real model set
# `model` and `models.self`.
# Hardware: a CPU with 4 GB of memory.
name: magpie
model: lab-large

models:
  self: {backend: transformers, model: lab-large}

source:
  path: specs/lab_mixed.jsonl # rows near to which no question may lie
  split: {validation: 0, test: 0}

graph:
  made:
    op: synthesize
    from: source
    kind: magpie
    n: 12
    max_tries: 150
    question_tokens: 48
    max_tokens: 96
  sane: {op: length_filter, from: made, unit: tokens, model: self, min: 2, max: 64, fallback: drop}

report: {sections: [funnel, examples, provenance]}
