# gofumpt, vet and staticcheck cover all code; see the Makefile. These linters cover
# the lines that changed after the revision below, tests included.
version: "2"
run:
  allow-parallel-runners: true
issues:
  new-from-rev: 9cabeae
  max-issues-per-linter: 0
  max-same-issues: 0
linters:
  default: none
  enable: [errcheck, errorlint, forbidigo, lll, revive]
  settings:
    forbidigo:
      forbid:
        - pattern: '\.Skip(f|Now)?$'
          msg: CI would not notice the skipped test; use testutil.SkipMissing
    lll: {line-length: 120, tab-width: 4}
  exclusions:
    # Errors of Close, Flush, os.Remove and printing need no check.
    presets: [std-error-handling]
    rules:
      # These are SkipMissing itself, tests that need Linux, and the generator of the README's picture.
      - linters: [forbidigo]
        path: (internal/testutil/testutil|httpapi/commit_test|e2e/ui_picture_test)\.go$
