# Run: REFINERY_SERVER=http://localhost:8000/v1 refinery run specs/checked_questions.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# A table of texts to question-answer pairs that are checked against their text, with a second pass over the sentences
# that no question reached. For files of documents, `refinery refine FOLDER --model URL` writes such a spec itself.
# Hardware: a CPU with 4 GB of memory, besides the writer's server.
name: checked_questions

models:
  self:
    backend: openai
    model: "${REFINERY_MODEL:-Qwen/Qwen2.5-7B-Instruct}"
    base_url: "${REFINERY_SERVER:-http://localhost:8000/v1}"
    api_key: "${OPENAI_API_KEY:-EMPTY}"

source:
  path: specs/articles.jsonl
  prompt: "{{ title }}"
  answer: "{{ text }}"
  split: {validation: 0, test: 0}

graph:
  asked: {op: questions, from: source}
  supported: {op: support_filter, from: asked, passage: "{{ text }}", heading: "{{ title }}"}
  uncovered: {op: uncovered, from: [source, supported]}
  asked_again: {op: questions, from: uncovered, preset: uncovered}
  supported_again: {op: support_filter, from: asked_again, passage: "{{ text }}", heading: "{{ title }}"}
  distinct: {op: reconcile, from: [supported, supported_again]}
  written: {op: export, from: distinct, to: runs/checked_questions/pairs.jsonl}
