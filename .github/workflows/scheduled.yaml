# Runs each night what is too long for a merge, on the self-hosted runner (docs/testing.md). The simulator and the
# matrix draw new seeds, and print how to repeat a failure.
name: scheduled
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency: scheduled
jobs:
  long:
    name: make ${{ matrix.target }}
    if: vars.SELF_HOSTED == 'true'
    runs-on: [self-hosted, vyos-cluster]
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        target: [e2e-long, matrix, matrix ON=sim, sim]
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0}  # the upgrade tests build the previous release
      - run: apt-get -q update
      - run: make ${{ matrix.target }}
        env:
          HOURS: "50"  # of simulated time
      - if: ${{ !cancelled() && matrix.target == 'matrix' }}
        run: tar -czf matrix.tar.gz build/matrix  # an artifact's file names cannot have colons
      - if: ${{ !cancelled() && matrix.target == 'matrix' }}
        uses: actions/upload-artifact@v4
        with: {name: matrix, path: matrix.tar.gz}
      - if: always()
        run: make down
