# Run: refinery run specs/filters.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Every filter and every rule by which an answer is checked, on thirty short rows with two drafts each: what passes, what
# falls back, and why (`refinery show specs/filters.yaml`). Two branches bring the drafts in, a join makes them
# candidates, and each kind of row then goes to the check that fits it. No model is asked: `model: lab` only lends its
# tokenizer. kind: judge, the one check that asks a model, is in judged.yaml.
#
# Banned phrases as acceptance rules are those of self-distillation (arXiv:2402.13669), the cosine is RAFT's
# (arXiv:2606.00147, Eqs 2 and 3). Your own rows: name `source` and keep the steps that you need.
# Hardware: a CPU with 4 GB of memory.
name: filters
model: lab

source:
  path: specs/drafts.jsonl # kind, question, answer, key (what the check looks for), drafts
  split: {validation: 0, test: 0}

graph:
  first: {op: fuse, from: source, rule: template, text: "{{ drafts | first }}"}
  second: {op: fuse, from: source, rule: template, text: "{{ drafts | last }}"}
  drafted: {op: join, from: [first, second]} # each row's candidates; what passes first becomes its response

  # Prose, through one filter after another.
  prose: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'prose'}
  english: {op: language_filter, from: prose, languages: [en], among: [en, de, fr]}
  long_enough: {op: length_filter, from: english, min_ratio: 0.4, max_ratio: 2.5}
  fits: {op: length_filter, from: long_enough, unit: tokens, model: self, max: 256}
  wording:
    op: lexical_filter
    from: fits
    banned: ["reference answer", "given answer"]
    banned_starts: ["your turn"]
    max_copied: 0.8
    max_repetition: 0.3
  close: {op: semantic_filter, from: wording, min_cosine: 0.6, max_cosine: 0.99}
  grounded: {op: grounding_filter, from: prose} # apart from those: no names or numbers that the row does not have
  # If no draft passes, a doubtful sentence gives way to the reference's. Without `cross_encoder: null`, entailment reads too.
  restored: {op: restore_sentences, from: prose, cross_encoder: null}
  faithful: {op: faithfulness_filter, from: restored, cross_encoder: null}

  # Answers, by the check that fits their kind. Of several candidates the first that agrees becomes the response.
  is_last_word: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'last_word'}
  last_word: {op: check_answer, from: is_last_word, kind: last_word, of: "{{ key }}"}
  is_exact: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'exact'}
  exact: {op: check_answer, from: is_exact, kind: exact, of: "{{ key }}"}
  is_contains: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'contains'}
  contains: {op: check_answer, from: is_contains, kind: contains, of: "{{ key }}"}
  is_number: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'number'}
  number: {op: check_answer, from: is_number, kind: number, of: "{{ key }}", tolerance: 0.01}
  is_boxed: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'boxed'}
  boxed: {op: check_answer, from: is_boxed, kind: boxed, of: "{{ key }}"}
  is_choice: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'choice'}
  choice: {op: check_answer, from: is_choice, kind: choice, of: "{{ key }}", choices: ABCD}
  is_math: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'math'}
  math: {op: check_answer, from: is_math, kind: math, of: "{{ key }}"}
  is_tool_call: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'tool_call'}
  tool_call: {op: check_answer, from: is_tool_call, kind: tool_call, of: "{{ key }}"}
  is_numbers: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'numbers'}
  numbers: {op: check_answer, from: is_numbers, kind: numbers, of: "{{ key }}", min_precision: 1.0}
  is_entities: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'entities'}
  entities: {op: check_answer, from: is_entities, kind: entities, of: "{{ key }}", min_recall: 1.0}
  is_regex: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'regex'}
  regex: {op: check_answer, from: is_regex, kind: regex, of: "{{ key }}", pattern: "PX-[0-9]{4}|[0-9]{4}-[0-9]{2}-[0-9]{2}"}
  is_json_schema: {op: sql, from: drafted, query: SELECT id FROM drafted WHERE kind = 'json_schema'}
  json_schema:
    op: check_answer
    from: is_json_schema
    kind: json_schema
    json_schema:
      {type: object, required: [city, millions], properties: {city: {type: string}, millions: {type: number}}}
  json: {op: check_answer, from: is_json_schema, kind: json} # the same rows by their values, not by their shape

  # Some of the same rows by the rules that `refinery init` chooses for labels, verdicts, ratings, code and mixed files.
  label: {op: check_answer, from: is_exact, kind: label} # case and a full stop do not count
  label_set: {op: check_answer, from: is_exact, kind: label_set} # nor the order of several labels
  decision: {op: check_answer, from: is_choice, kind: decision}
  final: {op: check_answer, from: is_number, kind: final, of: "{{ key }}"}
  rating: {op: check_answer, from: is_number, kind: rating, of: "{{ key }}"}
  code: {op: check_answer, from: is_tool_call, kind: code}
  call_or_words: {op: check_answer, from: is_tool_call, kind: call_or_words}
  own_kind: {op: check_answer, from: drafted, kind: own_kind}
  yaml: {op: check_answer, from: is_json_schema, kind: yaml} # JSON is YAML too
  json_fields: {op: check_answer, from: is_number, kind: json_fields, of: "[{{ key | tojson }}]"} # plain words all fail
  xml: {op: check_answer, from: is_number, kind: xml, of: "<result>{{ key }}</result>"} # plain words all fail

  # Each row once again, after the check of its own kind.
  checked:
    op: mix
    from:
      - close
      - last_word
      - exact
      - contains
      - number
      - boxed
      - choice
      - math
      - tool_call
      - numbers
      - entities
      - regex
      - json_schema

report: {sections: [funnel, diagnostics, examples, provenance]}
