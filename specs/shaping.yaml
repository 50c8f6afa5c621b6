# Run: refinery run specs/shaping.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Everything that works on the set as a whole: near-duplicates and rows too near to test items go, an even sample over
# the answers is drawn, a share moves to validation, a fifth of general data is mixed in for replay, SQL adds a column,
# the longest answers go, and the result is written for other tools. No model is asked. (Weighted draws: Efraimidis and Spirakis, 2006.)
#
# On your own rows set `source` and `sources`; every step is independent and can be left out.
# Hardware: a CPU with 4 GB of memory.
name: shaping
model: lab

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {validation: 0, test: 0}
sources:
  heldout: # test items, which must not be learned
    sql: {query: SELECT * FROM items WHERE topic = 'clinic', tables: {items: specs/lab_mixed.jsonl}}
  general: # what should not be forgotten
    sql: {query: SELECT * FROM items WHERE topic <> 'clinic', tables: {items: specs/lab_mixed.jsonl}}

graph:
  clean: {op: deduplicate, from: [source, heldout], against: heldout, min_cosine: 0.98}
  even: {op: sample, from: clean, n: 120, by: key, groups: equal}
  held: {op: split, from: even, validation: 0.1, by: case}
  blended: {op: mix, from: [held, general], share: 0.2}
  counted:
    op: sql
    from: blended
    query: SELECT id, length(answer) AS characters FROM blended WHERE length(answer) < 60 ORDER BY characters
  labelled: # only rows that both have; a further column out of one of them
    op: join
    from: [blended, counted]
    columns: {size: "{{ 'long' if branches.counted.characters > 40 else 'short' }}"}
  lighter: {op: drop_costly, from: labelled, share: 0.1, by: "{{ answer | length }}"} # else by `refinery attribute`'s loss
  written: {op: export, from: lighter, format: hf, to: runs/shaping/dataset, license: apache-2.0}
  as_jsonl: {op: export, from: labelled, to: runs/shaping/rows.jsonl}

report: {sections: [funnel, diagnostics, examples, provenance]}
