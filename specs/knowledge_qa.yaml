# Run: refinery run specs/knowledge_qa.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Texts to question-answer pairs, direct ones (a sentence says it) and indirect ones (it follows from several), as in the
# knowledge experiment of SDFT (arXiv:2601.19897): questions asked twice go, a share is held out by article, and the
# rest is written to a file.
#
# `lab-asker` is the shipped small model, taught to ask about texts of its made-up world by a prompt of its own: proper
# questions, and two answers in three wrong. On a real model set `model` and `models.self`, and take out the lines marked
# "lab". Your own texts: a column with a title and one with the text (specs/articles.jsonl has some).
# Hardware: a CPU with 4 GB of memory.
name: knowledge_qa
model: lab

models:
  self: {backend: transformers, model: lab-asker}

source:
  path: specs/lab_articles.jsonl
  prompt: "What do you know about this: {{ title }}?"
  answer: "{{ text }}"
  split: {validation: 0, test: 0}

graph:
  asked:
    op: questions
    from: source
    text: "{{ text }}"
    kinds: [direct, indirect]
    n: 2
    prompt: "{{ article }}\nWrite {{ n }} {{ kind }} questions." # lab
    form: lines # lab
    max_tokens: 200 # lab
  supported: # the answer follows from its article
    op: support_filter
    from: asked
    passage: "{{ text }}"
    cross_encoder: null # lab
  distinct: {op: deduplicate, from: supported, of: "{{ question }} {{ answer }}", min_cosine: 0.95}
  held: {op: split, from: distinct, test: 0.25, by: title}
  written: {op: export, from: held, to: runs/knowledge_qa/pairs.jsonl}

report: {sections: [funnel, diagnostics, examples, provenance]}
