# make build           build bin/objstore and bin/pfc-check; GOFLAGS=-tags=nordma makes them static, without RDMA
# make install         install under PREFIX (default /usr/local), staged in DESTDIR if set; make uninstall reverses it
# make dist            build deb, rpm and tar.gz for ARCHES (default amd64 arm64), and the Python wheel, in DIST_DIR (default dist)
# make dev             run a four-node cluster on this machine
# make demo-rdma       store files over emulated RDMA, silence a port, kill a node, and read them back
# make double DEST=DIR build the emulated RDMA device
#
# Tests (docs/testing.md):
# make presubmit       the checks that most often fail in CI, on what has changed: about a minute
# make generate        rewrite the generated parts of the manual
# make test            go test -short ./... and a few real clusters: no root needed
# make test-all        lint and every test; needs root. make test-slow leaves out lint.
# make test-rest       what make test has left of test-all. CI runs the two, within 45 minutes on two cores.
# make test-nvidia     the tests with NVIDIA's client library, after you have accepted its licence
# make test-gpu        the Python package on this host's GPU, and its rates; PYTHON needs PyTorch, GPU_ARGS=--help lists options
# make test-gpu-archive   those tests as bin/objstore-gpu-tests.tar.xz, for a GPU host without Go
# make soak            long and random tests; SOAK selects some of sim, fuzz, race, power, deadlines, softroce and cluster
# make lint            golangci-lint, which has the checks of go vet; the released Python API, ruff and mypy
# make check           every build variant, go vet and gofmt
# make unit, race, e2e, test-s3rdma, test-python, test-softroce, test-fabric   one layer each
#
# Benchmarks (docs/performance.md):
# make bench           S3 over HTTP, into bench.json and bench.md
# make bench-peer      large objects compared with MinIO (PEER=path of its binary), into bench.json, bench.md and bench.svg
# make bench-cp        objstore cp compared with s5cmd: rate and CPU time
# make bench-migrate   objstore migrate compared with mc mirror: time and peak memory
# make bench-replication   a backlog's drain against objstore migrate, its memory, and the lag against MinIO's
# make bench-scale     CPU per request at 200,000 and at 2 million objects
# make bench-cores     one node on 1, 2, 4 and more cores: rates, CPU time and contended locks
# make bench-s3rdma    CPU cost of S3 over emulated RDMA and over HTTP, into bench-s3rdma.md
# make bench-model     share of 400 Gb/s ports that the design fills, in a model, into bin/model/results.md
# make bench-python    the Python client's CPU time and memory, and what its checkpoints cost twelve nodes
# make bench-softroce  shard transport compared with ib_read_bw, and the cost of incast control, on Soft-RoCE

SHELL   := bash
export GO ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
LDFLAGS  = -s -w -X main.version=$(VERSION)
BUILD    = $(GO) build -ldflags '$(LDFLAGS)'

# The version comes from git describe above; stamping would fail where git distrusts the folder's owner.
# Debug information takes a tenth of the compile time. The binaries are stripped, and stack traces do not use it.
export GOFLAGS += -buildvcs=false -trimpath -gcflags=all=-dwarf=false
# As in the shipped binary, so that builds, tests and linters share one compilation.
export CGO_ENABLED = 0
# Turns on the process tests, the virtual machines and the simulators, which plain go test leaves out.
export E2E = 1

ARCHES ?= amd64 arm64
DIST_DIR ?= dist
DEV_DIR ?= dev-data
DEV_ARGS ?=
BENCH_ARGS ?=
DEMO_ARGS ?=
GPU_ARGS ?=
# Per package. It only ends a run that hangs.
export TEST_TIMEOUT ?= 40m

.PHONY: build binary install uninstall dist dev presubmit generate test test-all test-slow test-rest test-nvidia test-gpu test-gpu-archive soak tools vet lint unit race e2e demo-rdma test-softroce test-s3rdma test-python double check bench bench-peer bench-cp bench-migrate bench-replication bench-scale bench-cores bench-s3rdma bench-model bench-python bench-softroce clean

build: binary
	$(BUILD) -o bin/pfc-check ./scripts/pfc-check
	scripts/build-extras bin

binary:
	$(BUILD) -o bin/objstore ./cmd/objstore

# Only the checkout's owner builds, so that sudo make install needs no Go and leaves no files of root here.
install:
	@if [ -O . ] && command -v $(GO) >/dev/null; then $(MAKE) build; else echo "Installing the result of the last make build."; fi
	@deploy/install

uninstall:
	@deploy/install --uninstall

# Without VERSION=, the script derives one that package managers can order.
dist:
	scripts/dist '$(DIST_DIR)' '$(if $(filter file,$(origin VERSION)),,$(VERSION))' $(ARCHES)

dev: binary
	exec bin/objstore dev --dir $(DEV_DIR) $(DEV_ARGS)

presubmit:
	@scripts/presubmit

generate:
	@scripts/presubmit generate

test:
	@scripts/test quick

test-all:
	@scripts/test all

test-slow:
	@scripts/test slow

test-rest:
	@scripts/test rest

test-nvidia:
	@scripts/test-nvidia

test-gpu: binary
	@scripts/test-gpu $(GPU_ARGS)

test-gpu-archive: binary
	scripts/test-gpu archive bin/objstore-gpu-tests.tar.xz

soak:
	@scripts/soak $(SOAK)

tools:
	scripts/test-tools
	scripts/test-apps-tools

vet:
	$(GO) vet ./...
	$(GO) vet -tags nvidia ./e2e/s3rdma

lint:
	scripts/lint
	scripts/lint-python

unit:
	@scripts/test packages sim

# RACE=PACKAGE… checks only those packages.
race:
	@scripts/test race

e2e:
	@scripts/test alone quiet cluster

demo-rdma: binary
	scripts/demo-rdma $(DEMO_ARGS)

# Real RDMA verbs in emulated machines, the long tests included. Says why and skips where no such machine can run.
test-softroce:
	E2E_SOAK=1 $(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/softroce/...

# Needs root or user namespaces.
test-s3rdma:
	scripts/test-tools quick
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) ./internal/verbs/double ./shard/dc ./shard/rc ./s3/rdma/... ./client
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/s3rdma

test-python:
	scripts/test-tools quick
	scripts/test-apps-tools python
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/s3rdma -run Python

double:
	@test -n "$(DEST)" || { echo "make double DEST=folder" >&2; exit 2; }
	sh internal/verbs/double/src/build.sh "$(DEST)"

check: vet
	files=$$(git ls-files -co --exclude-standard '*.go') && unformatted=$$(gofmt -l $$files) && test -z "$$unformatted" || { gofmt -l . ; exit 1; }
	$(GO) build ./...
	GOARCH=arm64 $(GO) build ./...
	$(GO) build -tags nordma ./...
	CGO_ENABLED=1 $(GO) build -race -o bin/objstore-race ./cmd/objstore

bench: binary
	$(GO) run ./scripts/bench -binary bin/objstore $(BENCH_ARGS)

bench-peer: binary
	$(GO) run ./scripts/bench -binary bin/objstore -preset large -peer '$(or $(PEER),$(error set PEER to the path of a MinIO server binary))' $(BENCH_ARGS)

bench-cp:
	scripts/test-apps-tools
	CI=true $(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/s3rdma -run TestCompareCpWithS5cmd -args -cp-rounds 3 $(BENCH_ARGS)

bench-migrate:
	scripts/test-apps-tools
	CI=true $(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/migrate -run TestCompareWithMirror -args -mirror 5000x4KiB,20000x4KiB,16x64MiB $(BENCH_ARGS)

bench-replication:
	scripts/test-apps-tools
	CI=true $(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/replication -run TestCompareWithMigrateAndMinIO -args -backlogs 4000x4KiB,48x16MiB $(BENCH_ARGS)

bench-scale: binary
	$(GO) run ./scripts/bench -binary bin/objstore -preset scale $(BENCH_ARGS)
	$(GO) test -run '^$$' -bench IndexScale -benchtime 5x ./shard/store

bench-cores: binary
	$(GO) test -c -o bin/bench.test ./scripts/bench
	bin/bench.test -test.run '^$$' -test.bench Cores -test.benchtime 1x -- $(BENCH_ARGS)

# Needs root for network namespaces of its own, and a machine with nothing else to do (docs/performance.md).
bench-s3rdma:
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/s3rdma -run TestWhatServingCosts -args -cost $(abspath bench-s3rdma.md) $(BENCH_ARGS)

# Needs the same, 20 GB of memory, and micromamba or E2E_PYTHON. With CI=true, a missing tool is a failure.
bench-python:
	scripts/test-tools demo
	[ -n "$$E2E_PYTHON" ] || scripts/test-apps-tools python
	CI=true $(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/s3rdma -run TestWhatPythonClientsCost -args -python-bench client_cpu,small_uploads,checkpoint_load,many_files,fsspec_load,fsspec_small,boto3_transfers,one_process,load_cost,checkpoint_memory,checkpoint_cost,kv_blocks,release_cpu $(BENCH_ARGS)

# Needs root, 12 GB of memory and 20 GB of disk.
bench-model:
	GO='$(GO)' scripts/bench-model $(BENCH_ARGS)

# Needs a machine with nothing else to do.
bench-softroce:
	$(GO) test -count=1 -timeout $(TEST_TIMEOUT) -v ./e2e/softroce -run TestShardsKeepUpWithPerftest -args -pace
	$(GO) test -c -o bin/rdma.test ./shard/rdma
	scripts/softroce/vm -- '$(abspath bin/rdma.test) -test.run NONE -test.bench DeviceIncast -test.benchtime 21x'

clean:
	rm -rf bin dist bench-data

# pfc-check against a running kernel and between two emulated machines with RDMA: about ten minutes. It says so and
# succeeds where no emulated machine can run.
.PHONY: test-fabric
test-fabric:
	scripts/pfc-check/kernel-test || [ $$? -eq 77 ]
