# Runs what must pass before a merge. `make test-all` needs root on the machine that CONTRIBUTING.md describes, which the
# runners of GitHub are not: register one with the label vyos-cluster. This workflow has never run.
name: test
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:  # by release.yaml
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - run: make check
  test:
    runs-on: [self-hosted, vyos-cluster]
    if: github.event_name != 'pull_request'  # a pull request could run any program as root on that machine
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: .ci/run
      - if: always()
        run: make down
