# Copy it to .github/workflows/. A pull request that changes the spec or its data trains and evaluates; the summary shows
# what the model gained and forgot, and the check fails where more than two points of general skill are proven lost.
# For private repositories only: the job runs a pull request's spec on your own machine.
name: forgetting
on:
  pull_request:
    paths: [spec.yaml, data/**]
permissions:
  contents: read
concurrency: refinery-${{ github.ref }} # one group per pull request; a single runner takes the jobs in turn
jobs:
  gate:
    runs-on: self-hosted # a machine of yours with a GPU, on which Refinery is installed
    timeout-minutes: 720
    steps:
      - uses: actions/checkout@v5
        with:
          clean: false # keeps runs/, so that only what changed is made again
      - run: refinery run spec.yaml
      - run: refinery compare spec.yaml --markdown --fail-if "general_mean < -2pp" >> "$GITHUB_STEP_SUMMARY"
