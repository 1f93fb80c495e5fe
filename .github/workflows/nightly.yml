# The searches and the slow suites. They also run before a release.
name: nightly
on:
  schedule: [{cron: "17 2 * * *"}]
  workflow_dispatch:
  workflow_call:
permissions: {contents: read}

jobs:
  long:
    uses: ./.github/workflows/test.yml
    with:
      targets: >-
        ["test-nightly", "test-seeds", "gate GATE='-seed=0 -nsqlookupd'", "proof PROOF=-seed=0", "proof-long",
        "test-faults", "test-kubernetes", "fuzz FUZZTIME=5m", "budgets", "package-test", "image-test"]
