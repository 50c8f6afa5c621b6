# Run: refinery run specs/rewriting_rl.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# The rewriting agent of "Patch the Distribution Mismatch" (arXiv:2602.11220): trained by RL behind a gate on
# the answer, rewarded for texts that are close to what the model says unaided and differ from one another. It rewrites
# each solution greedily, as in the paper, and by sampling; what fails the check stays as it was. SFT learns either.
#
# On a real model delete what is marked "lab"; kind: boxed is what preset agent asks for. Greedy rewriting shows nothing
# of the diversity that is paid for: `refinery diagnose` measures it over the whole of each data set.
# Hardware: a CPU with 4 GB of memory.
name: rewriting_rl
seed: 0
model: lab # the shipped small model; or a hub id, or a folder

source:
  lab: clinic # or path: data/clinic.jsonl, or hub: {id: org/name}, or sql: {query: ..., tables: ...}
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case} # the benchmarks below are the test

rewriters:
  agent:
    method: rewriting_agent
    data: source
    check: last_word # lab; boxed
    of: "{{ key }}" # lab
    prompt: &asks "{{ question }}\nReference: {{ answer }}\nSay it in your own words." # lab
    judge: false # lab: the small model cannot judge
    lora: {rank: 16, alpha: 32} # lab
    batch_size: 8 # lab
    max_steps: 30 # lab
    learning_rate: 1e-3 # lab
    max_length: 256 # lab
    max_completion_length: 48 # lab

graph:
  greedy:
    op: rewrite
    from: source
    model: agent
    preset: agent # temperature 0
    prompt: *asks # lab
    max_tokens: 48 # lab
  greedy_verified: {op: check_answer, from: greedy, kind: last_word, of: "{{ key }}"}
  sampled:
    op: rewrite
    from: source
    model: agent
    preset: agent
    temperature: 1.0
    prompt: *asks # lab
    max_tokens: 48 # lab
  sampled_verified: {op: check_answer, from: sampled, kind: last_word, of: "{{ key }}"}

train:
  data: greedy_verified
  seeds: [0]
  select: {check: last_word}
  defaults: {learning_rate: 8e-4, epochs: 10, batch_size: 16, max_length: 256} # lab
  methods:
    sft_raw: {method: sft, data: source}
    sft_greedy: {method: sft}
    sft_sampled: {method: sft, data: sampled_verified}

evaluate:
  domain: [lab_clinic]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_raw
