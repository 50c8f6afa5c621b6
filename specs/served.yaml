# Run: REFINERY_SERVER=http://localhost:8000/v1 refinery run specs/served.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Text from servers (RAFT's steps, arXiv:2606.00147): the writer is any OpenAI-compatible server, a provider or your own;
# the scorer is started here with `vllm serve` for the run and gives likelihoods, for GRAPE's choice (arXiv:2502.04194)
# among the drafts. `refinery doctor` asks what it needs of them before a run does; `refinery plan` says how many
# requests and tokens that is, and with a price what it may cost. Keys come from the environment alone.
#
# Without a GPU leave the scorer and the step likeliest out: models.scorer needs vLLM (pip install ".[vllm]").
# Hardware: one GPU of 24 GB for the scorer, besides the writer's server.
name: served
model: "${REFINERY_MODEL:-Qwen/Qwen2.5-7B-Instruct}"

models:
  writer:
    backend: openai
    model: "${REFINERY_MODEL:-Qwen/Qwen2.5-7B-Instruct}"
    base_url: "${REFINERY_SERVER:-http://localhost:8000/v1}" # base_urls: [one, two] shares the work among several
    api_key: "${OPENAI_API_KEY:-EMPTY}"
    concurrency: 64
    timeout: 120
    price: {input: 0.1, output: 0.4} # USD per million tokens
    budget: 5 # USD that one run may spend
  scorer:
    backend: vllm
    model: "${REFINERY_MODEL:-Qwen/Qwen2.5-7B-Instruct}"
    args: ["--max-model-len=4096"]

source:
  path: "${DATA:-specs/quickstart.jsonl}"
  split: {validation: 0, test: 0}

graph:
  turns: {op: split_turns, from: source} # if your rows are dialogues, each answer is rewritten
  rewritten: {op: rewrite, from: turns, preset: raft, model: writer, samples: 4}
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.8}
  faithful: {op: faithfulness_filter, from: close, keep: all} # a cosine does not see a changed fact
  graded: {op: judge, from: faithful, judges: [writer], constrained: true, min_score: 4}
  likeliest: {op: select, from: graded, by: likelihood, model: scorer}
  joined: {op: join_turns, from: likeliest}
  written: {op: export, from: joined, to: runs/served/rows.jsonl}

report: {sections: [funnel, diagnostics, examples, provenance]}
