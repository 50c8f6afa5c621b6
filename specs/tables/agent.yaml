# Run: refinery run specs/tables/agent.yaml
# yaml-language-server: $schema=../refinery.schema.json
#
# The rewriting agent of "Patch the Distribution Mismatch" (arXiv:2602.11220) against the same prompt without training:
# with and without each part of its reward, and behind a hard gate, a soft one or none. Every rewrite is verified and
# falls back. Rewrites are greedy, as in the paper; `sampled` is the same agent at temperature 1, `sampled_prompted` its
# control. `python -m tests.bench.lab_tables agent` runs it in pieces, which tell of the data their likelihood under the
# base and their variety; each piece has a seed of its own for the agent's training and all sampling.
#
# The small model cannot judge: with judge: false every reasoning counts as sound, also behind the soft gate.
name: table_agent
seed: 0
model: lab

source:
  lab: clinic
  prompt: "{{ question }}"
  answer: "{{ answer }}"
  split: {train: 0.7, validation: 0.3, by: case, seed: 0} # the benchmarks below are the test

rewriters:
  agent: &agent
    method: rewriting_agent
    data: source
    check: last_word
    of: "{{ key }}"
    prompt: &asks "{{ question }}\nReference: {{ answer }}\nSay it in your own words."
    judge: false
    lora: {rank: 16, alpha: 32}
    batch_size: 8
    max_steps: 30
    learning_rate: 1e-3
    max_length: 256
    max_completion_length: 48
    save_every: 10
  no_diversity: {<<: *agent, diversity_weight: 0}
  no_alignment: {<<: *agent, alignment_weight: 0}
  soft_gate: {<<: *agent, gate: soft}
  no_gate: {<<: *agent, gate: none}

graph:
  prompted_written: {op: rewrite, from: source, model: self, preset: agent, prompt: *asks, max_tokens: 48}
  prompted_data: {op: check_answer, from: prompted_written, kind: last_word, of: "{{ key }}"}
  sampled_prompted_written: {op: rewrite, from: source, model: self, preset: agent, temperature: 1.0, prompt: *asks, max_tokens: 48}
  sampled_prompted_data: {op: check_answer, from: sampled_prompted_written, kind: last_word, of: "{{ key }}"}
  agent_written: {op: rewrite, from: source, model: agent, preset: agent, prompt: *asks, max_tokens: 48}
  agent_data: {op: check_answer, from: agent_written, kind: last_word, of: "{{ key }}"}
  no_diversity_written: {op: rewrite, from: source, model: no_diversity, preset: agent, prompt: *asks, max_tokens: 48}
  no_diversity_data: {op: check_answer, from: no_diversity_written, kind: last_word, of: "{{ key }}"}
  no_alignment_written: {op: rewrite, from: source, model: no_alignment, preset: agent, prompt: *asks, max_tokens: 48}
  no_alignment_data: {op: check_answer, from: no_alignment_written, kind: last_word, of: "{{ key }}"}
  soft_gate_written: {op: rewrite, from: source, model: soft_gate, preset: agent, prompt: *asks, max_tokens: 48}
  soft_gate_data: {op: check_answer, from: soft_gate_written, kind: last_word, of: "{{ key }}"}
  no_gate_written: {op: rewrite, from: source, model: no_gate, preset: agent, prompt: *asks, max_tokens: 48}
  no_gate_data: {op: check_answer, from: no_gate_written, kind: last_word, of: "{{ key }}"}
  sampled_written: {op: rewrite, from: source, model: agent, preset: agent, temperature: 1.0, prompt: *asks, max_tokens: 48}
  sampled_data: {op: check_answer, from: sampled_written, kind: last_word, of: "{{ key }}"}

train:
  data: source
  seeds: [0, 1, 2]
  select: {check: last_word}
  gate: off
  defaults: {learning_rate: 4e-4, epochs: 10, batch_size: 16, max_length: 256, probe_every: 1000000, drift_prompts: null}
  methods:
    sft_raw: {method: sft}
    prompted: {method: sft, data: prompted_data}
    sampled_prompted: {method: sft, data: sampled_prompted_data}
    agent: {method: sft, data: agent_data}
    no_diversity: {method: sft, data: no_diversity_data}
    no_alignment: {method: sft, data: no_alignment_data}
    soft_gate: {method: sft, data: soft_gate_data}
    no_gate: {method: sft, data: no_gate_data}
    sampled: {method: sft, data: sampled_data}

evaluate:
  domain: [lab_clinic, lab_clinic_unseen]
  general: [lab_format, lab_facts, lab_sums, lab_spelling, lab_choice, lab_reference]
  max_tokens: 96

report:
  baseline: sft_raw
