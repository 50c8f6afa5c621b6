# Run: refinery run specs/mind_the_gap.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Mind the Gap (arXiv:2509.15157): rows whose question the model can answer unaided are trained on in its own words;
# for the others it digests the reference and tells it anew; what is still wrong keeps the reference. Every text must
# pass a check of its answer. The paper's number of samples is not public; the preset draws four.
#
# On a real model: set `model`, `models.self` and `source`, and delete the lines marked "lab". lab_mixed.jsonl: see
# s3ft.yaml.
# Hardware: a CPU with 4 GB of memory.
name: mind_the_gap
model: lab

models:
  self: {backend: transformers, model: lab}

source:
  path: specs/lab_mixed.jsonl
  split: {validation: 0, test: 0}

graph:
  worked: # a branch for comparison: one sample, which must also keep its reasoning, true equations and its unit
    op: self_first
    from: source
    preset: worked
    guided_prompt: "Known: {{ answer }}\n{{ question }}" # lab
    check: last_word
    of: "{{ key }}"
    trial: null # lab
    max_tokens: 96 # lab
  closer:
    op: self_first
    from: source
    preset: mind_the_gap
    guided_prompt: "Known: {{ answer }}\n{{ question }}" # lab
    check: last_word
    of: "{{ key }}"
    max_tokens: 96 # lab
  likeliest: {op: select, from: closer, by: likelihood, model: self} # of several right ones

report: {sections: [funnel, diagnostics, examples, provenance]}
