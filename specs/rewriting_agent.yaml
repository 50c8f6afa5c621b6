# Run: refinery run specs/rewriting_agent.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# The prompt-only rewriter of "Patch the Distribution Mismatch" (arXiv:2602.11220): the frozen model rewrites each worked
# solution greedily, the rewrite is verified by its final answer, and the expert's solution stays where it fails
# (generate, verify, fall back). It is the paper's baseline; its agent is the same model after reinforcement learning.
#
# On a real model: set `model`, `models.self` and `source`, delete the lines marked "lab", and write kind: boxed, since
# preset agent asks for the answer in \boxed{}, with max_tokens: 8192 as in the paper. The shipped small model cannot
# write a box: it gets a short prompt of its own and is checked by the last word.
# Hardware: a CPU with 4 GB of memory.
name: rewriting_agent
model: lab

models:
  self: {backend: transformers, model: lab}

source:
  path: specs/lab_mixed.jsonl
  split: {validation: 0, test: 0}

graph:
  rewritten:
    op: rewrite
    from: source
    preset: agent # greedy
    prompt: "Known: {{ answer }}\n{{ question }}" # lab
    max_tokens: 96 # lab; 8192 in the paper
  verified: {op: check_answer, from: rewritten, kind: last_word, of: "{{ key }}"} # boxed on a real model

report: {sections: [funnel, diagnostics, examples, provenance]}
