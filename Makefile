# make dev    build, run a four-node cluster on this machine, and print what to paste next
# make test   install what the tests need and run all of them
# make test-softroce   what needs RDMA verbs, in emulated machines (scripts/softroce): ten minutes
# make check  builds for every way of building, vet, gofmt
# make test-fabric  pfc-check in emulated machines; its first part, fabric-short, is in make test
# make lint   golangci-lint on the Go files added since the release (scripts/lint)
# make demo-rdma            four nodes store files over RDMA, lose a node, and return the files
# make test-s3rdma          S3 over RDMA with the genuine libibverbs and libmlx5 over an emulated device
# make double DEST=folder   the emulated RDMA device, and with-device to run any program on it
# make bench-s3rdma  what serving S3 over RDMA costs beside HTTP, over the emulated device, into bench-s3rdma.md
# make bench  measure this machine into bench.json and bench.md (README, "Measuring")
# make build  bin/objstore; dynamic where it can load RDMA libraries, static with GOFLAGS=-tags=nordma

SHELL   := bash
GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
LDFLAGS := -s -w -X main.version=$(VERSION)
BUILD   := $(GO) build -ldflags '$(LDFLAGS)'

# The version comes from git describe above; stamping would fail where git distrusts the folder's owner.
export GOFLAGS += -buildvcs=false

DEV_DIR ?= dev-data
DEV_ARGS ?=
BENCH_ARGS ?=
DEMO_ARGS ?=
TEST_TIMEOUT ?= 40m # of a package: against hangs only. Tests that wait have limits of their own, and one that hangs is named by them

# Packages whose concurrency is worth the race detector's slowness; metadata itself and internal/lint have none.
RACE := ./admin/... ./client/... ./cluster/... ./cmd/... $(addprefix ./internal/,clientwait fabric/... loadgen verbs/... wire/...) ./metadata/host/... ./metadata/router ./object/... ./repair/... ./s3/... ./shard/...

.PHONY: build dev test tools vet lint unit race e2e demo-rdma test-softroce test-s3rdma double check bench bench-s3rdma clean

build:
	CGO_ENABLED=0 $(BUILD) -o bin/objstore ./cmd/objstore

dev: build
	exec bin/objstore dev --dir $(DEV_DIR) $(DEV_ARGS)

test: tools vet lint unit race e2e demo-rdma test-softroce fabric-short

tools:
	scripts/test-tools

vet:
	$(GO) vet ./...

lint:
	GO=$(GO) scripts/lint

unit:
	packages=$$($(GO) list ./...) && $(GO) test -timeout $(TEST_TIMEOUT) $$(grep -v /e2e <<<"$$packages")

race:
	$(GO) test -race -short -timeout $(TEST_TIMEOUT) $(RACE)

# One package, one test at a time: each has a cluster of its own on this machine's cores.
e2e:
	$(GO) test -count=1 -p 1 -timeout $(TEST_TIMEOUT) -v ./e2e ./e2e/compat ./e2e/s3rdma

demo-rdma: build
	scripts/demo-rdma $(DEMO_ARGS)

# Real RDMA verbs in emulated machines. Says why and skips where no such machine can run.
test-softroce:
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/softroce/...

# Needs root for network namespaces of its own.
test-s3rdma: tools
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) ./internal/verbs/double ./shard/dc ./shard/rc ./s3/rdma/... ./client
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/s3rdma

double:
	@test -n "$(DEST)" || { echo "make double DEST=folder" >&2; exit 2; }
	sh internal/verbs/double/src/build.sh "$(DEST)"

check: vet
	files=$$(git ls-files -co --exclude-standard '*.go') && unformatted=$$(gofmt -l $$files) && test -z "$$unformatted" || { gofmt -l . ; exit 1; }
	CGO_ENABLED=0 $(GO) build ./...
	CGO_ENABLED=0 GOARCH=arm64 $(GO) build ./...
	CGO_ENABLED=0 $(GO) build -tags nordma ./...
	$(GO) build -race -o bin/objstore-race ./cmd/objstore

bench: build
	$(GO) run ./scripts/bench -binary bin/objstore $(BENCH_ARGS)

# Needs root for network namespaces of its own, and a machine with nothing else to do (docs/operations/s3-rdma.md).
bench-s3rdma:
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/s3rdma -run TestWhatServingCosts -args -cost $(abspath bench-s3rdma.md) $(BENCH_ARGS)

clean:
	rm -rf bin bench-data

# pfc-check against a running kernel and between two emulated machines with RDMA: about ten minutes. It says so and
# succeeds where no emulated machine can run.
.PHONY: test-fabric fabric-short
test-fabric:
	scripts/pfc-check/kernel-test || [ $$? -eq 77 ]

# The part of it that reads dcbnl, ethtool and LLDP of a running kernel, on one machine: about a minute.
fabric-short:
	scripts/pfc-check/kernel-test read || [ $$? -eq 77 ]
