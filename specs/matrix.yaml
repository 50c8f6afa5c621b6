# Run: refinery run specs/matrix.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# One spec as many: two domains times three teacher temperatures, each a cell of its own with its own scores and report,
# side by side in runs/matrix/matrix.csv. What cells share is done once: plain fine-tuning is trained once a domain. A
# cell that fails leaves the others, and `refinery train specs/matrix.yaml` tries it again; with --plan it shows all.
# Hardware: a CPU with 4 GB of memory.
name: matrix
seed: 0
model: lab # the shipped small model; or a hub id, or a folder. `model: [..., ...]` below would cross several

sources:
  clinic: {lab: clinic, split: {train: 0.6, test: 0.4, by: case}}
  workshop: {lab: workshop, split: {train: 0.6, test: 0.4, by: case}}

matrix:
  source: [clinic, workshop]
  methods.raft.temperature: [1.0, 1.5, 2.0]

train:
  data: source
  seeds: [0, 1, 2]
  select: {check: last_word}
  gate: {rows: 64, min_lift: 0.05} # before raft: does what its teacher is shown help it at all?
  defaults: {learning_rate: 8e-4, epochs: 5, batch_size: 16, max_length: 256}
  methods:
    sft: {method: sft}
    raft: {method: raft, teacher_prompt: "Known: {{ response }}\n{{ question }}", max_completion_length: 64}

evaluate:
  domain: [heldout] # each cell's own rows
  general: [lab_format, lab_facts, lab_sums]
  max_tokens: 96

report:
  baseline: sft
