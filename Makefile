# Targets need Go and git alone, but for race: gcc; generate: protoc; image and up: Docker.

GO := go
GOFUMPT     := $(GO) run mvdan.cc/gofumpt@v0.12.0
STATICCHECK := $(GO) run honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOLANGCI    := $(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
GENERATED   := \.pb\.go$$|\.pb\.txt$$
# Without a package list go test shows what was printed: the tests that this
# machine cannot run, and why. LOOKUPD_FAULTS=require makes those fail.
# Packages of the root module with such tests, so they run without a list too.
MAY_SKIP := cmd/lookupctl cluster/transport store/datadir
SPACE    := $(subst ,, )
# The same settings for all, so that tests find in Go's cache what build compiled.
export CGO_ENABLED := 0
export GOFLAGS += -trimpath
# Tests wait more than they compute: more run at a time than there are cores.
# check has vet.
TEST   := $(GO) test -vet=off -parallel 8 -timeout 30m
# The first run compiles Helm and other tools.
DEPLOY := cd deploy && $(TEST)
E2E    := cd test/e2e && $(TEST) -timeout 1h

.PHONY: all build run dev test product test-all check apidiff format vet lint race arrows e2e proof proof-long bench seeded record fuzz generate image dist package-test up down clean help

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

## test: the product, with real nsqd, nsqadmin and nsqlookupd, in about six minutes; it says what it leaves out
test: product
	$(E2E) -short
	@echo "Left out: tests that take long, of packages and manifests, and of the tests' own tools. 'make test-all' has them."

product:
	$(TEST) $$($(GO) list ./... | grep -vE '/($(subst $(SPACE),|,$(MAY_SKIP)))$$')
	@skips=$$(mktemp); for dir in $(MAY_SKIP); do (cd $$dir && $(TEST)) >$$skips.out 2>&1; code=$$?; \
	  cat $$skips.out; grep '^SKIPPED' $$skips.out >>$$skips; [ $$code -eq 0 ] || exit $$code; done; \
	  echo "$$(wc -l <$$skips) tests of these SKIPPED"; rm -f $$skips $$skips.out
	cd discovery && $(TEST) ./...

## test-all: all tests, in about 20 minutes
test-all: product
	cd test && $(TEST) ./lab ./model ./overlay ./proof ./proof/check ./proof/ledger ./proof/round ./bench/... ./released/...
	$(DEPLOY)
	$(E2E)

## proof: try to break every promise, about 17 minutes; needs root, loop devices and strace for all of it
proof:
	cd test && $(GO) run ./proof ci $(PROOF)

## proof-long: an hour and a half of mixed rounds, and what else goes into the ledger
proof-long:
	cd test && $(GO) build -o ../bin/proof ./proof && ../bin/proof mixed -for 95m -ledger && \
	  ../bin/proof powercuts -n 200 -ledger && ../bin/proof corruption -n 300 -ledger && ../bin/proof disks -ledger && ../bin/proof paused -n 500 -ledger && \
	  ../bin/proof docker -ledger && ../bin/proof bugs -ledger && ../bin/proof report

## bench: measure lookupd beside nsqlookupd and etcd, about half an hour on a machine that does nothing else
bench:
	cd test && $(GO) build -o ../bin/bench ./bench
	bin/bench -json bin/bench.json $(BENCH)
	$(if $(findstring -only,$(BENCH)),,cd test && $(GO) run ./discovery latency && $(GO) run ./discovery publish)

## check: what must be clean before a push
check: apidiff format vet lint arrows race

apidiff:
	.ci/apidiff 9cabeae

format:
	@files=$$($(GOFUMPT) -l $$(git ls-files -co --exclude-standard '*.go' | grep -vE '$(GENERATED)')); \
	if [ -n "$$files" ]; then echo "not gofumpt-ed:"; echo "$$files"; exit 1; fi

vet:
	$(GO) vet ./...
	cd test && $(GO) vet ./...
	cd deploy && $(GO) vet ./...
	cd discovery && $(GO) vet ./...
	GOOS=darwin GOARCH=arm64 $(GO) vet ./cmd/lookupd ./cmd/lookupctl

lint:
	$(STATICCHECK) ./...
	cd test && $(STATICCHECK) ./...
	cd deploy && $(STATICCHECK) ./...
	cd discovery && $(STATICCHECK) ./...
	for module in . discovery test deploy; do (cd $$module && $(GOLANGCI) run) || exit; done

## arrows: imports go one way
arrows:
	$(GO) test -count=1 -run TestImports .

# One package at a time: several clusters with the race detector on two cores
# make each other miss their deadlines.
# The detector sleeps for a second at each exit, and some tests start many processes.
race: export GORACE=atexit_sleep_ms=0
race:
	CGO_ENABLED=1 $(TEST) -race -p 1 ./...
	cd test && CGO_ENABLED=1 $(TEST) -race ./model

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
