# Run: refinery run specs/smollm2_chemistry.yaml
# yaml-language-server: $schema=refinery.schema.json
# The model of smollm2.yaml on a second domain, with the same settings: chemistry questions, answered by a letter in a
# tag. The rows hold no reasoning that could be rewritten, so there is no graph.
# Its rows and items are samples of public data sets, drawn on first use (docs/specs.md, "Public data").
# Hardware: a CPU with 8 GB of memory.
name: smollm2_chemistry
model: smollm2

source:
  path: specs/smollm2/chemistry.jsonl
  system: "{{ system | trim }}"
  prompt: "{{ prompt }}"
  answer: "<answer>\n{{ answer }}\n</answer>"
  split: {train: 1.0} # the benchmark is the test

train:
  data: source
  seeds: [0, 1, 2]
  gate: off
  defaults: {learning_rate: 1e-4, epochs: 1, batch_size: 8, max_length: 384, max_completion_length: 48}
  methods:
    sft_raw: {method: sft}
    sdft: {method: sdft, preset: released}
    raft: {method: raft}

evaluate:
  domain: [sciknoweval_chemistry]
  general: [hellaswag, arc_easy, winogrande, truthfulqa_mc1, ifeval, free_writing]
  max_tokens: 256
  lengths: {ifeval: 256}
  batch_size: 96
  movement: 8
  data: specs/smollm2

report: {baseline: sft_raw}
