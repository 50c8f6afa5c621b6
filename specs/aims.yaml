# Run: refinery run specs/aims.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# The steps that `refinery run ROWS` writes for a FAQ, a style and a scope (docs/aims.md), to use in a spec of your own.
# The lab's model cannot reword or imitate, so set `model` to see them work.
# Hardware: a CPU with 4 GB of memory.
name: aims
model: lab

source: {path: specs/quickstart.jsonl, limit: 8, split: {train: 1}}
sources:
  general: {shipped: lab_prompts, limit: 8} # for a real model, general_prompts

graph:
  reworded: {op: reword, from: source, n: 2, samples: 4, guided: false, hold_out: false, max_tokens: 24}
  imitated: {op: imitate, from: general, examples: [["Hello.", "Arr, hello."]], manner: {words: [arr]}, max_tokens: 24}
  declined: {op: off_topic, from: [general, source], replies: ["Sorry, that is outside my scope."]}

report: {sections: [funnel, examples, provenance]}
