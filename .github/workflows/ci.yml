name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env:
      REFINERY_DATA: ${{ github.workspace }}/.cache/data
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
          cache: pip
          cache-dependency-path: constraints.txt
      - uses: mamba-org/setup-micromamba@v2 # for llama-server, Ollama and MinIO
      - uses: actions/cache@v4
        with:
          path: .cache/data
          key: data-${{ hashFiles('tests/fetch_data.py', 'tests/data/sampled_ids.json', 'refinery/data/public/publishers.py') }}
      - run: make data
      - run: .ci/run
