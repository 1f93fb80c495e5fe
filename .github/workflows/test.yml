name: test
on:
  push: {branches: [main]}
  pull_request:
  workflow_call:
    inputs:
      targets:
        description: JSON list of make targets to run instead of the usual ones
        type: string
permissions: {contents: read}

jobs:
  make:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        target: >-
          ${{ fromJSON(inputs.targets ||
          '["check", "test RACE=1", "test-unprivileged", "test-tools", "test-deploy", "test-e2e", "gate", "proof"]') }}
    env: {LOOKUPD_FAULTS: require}
    steps:
      # The upgrade tests, apidiff and the linter need the commits of earlier releases.
      - uses: actions/checkout@v7
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true, cache-dependency-path: "**/go.sum"}
      - run: sudo .ci/install
      # Some tests build networks and disks of their own, and need root for that.
      - run: sudo --preserve-env env "PATH=$PATH" make -k ${{ matrix.target }}
      # A round that finds a violation leaves its logs, data and history behind.
      - if: failure() && startsWith(matrix.target, 'proof')
        run: sudo tar czf proof.tgz /tmp/lookupd-proof-*
      - if: failure() && startsWith(matrix.target, 'proof')
        uses: actions/upload-artifact@v7
        with: {name: "${{ matrix.target }}", path: proof.tgz}
