version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    commit-message: {prefix: ci}
    groups:
      actions: {patterns: ["*"]}

  # These modules are left out on purpose:
  #   /discovery                   Its requirements are minimums for the programs that import it.
  #   /test/e2e/testdata/oldnsq/*  They build old releases of NSQ.
  #   /test/kubernetes/kube        It builds one release of Kubernetes, whose version is also in the Makefile.
  - package-ecosystem: gomod
    # The modules of the tests import the main one, so one pull request updates them together.
    directories: [/, /deploy, /test, /test/kubernetes, /test/linters]
    schedule: {interval: monthly}
    commit-message: {prefix: deps}
    groups:
      # Before you merge this one, check "Reliance on Raft's internals" in docs/dev/consensus.md.
      raft: {patterns: [github.com/hashicorp/raft]}
      modules: {patterns: ["*"], exclude-patterns: [github.com/hashicorp/raft]}
    ignore:
      # These come from this repository.
      - dependency-name: github.com/lookupd/lookupd*
      # go.mod says why 2.3.1 does not work. Later versions of go-metrics have another module path.
      - dependency-name: github.com/hashicorp/raft-boltdb/v2
        versions: ["2.3.1"]
      - dependency-name: github.com/armon/go-metrics
      # go.mod says how 1.1 changes the help.
      - dependency-name: github.com/spf13/pflag
        versions: ["1.1.x"]
      # The tests compare lookupd with this release of NSQ, and use the oldest go-nsq that package discovery supports.
      - dependency-name: github.com/nsqio/*
      # These match the Kubernetes of the test cluster and the Prometheus of docker-compose.yml.
      - dependency-name: k8s.io/*
        update-types: ["version-update:semver-major", "version-update:semver-minor"]
      - dependency-name: github.com/prometheus/prometheus
        update-types: ["version-update:semver-major", "version-update:semver-minor"]
