# Runs the tests of a pull request on GitHub's runners, and `make test-all` on a self-hosted one (docs/testing.md).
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
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: make check

  root:
    name: ${{ matrix.phase }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        phase: [apiserver, netns]
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version: "3.11"}
      # Not as root: the PATH of sudo does not have this Python
      - run: make setup PYTHON=python3.11
      # Some tests run the daemon with few capabilities, and it must still reach the sources
      - run: chmod o+x "$HOME"
      # sudo removes CI from the environment. Without it, a test that lacks a package would be skipped.
      - run: sudo env CI=true make test PHASES=${{ matrix.phase }}

  images:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: docker build -f operator/Dockerfile -t operator .
      - run: docker run --rm operator --version
      - run: docker build -f node-agent/Dockerfile -t agent .
      - run: docker run --rm agent vyos-cluster-heartbeat --version

  test-all:
    # A pull request could run any program as root on that machine. A tag never skips this job, because release.yaml
    # would take that for a success.
    if: github.event_name != 'pull_request' && (vars.SELF_HOSTED == 'true' || github.ref_type == 'tag')
    runs-on: [self-hosted, vyos-cluster]
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: .ci/run
      - if: always()
        run: make down
