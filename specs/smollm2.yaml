# Run: refinery run specs/smollm2.yaml
# yaml-language-server: $schema=refinery.schema.json
# A real instruction-tuned model of 135M parameters learns function calls: what it gains, and what it forgets in ranked
# choices and in its own writing. On a laptop's CPU, in pieces that resume.
# Its rows and items are samples of public data sets, drawn on first use (docs/specs.md, "Public data").
# Hardware: a CPU with 8 GB of memory.
name: smollm2
model: smollm2

source:
  path: specs/smollm2/function_calls.jsonl
  limit: 250
  split: {train: 0.8, validation: 0.2, by: function} # the benchmark's own functions are the test

sources:
  general: {path: specs/smollm2/general.jsonl, split: {train: 1.0}}

graph:
  rewritten: {op: rewrite, from: source, preset: raft, samples: 4, max_tokens: 96} # RAFT's Eq 1: the model answers in its own words
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.8} # Eqs 2 and 3: other meanings fall back to the reference
  agrees: {op: check_answer, from: close, kind: tool_call} # a cosine does not see a wrong argument
  own: {op: generate, from: general, max_tokens: 256, on_error: drop} # the model answers general questions itself
  fused: {op: fuse, from: agrees, preset: raft, rounds: 1, max_tokens: 96} # Eq 4

train:
  data: fused
  seeds: [0, 1, 2]
  defaults: {learning_rate: 1e-4, epochs: 1, batch_size: 8, max_length: 320, max_completion_length: 48}
  methods:
    sft_raw: {method: sft, data: source}
    sft_gentle: {method: sft, data: source, learning_rate: 2e-5} # learns the task as well
    sft_fused: {method: sft}
    sft_replay: {method: sft_replay, data: source, replay: general}
    sft_replay_own: {method: sft_replay, data: source, replay: own}
    sdft: {method: sdft, preset: released, data: source}
    raft: {method: raft}

evaluate:
  domain: [openfunctions]
  general: [hellaswag, arc_easy, winogrande, truthfulqa_mc1, ifeval, free_writing]
  max_tokens: 256
  lengths: {ifeval: 256}
  batch_size: 96
  movement: 8
  data: specs/smollm2

report: {baseline: sft_raw}
