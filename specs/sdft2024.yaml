# Run: refinery run specs/sdft2024.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Self-distillation (Yang et al., arXiv:2402.13669): the model rewrites each answer, and the rewrite stays where it gives
# the reference's answer and gives nothing away. The paper has one template for a data set; here the two of them run as
# branches, a join lays what each let through side by side, and the text that the model finds likelier wins.
#
# On a real model: set `model`, `models.self` and `source`. The presets' prompts work on the shipped small model as they
# are (nine rewrites of ten agree). For worked arithmetic take preset: sdft2024_gsm8k, kind: number.
# Hardware: a CPU with 4 GB of memory.
name: sdft2024
model: lab

models:
  self: {backend: transformers, model: lab}

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  limit: 120 # lab
  split: {validation: 0, test: 0}

graph:
  using: {op: rewrite, from: source, preset: sdft2024_using, max_tokens: 96}
  using_agrees: {op: check_answer, from: using, kind: last_word}
  refer: {op: rewrite, from: source, preset: sdft2024_refer, max_tokens: 96}
  refer_agrees: {op: check_answer, from: refer, kind: last_word}
  both: {op: join, from: [using_agrees, refer_agrees]} # a branch that fell back offers nothing
  chosen: {op: select, from: both, by: likelihood, model: self}

report: {sections: [funnel, diagnostics, examples, provenance]}
