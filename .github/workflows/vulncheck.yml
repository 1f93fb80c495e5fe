# No other workflow calls this one. An advisory can have no fix, so it must not hold up a merge or a release.
name: vulncheck
on:
  schedule: [{cron: "43 3 * * *"}]
  workflow_dispatch:
permissions: {contents: read}

jobs:
  vulncheck:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with: {go-version: "1.27", check-latest: true, cache-dependency-path: "**/go.sum"}
      - run: make vulncheck
