# Run: refinery run specs/quickstart.yaml
# yaml-language-server: $schema=refinery.schema.json
# RAFT's whole path in a short spec: the shipped model learns made-up remedies, from raw and from refined answers. Plain
# SFT gains the domain and loses general skill; the others lose less. A real model needs neither the lab's prompts nor
# its benchmarks (specs/quickstart.jsonl has rows for one); `refinery init ROWS --model MODEL` writes a spec for it.
# Hardware: a CPU with 4 GB of memory.
model: lab
source: {path: specs/lab_clinic.jsonl, split: {test: 0.2}}

graph:
  rewritten: {op: rewrite, from: source, preset: raft, max_tokens: 96, prompt: "{{ question }}\nReference: {{ answer }}\nSay it in your own words."}
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.7}
  fused:
    op: fuse
    from: close
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them."
    rounds: 1
    check: last_word # lab: an answer ends in its remedy
    verify: null # lab: the check of facts does not know the made-up words
    max_tokens: 96

train:
  select: {check: last_word} # the remedy is an answer's last word
  defaults: {learning_rate: 8e-4, epochs: 10, batch_size: 16, max_length: 256}
  methods:
    sft_raw: {method: sft, data: source}
    sft_refined: {method: sft}
    raft: {method: raft, teacher_prompt: "Known: {{ response }}\n{{ question }}", max_completion_length: 64}

evaluate: {domain: [heldout], general: [lab_format, lab_facts, lab_sums, lab_spelling], max_tokens: 96}
