# Run: refinery run specs/tables/knowledge.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# New facts out of articles (SDFT, arXiv:2601.19897): the articles alone (cpt), questions and answers (sft), or a teacher
# that is shown the article, the answer or both (sdft). Direct questions are answered by one entry of an article, counted
# strictly (lab_clinic: the answer ends in the right word) and leniently (`lenient`: the word is there); indirect ones
# (lab_clinic_unseen) by no entry, but by the rule that all of them follow. The ceilings are the base with a perfect
# retriever, which finds the article or the very entry. `python -m tests.bench.lab_tables knowledge` runs it in pieces.
name: table_knowledge
seed: 0
model: lab

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

sources:
  articles: {path: specs/tables/data/articles.jsonl, prompt: "{{ title }}", answer: "{{ text }}", split: {train: 1.0}}

graph:
  read: # each question with the article that answers it
    op: sql
    from: [source, articles]
    query: >-
      SELECT source.id, articles.text AS article FROM source
      JOIN articles ON source."case" LIKE '%-' || articles.thing || '/%'

train:
  data: read
  seeds: [0, 1, 2]
  select: {check: last_word}
  gate: {rows: 64}
  defaults: {learning_rate: 4e-4, epochs: 10, batch_size: 16, max_length: 256, max_completion_length: 64, probe_every: 1000000, drift_prompts: null}
  methods:
    sft: {method: sft}
    cpt: {method: cpt, data: articles, text: "{{ text }}", batch_size: 8, epochs: 190, probe_prompts: read} # as many steps as the others
    sdft_text: {method: sdft, preset: released, epochs: 10, teacher_prompt: "Known: {{ article }}\n{{ question }}"}
    sdft_answer: {method: sdft, preset: released, epochs: 10, teacher_prompt: "Known: {{ answer }}\n{{ question }}"}
    sdft_both: {method: sdft, preset: released, epochs: 10, teacher_prompt: &both "Known: {{ article }} {{ answer }}\n{{ question }}"}
    sdft_both_paper: {method: sdft, preset: paper, teacher_prompt: *both}

evaluate:
  own:
    lenient: {path: specs/tables/data/questions.jsonl, prompt: "{{ question }}", answer: "{{ key }}", check: contains}
    oracle_article: {path: specs/tables/data/questions.jsonl, prompt: "Known: {{ article }}\n{{ question }}", answer: "{{ key }}", check: last_word}
    oracle_entry: {path: specs/tables/data/questions.jsonl, prompt: "Known: {{ entry }}\n{{ question }}", answer: "{{ key }}", check: last_word}
  domain: [lab_clinic, lab_clinic_unseen, lenient, oracle_article, oracle_entry]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft
