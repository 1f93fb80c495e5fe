# Targets need Go and git alone, unless their description says otherwise.

GO := go
TOOLS       := $(CURDIR)/bin/tools
GOFUMPT     := "$(TOOLS)/gofumpt"
STATICCHECK := "$(TOOLS)/staticcheck"
GOLANGCI    := "$(TOOLS)/golangci-lint"
GENERATED   := \.pb\.go$$|\.pb\.txt$$
# The latest release, with which apidiff and bench compare the checkout.
RELEASE     := b2002c6
MODULES     := . discovery test test/apidiff deploy
# The same settings for all, so that tests find in Go's cache what build compiled.
export CGO_ENABLED := 0
export GOFLAGS += -trimpath
# Tests wait more than they compute: more run at a time than there are cores.
# check has vet.
TEST   := $(GO) test -vet=off -parallel 8 -timeout 30m
UNIT   := $(TEST) -p 4
ifdef RACE
# Fewer packages at a time, because the detector needs several times the CPU. By default it
# also sleeps for a second at each exit, and some tests start many processes.
UNIT   := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 $(TEST) -race -p 2
endif
# These tests build the programs themselves, so Go's test cache would miss a change.
# Each runs several processes, and too many at once starve each other into timeouts.
E2E    := cd test && $(TEST) -parallel 6 -count=1 ./e2e
# The end-to-end tests of make test, and those with a latency or memory budget.
SMOKE   := ^Test(Conformance.*|NSQSeesThreePeersAsOne|LeaderKilledWhileTopicsAppear|AllKilledAndRestarted|NoQuorum|Connect)$$
BUDGETS := ^Test(MajorityServes|Conformance|LeaderKilled|NoQuorum|GracefulStop|Hostile|Disconnected|Partition|NSQDWhose|NSQDGoes|RegisterThrough|WhyOnLargeFleet)
# The tests that run Helm or kustomize, and what they test. The chart's image tag must be the version of the programs.
CHARTS       := ^Test(Helm.*|Kustomize)$$
CHART_INPUTS := deploy/helm deploy/kubernetes cmd/internal/build
# The slow tests of test/proof, which inject faults into real clusters.
FAULTS := ^Test(OnLoopback|InNetwork|FivePeers|PauseTrials|TwoAtATime|EndedInTheMiddle|DockerRound|PowerCuts|Corruptions|Failures)$$

# The test suites would disturb each other under make -j.
.NOTPARALLEL:
.PHONY: all build run dev test product test-all test-e2e test-deploy test-tools test-faults e2e race \
	test-charts test-charts-if-changed compile-e2e check apidiff linters format vet vet-darwin lint arrows gate proof proof-long bench budgets seeded record fuzz \
	generate image dist package-test up down clean help

all: build

help:
	@grep '^## ' Makefile | cut -c4-

## build: lookupd and lookupctl into ./bin
build:
	$(GO) build -o bin/ ./cmd/lookupd ./cmd/lookupctl

## run: one peer that serves, with its data in ./lookupd-data
run: build
	./bin/lookupd

## dev: three peers and four simulated nsqds on this machine, with nsqd and nsqadmin if they are on PATH
dev: build
	./bin/lookupctl dev --load 4

## test: unit and integration tests, and a short suite with real NSQ programs; RACE=1 adds the race detector (gcc)
test: product
	$(E2E) -run '$(SMOKE)'

product:
	$(UNIT) ./...
	cd discovery && $(UNIT) ./...
	cd test && $(UNIT) ./model/... ./released/...

## test-all: every Go test, once; some need root, Docker and what .ci/install installs
test-all: test test-tools test-deploy test-charts test-e2e test-faults

## test-e2e: the end-to-end tests that make test leaves out
test-e2e:
	$(E2E) -skip '$(SMOKE)'

# This compiles the earlier releases that test-e2e runs. CI does it in the background.
compile-e2e:
	$(E2E) -timeout 0 -compile-only

## test-deploy: packages, manifests and documents
test-deploy:
	cd deploy && $(TEST) -count=1 -skip '$(CHARTS)' ./...

## test-charts: the Helm chart and the kustomize overlays; the first run compiles both tools, which takes minutes
test-charts:
	cd deploy && $(TEST) -count=1 -run '$(CHARTS)' .

# A chart that passed with the latest release stays valid, because later releases keep every flag and route.
test-charts-if-changed:
	@if git diff --quiet $(RELEASE) -- $(CHART_INPUTS); then \
	  echo "test-charts is not run: $(CHART_INPUTS) are unchanged since $(RELEASE)"; \
	else $(MAKE) test-charts; fi

## test-tools: the code of the proof, the benchmarks and the API check
test-tools:
	cd test && $(TEST) -count=1 -skip '$(FAULTS)' $$($(GO) list ./... | grep -vE '/test/(e2e|model|released)')
	cd test/apidiff && $(TEST) .

## test-faults: inject each fault and each disk damage of the proof once
test-faults:
	cd test && $(TEST) -count=1 -p 1 -run '$(FAULTS)' ./proof/fault ./proof/disk

## gate: check that every channel gets its messages while servers and nsqds fail, under a minute; needs root and strace
gate:
	cd test && $(GO) run ./bench gate $(GATE)

## proof: try to break every promise, about 6 minutes; needs root, loop devices and strace for all of it
proof:
	cd test && $(GO) run ./proof ci $(PROOF)

## proof-long: an hour and a half of mixed rounds, and what else goes into the ledger
proof-long:
	cd test && $(GO) build -o ../bin/proof ./proof && ../bin/proof mixed -for 95m -ledger && \
	  ../bin/proof powercuts -n 200 -ledger && ../bin/proof corruption -n 300 -ledger && ../bin/proof disks -ledger && ../bin/proof paused -n 500 -ledger && \
	  ../bin/proof orphans -ledger && ../bin/proof docker -ledger && ../bin/proof bugs -ledger && ../bin/proof report

## bench: measure lookupd beside nsqlookupd and etcd, over an hour on a machine that does nothing else
bench:
	cd test && $(GO) build -o ../bin/bench ./bench
	bin/bench -json bin/bench.json $(if $(findstring -baseline,$(BENCH)),,-baseline-commit $(RELEASE)) $(BENCH)
	$(if $(findstring -only,$(BENCH)),,cd test && $(GO) run ./discovery latency && $(GO) run ./discovery publish)
	$(if $(findstring -only,$(BENCH)),,$(MAKE) budgets)

## budgets: the part of bench that fails if latency or memory exceeds its budget
budgets:
	$(TEST) -p 1 -run '^$$' -bench . ./...
	cd discovery && $(TEST) -run '^$$' -bench . .
	$(E2E) -parallel 1 -run '$(BUDGETS)' -budgets

## check: API compatibility, formatting, vet, linters and import rules
check: apidiff format vet lint arrows

apidiff:
	.ci/apidiff $(RELEASE)

# Most of golangci-lint is linters that are not enabled, so it is compiled without optimization.
linters:
	$(GO) build -C test/linters -gcflags='github.com/...=-N -l -dwarf=false' -o "$(TOOLS)/" tool

format: linters
	@files=$$($(GOFUMPT) -l $$(git ls-files -co --exclude-standard '*.go' | grep -vE '$(GENERATED)')) || exit; \
	if [ -n "$$files" ]; then echo "not gofumpt-ed:"; echo "$$files"; exit 1; fi

vet:
	for module in $(MODULES); do $(GO) vet -C $$module ./... || exit; done
	$(GO) run -C test ./typecheck .. darwin arm64 ./cmd/lookupd ./cmd/lookupctl

# This compiles every dependency a second time, so it runs nightly.
vet-darwin:
	GOOS=darwin GOARCH=arm64 $(GO) vet ./cmd/lookupd ./cmd/lookupctl

lint: linters
	for module in $(MODULES); do (cd $$module && $(STATICCHECK) ./... && $(GOLANGCI) run) || exit; done

## arrows: imports go one way
arrows:
	$(TEST) -count=1 -run TestImports .

race:
	$(MAKE) product RACE=1

## e2e: only the tests with real programs
e2e:
	$(E2E)

## seeded: lookupd with each of the planted bugs, which the proof must catch, into ./bin/seeded
seeded:
	cd test && $(GO) run ./proof bugs -into ../bin/seeded

## record: what this commit stores, for the tests of the releases after it
record: build
	cd test && $(GO) run ./released/record ../bin released/testdata/$$(git rev-parse --short HEAD)

## fuzz: each fuzz target for FUZZTIME, 10s by default
fuzz:
	./.ci/fuzz $(FUZZTIME)

## generate: the protobuf code; needs protoc
generate:
	$(GO) generate ./...

## image: the container image, from binaries built here; pulls nothing
image:
	./deploy/image.sh

## dist: all that a release publishes, into ./dist
dist:
	./deploy/dist.sh

## package-test: the .deb on hosts with systemd, and what the documents tell operators to do; needs root, Docker and debootstrap
package-test:
	./deploy/package/test.sh
	./deploy/package/hosts.sh

## up: three peers in containers        down: stop them, keep their data
up: image
	docker-compose up -d

down:
	docker-compose down

clean:
	rm -rf bin dist
