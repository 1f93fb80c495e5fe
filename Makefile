# Targets need Go and git alone, unless their description says otherwise.

GO := go
TOOLS       := $(CURDIR)/bin/tools
GOFUMPT     := "$(TOOLS)/gofumpt"
STATICCHECK := "$(TOOLS)/staticcheck"
GOLANGCI    := "$(TOOLS)/golangci-lint"
GENERATED   := \.pb\.go$$|\.pb\.txt$$
# The latest release, with which apidiff and bench compare the checkout.
RELEASE     := 492a8ed
MODULES     := . discovery test test/kubernetes deploy
# Compose is either a plugin of docker or a program of its own.
COMPOSE      = $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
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
# With -v, a search prints the failing seeds that it tolerates.
SIMULATION := $(TEST) -v -count=1 -timeout 2h -run '^TestSimulation$$' ./model
# The end-to-end tests of make test, and those with a deadline or budget that make budgets tightens.
SMOKE   := ^Test(Conformance.*|NSQSeesThreePeersAsOne|LeaderKilledWhileTopicsAppear|Connect|StartingNSQDGetsItsChannels)$$
BUDGETS := ^Test(Conformance|LeaderKilled|GracefulStop|Hostile|Disconnected|NSQDWhose|RegisterThrough|RepairOnASlowDisk|WhyOnLargeFleet)
# The end-to-end tests that gate no merge, because they are about older releases or run no product code.
NIGHTLY := ^Test(UpgradeOfOlderReleases|UpgradeDuringRepairs|DifferentialOfTwoNSQLookupds)$$
# The end-to-end tests that take a seed, apart from that of seeds-discovery.
SEEDED  := ^Test(Differential.*|FleetDifferential|DrainsHideNoMessages|PublishersThroughFaults)$$|^TestHostileClients$$/^X14
# The tests of deploy that make test leaves out. They compile a tool such as Helm, download something, or need a program
# that not every machine has.
NEEDS_TOOLS := ^Test(Helm|Compose|ReleasedDeployments|Workflows|ReleaseNotes|GoGet|AlertsFire|Systemd|InstallFrom|PackageDocuments|PackagedLinks)
# The slow tests of test/proof, which inject faults into real clusters.
FAULTS := ^Test(OnLoopback|InNetwork|FivePeers|PauseTrials|TwoAtATime|EndedInTheMiddle|DockerRound|PowerCuts|Corruptions|Failures)$$

# The test suites would disturb each other under make -j.
.NOTPARALLEL:
.PHONY: all help build run dev test test-all test-e2e test-deploy test-kubernetes test-tools test-faults \
	test-main test-discovery test-model test-docs test-smoke test-unprivileged test-nightly nightly-e2e nightly-model \
	test-seeds seeds-damage seeds-e2e seeds-discovery seeds-model \
	gate proof proof-long bench budgets compare check apidiff linters format vet lint vulncheck record fuzz generate \
	image image-test deb dist package-test up down clean

all: build

help:
	@grep '^## ' Makefile | cut -c4-

## build: lookupd and lookupctl into ./bin
build:
	$(GO) build -o bin/ ./cmd/lookupd ./cmd/lookupctl

## run: one peer that serves, with its data in ./lookupd-data
run: build
	./bin/lookupd

## dev: three peers, nsqd, nsqadmin, a publisher and two consumers on this machine
# NSQ's programs have the version that test/go.mod pins. With exec, a signal to make reaches lookupctl.
dev: build
	$(GO) build -C test -o ../bin/ $(addprefix github.com/nsqio/nsq/apps/,nsqd nsqadmin nsq_tail)
	PATH="$(CURDIR)/bin:$$PATH" LOOKUPD_ON_NO_QUORUM="$${LOOKUPD_ON_NO_QUORUM:-stale}" exec ./bin/lookupctl dev --messages

## test: unit and integration tests, checks of the documents, and a short suite with real NSQ programs; RACE=1 adds the race detector (gcc)
# Each step is a target, so that make -k runs it even if an earlier one has failed.
test: test-main test-discovery test-model test-docs test-smoke

test-main:
	$(UNIT) ./...

# These tests run go-nsq on the wall clock, and spend most of their time waiting for its timeouts.
test-discovery:
	cd discovery && $(UNIT) -parallel 24 ./...

test-model:
	cd test && $(UNIT) ./model/... ./released/...

test-docs:
	cd deploy && $(TEST) -count=1 -skip '$(NEEDS_TOOLS)' .

test-smoke:
	$(E2E) -short -run '$(SMOKE)'

## test-unprivileged: make test as the user nobody, in a copy of the sources and with an empty build cache; needs root
test-unprivileged:
	.ci/unprivileged

## test-all: every Go test but those of test-kubernetes, once; some need root, Docker and what .ci/install installs
test-all: test test-tools test-deploy test-e2e test-nightly test-faults

## test-e2e: the end-to-end tests that make test and make test-nightly leave out
test-e2e:
	$(E2E) -skip '$(SMOKE)|$(NIGHTLY)'

## test-nightly: the end-to-end tests of older releases and of two nsqlookupds, and 50,000 fixed seeds of the simulation
test-nightly: nightly-e2e nightly-model

nightly-e2e:
	$(E2E) -run '$(NIGHTLY)'

nightly-model:
	cd test && LOOKUPD_MODEL_SEARCH=0 LOOKUPD_MODEL_SEED=1 LOOKUPD_MODEL_RUNS=50000 $(SIMULATION)

## test-seeds: the random Go tests with fresh seeds, including 100,000 of the simulation; needs root
test-seeds: seeds-damage seeds-e2e seeds-discovery seeds-model

seeds-damage:
	$(TEST) -count=20 -run '^TestAnyDamageIsFoundOrHarmless$$' ./store/datadir -seed=0

seeds-e2e:
	$(E2E) -count=5 -run '$(SEEDED)' -seed=0

seeds-discovery:
	$(E2E) -run '^TestDiscoverySideBySide$$' -seed=0 -seeds=200

# The first seed is the time followed by five zeros, so no two runs share a seed.
seeds-model:
	cd test && LOOKUPD_MODEL_SEARCH=1 LOOKUPD_MODEL_SEED=$$(date +%s)00000 LOOKUPD_MODEL_RUNS=100000 $(SIMULATION)

## test-deploy: packages, manifests, the Helm chart and documents; the first run compiles Helm, which takes minutes
test-deploy:
	cd deploy && $(TEST) -count=1 ./...

## test-kubernetes: the chart, the manifests and their documentation on a real cluster; needs root, Docker and containerd
# The first run compiles Kubernetes, which is much quicker without optimization. Its components refuse to start without a version.
test-kubernetes: KUBE_VERSION := $(foreach package,component-base/version client-go/pkg/version, \
	$(addprefix -X=k8s.io/$(package).,gitVersion=v1.34.4 gitMajor=1 gitMinor=34))
test-kubernetes:
	$(GO) build -C test/kubernetes/kube -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w $(KUBE_VERSION)' -o "$(CURDIR)/bin/kubernetes/" .
	GOBIN="$(CURDIR)/bin/kubernetes" $(GO) install $(patsubst %,github.com/containernetworking/plugins/plugins/%@v1.8.0,main/ptp main/loopback ipam/host-local)
	cd test/kubernetes && $(GO) test -count=1 -v -timeout 2h $(KUBERNETES) . -release $(RELEASE)

## test-tools: the code of the proof and the benchmarks
test-tools:
	cd test && $(TEST) -count=1 -skip '$(FAULTS)' $$($(GO) list ./... | grep -vE '/test/(e2e|model|released)')

## test-faults: inject each fault and each disk damage of the proof once
test-faults:
	cd test && $(TEST) -count=1 -p 1 -run '$(FAULTS)' ./proof/fault ./proof/disk

## gate: check that every channel gets its messages while servers and nsqds fail, about a minute; needs root and strace
gate:
	cd test && $(GO) run ./bench gate $(GATE)

## proof: try to break every promise, about 8 minutes; needs root, loop devices and strace for all of it
proof:
	cd test && $(GO) run ./proof ci $(PROOF)

## proof-long: an hour and a half of mixed rounds, and longer runs of the other parts
proof-long:
	cd test && $(GO) build -o ../bin/proof ./proof
	bin/proof mixed -for 95m
	bin/proof mixed -shipped -for 20m -round 15s
	bin/proof powercuts -n 200
	bin/proof corruption -n 300
	bin/proof disks
	bin/proof paused -n 500
	bin/proof orphans
	bin/proof reverts -n 264
	bin/proof docker
	bin/proof bugs

## bench: measure lookupd beside nsqlookupd and etcd, over an hour on a machine that does nothing else
bench:
	cd test && $(GO) build -o ../bin/bench ./bench
	bin/bench -json bin/bench.json $(if $(findstring -baseline,$(BENCH)),,-baseline-commit $(RELEASE)) $(BENCH)
	$(if $(findstring -only,$(BENCH)),,$(MAKE) budgets)

## budgets: the part of bench that fails if latency or memory exceeds its budget, or if compare fails
budgets:
	$(TEST) -p 1 -run '^$$' -bench . ./...
	cd discovery && $(TEST) -run '^$$' -bench . .
	$(E2E) -parallel 1 -run '$(BUDGETS)' -budgets
	$(MAKE) compare

## compare: fail if the checkout is slower than the latest release, about 6 minutes on a machine that does nothing else
compare:
	cd test && $(GO) run ./bench compare $(if $(findstring -baseline,$(COMPARE)),,-baseline-commit $(RELEASE)) $(COMPARE)

## check: the API of discovery, formatting, vet and linters
check: apidiff format vet lint

apidiff:
	.ci/apidiff $(RELEASE)

# Most of golangci-lint is linters that are not enabled, so it is compiled without optimization.
linters:
	$(GO) build -C test/linters -gcflags='github.com/...=-N -l -dwarf=false' -o "$(TOOLS)/" tool

format: linters
	@files=$$($(GOFUMPT) -l $$(git ls-files -co --exclude-standard '*.go' | grep -vE '$(GENERATED)')) || exit; \
	if [ -n "$$files" ]; then echo "not gofumpt-ed:"; echo "$$files"; exit 1; fi

vet:
	status=0; \
	for module in $(MODULES); do $(GO) vet -C $$module ./... || status=1; done; \
	for module in . discovery; do GOOS=darwin GOARCH=arm64 $(GO) vet -C $$module ./... || status=1; done; \
	exit $$status

lint: linters
	status=0; \
	for module in $(MODULES); do \
		(cd $$module && $(STATICCHECK) ./...) || status=1; \
		(cd $$module && $(GOLANGCI) run) || status=1; \
	done; \
	exit $$status

## vulncheck: the known vulnerabilities that lookupd and lookupctl can reach, if built with this Go; downloads Go's database
vulncheck:
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./cmd/lookupd ./cmd/lookupctl

## record: what this commit stores, for the tests of the releases after it
record: build
	cd test && $(GO) run ./released/record ../bin released/testdata/$$(git rev-parse --short=7 HEAD)

## fuzz: each fuzz target for FUZZTIME, 10s by default
fuzz:
	./.ci/fuzz $(FUZZTIME)

## generate: the protobuf code; needs protoc
generate:
	$(GO) generate ./...

## image: the container image, from binaries built here; pulls nothing
image:
	./deploy/image.sh

## image-test: the documented Compose commands in a clone of HEAD, and their image beside that of make image; needs Compose 2 and pulls golang
image-test:
	./deploy/image-test.sh

## deb: only the .deb for this machine's architecture, into ./dist
deb:
	./deploy/dist.sh --deb

## dist: all that a release publishes, into ./dist
dist:
	./deploy/dist.sh

## package-test: the .deb and the RPM on hosts with systemd, and what the documents tell operators to do; needs root, Docker and debootstrap
package-test: dist
	./deploy/package/test.sh $(RELEASE)
	./deploy/package/hosts.sh $(RELEASE)

## up: three peers in containers        down: stop them, keep their data
# Without --no-build, Compose would build a LOOKUPD_IMAGE that it cannot pull, and run the checkout under that name.
up: image
	$(COMPOSE) up -d --no-build

# Compose 2 leaves the services of a profile running unless the profile is named.
down:
	$(COMPOSE) --profile nsq --profile monitoring down

clean:
	rm -rf bin dist
