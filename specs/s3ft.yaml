# Run: refinery run specs/s3ft.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Selective self-to-supervised fine-tuning (S3FT, arXiv:2502.08130): where the model's own answer is right it becomes the
# supervision, else a paraphrase of the reference, else the reference itself. A second branch is Selective Self-Rehearsal
# (arXiv:2409.04787): the model's own answer or the reference, nothing between.
#
# lab_mixed.jsonl holds sums and facts, which the shipped small model knows, and rows of a domain that it does not, so
# that every stage has something to do. On a real model: set `model`, `models.self` and `source`, delete the lines marked
# "lab", and let a judge accept where no rule on text can: judge: {model: self}.
# Hardware: a CPU with 4 GB of memory.
name: s3ft
model: lab

models:
  self: {backend: transformers, model: lab}

source:
  path: specs/lab_mixed.jsonl
  split: {validation: 0, test: 0}

graph:
  s3ft:
    op: self_first
    from: source
    preset: s3ft
    paraphrase_prompt: "{{ question }}\nReference: {{ answer }}\nSay it in your own words." # lab
    check: last_word
    of: "{{ key }}" # a column that holds the bare answer; without one "{{ answer }}"
    max_tokens: 96 # lab
  rehearsed: {op: self_first, from: source, preset: selective_self_rehearsal, check: last_word, of: "{{ key }}", max_tokens: 96}

report: {sections: [funnel, diagnostics, examples, provenance]}
