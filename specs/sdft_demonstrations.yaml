# Run: refinery run specs/sdft_demonstrations.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Demonstrations for on-policy self-distillation (SDFT, arXiv:2601.19897, section 4): answers of the model's own that a
# check found right. Rows that it solves unaided come from there; the others are asked again with the answer shown; a
# row that fails both ways keeps the expert's answer, which is a demonstration too. `refinery show` says which is which.
#
# `train: {methods: {sdft: {method: sdft}}}` distils from the model that is shown them. On a real model: set `model`,
# `models.self` and `source`, and delete the lines marked "lab". lab_mixed.jsonl: see s3ft.yaml.
# Hardware: a CPU with 4 GB of memory.
name: sdft_demonstrations
model: lab

models:
  self: {backend: transformers, model: lab}

source:
  path: specs/lab_mixed.jsonl
  split: {validation: 0, test: 0}

graph:
  alone: {op: demonstrate, from: source, tries: 4, check: last_word, of: "{{ key }}", max_tokens: 96, fallback: drop}
  unsolved: {op: sql, from: [source, alone], query: SELECT id FROM source WHERE id NOT IN (SELECT id FROM alone)}
  shown:
    op: demonstrate
    from: unsolved
    show_answer: true
    prompt: "{{ question }}\nUse this: {{ answer }}" # lab
    tries: 4
    check: last_word
    of: "{{ key }}"
    max_tokens: 96 # lab
  demonstrations: {op: mix, from: [alone, shown]} # all rows of both

report: {sections: [funnel, diagnostics, examples, provenance]}
