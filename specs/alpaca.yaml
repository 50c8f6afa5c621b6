# Run: REFINERY_SERVER=http://localhost:8000/v1 REFINERY_DATA=data refinery run specs/alpaca.yaml
# yaml-language-server: $schema=refinery.schema.json
#
# Real instruction rows, rewritten by a served chat model and kept where the meaning stayed (RAFT Eqs 1 to 3): the first
# two steps of a real job, to look at before any training (`refinery show`, `refinery diagnose`, `refinery report`).
#
# $REFINERY_DATA/alpaca/alpaca_train.json is a JSON array of {instruction, input, output}, the shape of the public Alpaca
# data, which is not shipped here because its licence is non-commercial. REFINERY_SERVER is any OpenAI-compatible server
# up to and including /v1; `vllm serve meta-llama/Llama-2-7b-chat-hf` is one. Without a GPU, a server that replays the
# 2,000 recorded rewrites of that model: python tests/loopback_rewrites.py $REFINERY_DATA/alpaca
# Hardware: a CPU, and the server.
name: alpaca

models:
  self:
    backend: openai
    model: "${REFINERY_MODEL:-meta-llama/Llama-2-7b-chat-hf}"
    base_url: "${REFINERY_SERVER:-http://localhost:8000/v1}"
    api_key: "${OPENAI_API_KEY:-EMPTY}"
    concurrency: 64

source:
  path: "${REFINERY_DATA:-data}/alpaca/alpaca_train.json"
  prompt: "{{ instruction }}{% if input %}\n\n{{ input }}{% endif %}"
  answer: "{{ output }}"
  split: {validation: 0, test: 0} # nothing is trained or tested here: every row is refined

graph:
  rewritten: {op: rewrite, from: source, preset: raft}
  close: {op: semantic_filter, from: rewritten, min_cosine: 0.8}
  faithful: {op: faithfulness_filter, from: close} # a cosine does not see a changed fact

report: {sections: [funnel, diagnostics, examples, provenance]}
