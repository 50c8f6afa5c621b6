# Run: refinery run specs/sft_from_teacher.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Supervised fine-tuning on a stronger model's answers (sequence-level distillation, arXiv:1606.07947), kept where a
# check finds them right. The method is `sft` on a step's rows: only they are special. Here the small model plays the
# teacher too; on real models, name the teacher under `models` (a served one: {backend: openai, base_url: ...}).
#
# On a real model: set `model`, `models.teacher` and `source`, and delete the lines marked "lab". lab_mixed.jsonl: see
# s3ft.yaml.
# Hardware: a CPU with 4 GB of memory.
name: sft_from_teacher
model: lab

models:
  teacher: {backend: transformers, model: lab}

source:
  path: specs/lab_mixed.jsonl
  split: {validation: 0, test: 0.3}

graph:
  taught: {op: demonstrate, from: source, model: teacher, tries: 4, check: last_word, of: "{{ key }}", max_tokens: 96, fallback: drop}

train:
  seeds: [0, 1, 2]
  select: {check: last_word, of: "{{ key }}"} # how an answer to a held-out row is judged
  defaults: {learning_rate: 8e-4, epochs: 2, batch_size: 16, max_length: 256} # lab
  methods:
    sft: {method: sft, data: source}
    sft_from_teacher: {method: sft, data: taught}

evaluate:
  domain: [heldout]
  general: [lab_format, lab_spelling, lab_choice] # lab; or [ifeval]
  max_tokens: 96
