# Run: refinery run specs/raft_stage1.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# The data half of RAFT (arXiv:2606.00147), Eqs 1 to 4, without training: the model answers each question again in the
# light of the reference, a cosine of 0.8 keeps what stays on topic, and a judged merge takes facts from the reference
# and style from the rewrite. Rows that fail anywhere keep their reference, so no row is lost. A cosine misses a
# changed fact, so a last step, which the paper does not have, checks the fused text.
# For a file of your own, `refinery refine FILE --model MODEL` writes a spec.
#
# On a real model: set `model`, `models.self` and `source`, and delete the lines marked "lab", which give the shipped
# small model (refinery/lab) the short prompts that it was trained on; the operations' own prompts take their place.
# Hardware: a CPU with 4 GB of memory.
name: raft_stage1
model: lab

models:
  self: {backend: transformers, model: lab} # or {backend: vllm, model: ...}, or a server: see specs/served.yaml

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  limit: 120 # lab
  split: {validation: 0, test: 0} # nothing is trained or tested here: every row is refined

graph:
  rewritten: # Eq 1
    op: rewrite
    from: source
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nSay it in your own words." # lab
    samples: 2
    max_tokens: 96 # lab
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.8} # Eqs 2 and 3
  fused: # Eq 4; the paper's judges are models: judges: [{model: one}, {model: another}]
    op: fuse
    from: close
    preset: raft
    prompt: "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them." # lab
    max_tokens: 96 # lab
  faithful:
    op: faithfulness_filter
    from: fused
    cross_encoder: null # lab

report: {sections: [funnel, diagnostics, examples, provenance]}
