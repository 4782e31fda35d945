# What a user and the CI run. `make help` lists the targets; `make` alone builds.

SHELL      := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
MAKEFLAGS  += --no-print-directory
.DEFAULT_GOAL := build

GO      ?= go
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
# Arguments for `make demo` and `make bench-table`, e.g. make demo ARGS="--moves 6 --wan 50mbit/80ms".
ARGS    ?=
# Of what is random: `make sim` replays that seed alone, `make crash`, `make soak` and `make power` begin with it (1).
SEED    ?=
# For `make sim`: how many seeds, or a rule to break.
SEEDS   ?= 1000
BREAK   ?=
# For `make crash` and `make soak`: how many cases, 0 for all; how long to soak.
CASES   ?= 0
MINUTES ?= 60
# For `make deb`: amd64 or arm64. It is not read from the environment, where ARCH often means something else.
NATIVE   = $(shell $(GO) env GOHOSTARCH)
ARCH     = $(NATIVE)
DEB_DIR ?= build
# For `make fuzz`: the time for all targets together, and a regular expression that selects them by directory/FuzzName.
FUZZ_SECONDS ?= 600
FUZZ    ?=
# For `make power`: how often.
CUTS    ?= 1000
# For `make test-upgrade`: the commit of the release to upgrade from.
RELEASE ?= 786edb9

# An older Go fetches the toolchain that go.mod names, through the module proxy.
export GOTOOLCHAIN ?= auto

# The binary, the tests, the linters and whatever the tests build use the same settings, so each package is compiled only once.
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS 2>/dev/null)) -trimpath

# Where the pinned linters and code generators are kept, so that they outlive `make clean` and a clone.
TOOLS ?= $(or $(XDG_CACHE_HOME),$(or $(HOME),/root)/.cache)/drover/tools
export TOOLS

GOLANGCI  := $(TOOLS)/golangci-lint
ROOT_ONLY = case $$(id -u) in 0) ;; *) echo "make $@: needs root: it makes namespaces, mounts and cgroups. Run: sudo make $@" >&2; exit 1;; esac

# Where transparent huge pages are always on, they keep resident what Go has given back: some 10 MiB of an agent.
# https://go.dev/doc/gc-guide#Linux_transparent_huge_pages; a //go:debug line can't say this one.
SMALL_PAGES = -X runtime.godebugDefault=disablethp=1

BUILD = $(GO) build -ldflags '-s -w -X main.version=$(VERSION) $(SMALL_PAGES)'

# The packages that link the Kubernetes client. Compiling that once more for the race detector takes minutes, so only
# make test-kubernetes does.
WITH_CLIENT    = $(shell $(GO) list -f '{{range .Deps}}{{if eq . "k8s.io/client-go/rest"}}{{$$.ImportPath}}{{end}}{{end}}' ./...)
# These start no goroutine, and the race detector makes their tests twenty times slower.
SEQUENTIAL     = $(shell $(GO) list ./test/structure ./internal/manifest ./internal/yamlfile)
WITH_RACE      = $(filter-out $(WITH_CLIENT) $(SEQUENTIAL),$(shell $(GO) list ./...))
# Go's race detector crashes when two threads fire timers of one testing/synctest bubble (https://go.dev/issue/78156), so it
# gets one thread. It finds races by the lack of synchronization, and doesn't need them to happen at the same instant.
RACE_TESTS     = CGO_ENABLED=1 $(GO) test -race -cpu 1 -timeout 20m

ROOT_TESTS = -exec 'unshare --mount --propagation private' -count 1 -timeout 25m
MESH_TESTS = $(GO) test -tags root $(ROOT_TESTS) -parallel 3 ./test/host

.PHONY: fuzz kubernetes manifests power sim sim-breaks matrix build man deb cross test-package deps demo test test-hosts check lint vuln bench bench-table clean proto fmt help tools crash soak compat test-upgrade
.PHONY: unit-tests test-mesh test-strict test-observability deps-host lab-kubernetes demo-kubernetes test-kubernetes test-kubernetes-sample

build: ## build bin/drover, one static binary
	@echo "build: bin/drover $(VERSION)"
	@mkdir -p bin
	@$(BUILD) -o bin/drover ./cmd/drover

kubernetes: build ## build bin/kubectl-drover, the DaemonSet's image bin/drover-image.tar and the Helm chart bin/drover-chart.tgz
	@echo "kubernetes: bin/drover-node, drover-runtime, drover-cni and kubectl-drover"
	@$(BUILD) -o bin/ ./cmd/drover-node ./cmd/drover-runtime ./cmd/drover-cni ./cmd/kubectl-drover
	@GO=$(GO) configs/package/image.sh $(VERSION) bin

manifests: ## generate configs/kubernetes/drover.yaml from the Helm chart
	@PATH="$(TOOLS)/kubernetes/conda/bin:$$PATH" configs/kubernetes/manifests.sh >configs/kubernetes/drover.yaml

man: build ## write the manual pages to build/man
	@echo "man: build/man"
	@rm -rf build/man
	@SOURCE_DATE_EPOCH=$$(git log -1 --format=%ct) bin/drover man build/man

deb: build ## pack build/drover_*.deb and the patched CRIU as build/drover-criu_*.deb; ARCH=arm64 cross-builds the first
	@case "$(ARCH)" in \
	$(NATIVE)) \
		GO=$(GO) configs/package/deb.sh bin/drover $(VERSION) $(DEB_DIR); \
		configs/package/criu-deb.sh $(VERSION) $(DEB_DIR);; \
	amd64 | arm64) \
		GOARCH=$(ARCH) $(BUILD) -o build/$(ARCH)/drover ./cmd/drover; \
		GO=$(GO) configs/package/deb.sh build/$(ARCH)/drover $(VERSION) $(DEB_DIR) bin/drover; \
		echo "deb: CRIU is not cross-built; for drover-criu, run make deb on an $(ARCH) host";; \
	*) echo "make deb: ARCH=$(ARCH) is not supported; use amd64 or arm64" >&2; exit 1;; \
	esac

cross: ## build and vet all packages and their tests for arm64
	@echo "cross: go build and go vet for arm64"
	@GOARCH=arm64 $(GO) build ./...
	@GOARCH=arm64 $(GO) vet -tags root ./...

test-package: ## install the packages in a minimal Debian and move a pod; also with an unpatched CRIU, go install, and arm64 under qemu-user
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(GO) test -tags packaging -count 1 -timeout 30m -v ./test/package $(ARGS)

deps: ## install what this host lacks (runc, conmon, CRIU, ...), saying what and why
	@configs/deps.sh host
	@for tool in chromium prometheus; do configs/deps.sh $$tool || echo "deps: continuing without $$tool, which only the tests need"; done
	@if command -v micromamba >/dev/null; then configs/deps.sh kubernetes || echo "deps: continuing without Kubernetes, which only the lab needs"; \
	else echo "deps: skipping Kubernetes for the lab, which needs micromamba; see configs/deps.sh kubernetes"; fi

deps-host:
	@configs/deps.sh host

demo: ## move a live Redis around three sites on this machine
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	bin/drover lab demo $(ARGS)

demo-kubernetes: lab-kubernetes ## move a live Redis between two Kubernetes clusters on this machine
	bin/drover lab demo --kubernetes $(ARGS)

check: build lint ## build, vet, lint, unit and simulation tests with the race detector and few seeds; no root
	@$(MAKE) unit-tests

unit-tests:
	@echo "test: without root, with the race detector, and with few seeds where they are random"
	@$(RACE_TESTS) -short $(WITH_RACE)
	@$(GO) test -short -timeout 20m $(WITH_CLIENT) $(SEQUENTIAL)

test: ## every test but matrix, test-mesh, test-observability, test-kubernetes, test-hosts, test-upgrade and test-package: those of check, then with all seeds, and those that need root, with real CRIU and namespaces
	@$(ROOT_ONLY)
	@$(MAKE) deps-host tools
	@configs/deps.sh checkpointctl
	@configs/deps.sh chromium
	@configs/deps.sh prometheus
	@$(MAKE) build
	@$(MAKE) unit-tests
	@echo "test: with all seeds and with root, two packages at a time, each with mounts of its own"
	@$(GO) test -tags root -p 2 $(ROOT_TESTS) $$(configs/test-packages.sh)
	@echo "test: a sample of the tests on whole meshes; make test-mesh runs them all"
	@$(MESH_TESTS) -run "^($$(paste -sd '|' test/host/sample.txt))$$"

test-mesh: ## all tests on whole meshes in a lab, of which make test runs a sample (30 minutes)
	@$(ROOT_ONLY)
	@$(MAKE) deps-host build
	@configs/deps.sh checkpointctl
	@configs/deps.sh prometheus
	@configs/deps.sh chromium
	@$(MESH_TESTS) -timeout 60m $(ARGS)

test-strict: ## the tests of moves, failover and standbys in strict meshes, where plain nodes own the pods
	@$(ROOT_ONLY)
	@$(MAKE) deps-host build
	@DROVER_TEST_TRUST=strict $(MESH_TESTS) -run "^($$(paste -sd '|' test/host/strict.txt))$$" $(ARGS)

test-observability: ## the longer tests of the web view in Chromium, and of the logs with a real journald
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@configs/deps.sh chromium
	@configs/deps.sh journald
	@$(GO) test -tags root,observability $(ROOT_TESTS) ./test/browser ./internal/logs

test-hosts: ## install the package on two emulated Debian hosts, move a pod, reboot, cut the link, upgrade, purge (15 minutes)
	@$(ROOT_ONLY)
	@configs/deps.sh test-hosts
	@$(MAKE) build
	@$(GO) test -tags hosts -count 1 -timeout 30m -v ./test/hosts

test-kubernetes: lab-kubernetes ## move the kubelet's pods on two real clusters; ARGS="-containerd 1.7 -proxy-mode iptables" for the other variants
	@$(if $(findstring 1.7,$(ARGS)),configs/deps.sh kubernetes 1.7)
	@$(RACE_TESTS) $(WITH_CLIENT)
	@$(GO) test -tags kubernetes -count 1 ./test/chart
	@$(GO) test -tags kubernetes -count 1 -timeout 60m -parallel 4 -v ./test/kubernetes $(ARGS)

test-kubernetes-sample: lab-kubernetes ## the same for one pod, on one node in each cluster
	@$(GO) test -tags kubernetes -count 1 ./test/chart
	@$(GO) test -tags kubernetes -count 1 -timeout 8m -v -run '^TestSample$$' ./test/kubernetes -sites 2

# What drover lab up --kubernetes needs. The download runs while the programs compile.
lab-kubernetes:
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@configs/deps.sh kubernetes & download=$$!; $(MAKE) build kubernetes; wait $$download

test-upgrade: ## make a mesh with RELEASE=786edb9, upgrade it node by node under a client, move a pod both ways, take a node back
	@$(ROOT_ONLY)
	@old=$$(test/upgrade/release.sh $(RELEASE)); \
	$(MAKE) deps-host build; \
	$(MAKE) -C "$$old" build VERSION=$(RELEASE); \
	$(GO) test -tags upgrade -count 1 -timeout 15m -v -run '^TestRollingUpgrade$$' ./test/upgrade -old "$$old/bin/drover" -new "$(CURDIR)/bin/drover"

compat: ## fail if a released Go name, command, flag, JSON field, exit code, config field or API method is gone or changed
	@echo "compat: comparing this tree with each baseline in test/compat/testdata"
	@$(GO) run ./test/compat $(wildcard test/compat/testdata/*/)

lint: tools ## vet and golangci-lint on all build tags; go.mod is tidy
	@echo "lint: go mod tidy, go vet and golangci-lint"
	@$(GO) mod tidy -diff
	@$(GO) vet -tags root,hosts,matrix,upgrade,packaging,kubernetes,observability ./...
	@$(GOLANGCI) run --allow-serial-runners --build-tags root,hosts,matrix,upgrade,packaging,kubernetes,observability ./...

sim: ## run SEEDS=1000 simulated meshes full of faults; SEED=7 replays one, BREAK=rule breaks a rule and must fail (docs/lab.md)
	@mkdir -p bin
	@$(GO) build -o bin/simulate ./test/sim/simulate
	@bin/simulate $(if $(SEED),-seed "$(SEED)",-seeds "$(SEEDS)" $(if $(BREAK),-break "$(BREAK)")) $(ARGS)

sim-breaks: ## break each rule of ownership in turn: the simulation must notice every time
	@mkdir -p bin
	@$(GO) build -o bin/simulate ./test/sim/simulate
	@bin/simulate -breaks $(ARGS)

fuzz: ## fuzz every parser, for FUZZ_SECONDS=600 in all; FUZZ=transport/ selects by directory or name
	@GO=$(GO) configs/fuzz.sh '$(FUZZ_SECONDS)' '$(value FUZZ)'

vuln: ## look for known vulnerabilities in what is called (needs the network)
	@configs/deps.sh govulncheck
	@$(TOOLS)/govulncheck ./...

matrix: ## move each of a table of programs by others there and back; prints it, and writes build/matrix.json
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	@echo "matrix: test/programs"
	@DROVER_MATRIX=$(CURDIR)/build/matrix.json $(GO) test -tags root,matrix -count 1 -timeout 20m -v -run '^(TestPrograms|TestNginxAndPHPFPM.*)$$' ./test/host

crash: ## strike moves at each step with each fault on a real mesh; writes build/crash.json (all: an hour; CASES=10 SEED=1: 3)
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	@$(GO) build -o build/crash ./test/crash
	@rm -rf build/crash-logs
	build/crash -cases $(CASES) -seed $(or $(SEED),1) -report build/crash.json -logs build/crash-logs

soak: ## move pods and strike at random for MINUTES=60, and look whether anything grows; writes build/soak.json
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	@$(GO) build -o build/crash ./test/crash
	@rm -rf build/soak-logs
	build/crash -soak $(MINUTES)m -seed $(or $(SEED),1) -report build/soak.json -logs build/soak-logs

power: ## take the power from a node's store, and from the standbys that it keeps, CUTS=1000 times, with what was not flushed: nothing acknowledged may be lost (SEED=7: others)
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	CUTS=$(CUTS) SEED=$(SEED) $(GO) test -tags root $(ROOT_TESTS) -timeout 60m -run '^TestPowerCuts$$' ./test/volatile ./agent

bench: ## the benchmarks, side by side with what one would pick instead
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	@echo "bench: test/bench"
	@$(GO) test -tags root -run '^$$' -bench . -benchmem -timeout 60m ./test/bench/...

bench-table: ## measure twelve moves, 10 MiB to 4 GiB over three links, into the table of docs/BENCHMARKS.md (an hour)
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	bin/drover bench migrate --table docs/BENCHMARKS.md $(ARGS)

proto: ## generate the control API's Go code from its .proto files
	@configs/deps.sh protoc
	@echo "proto: agent/api"
	@PATH="$(TOOLS):$$PATH" $(GO) generate ./agent/api

fmt: tools ## format the Go code
	@$(GOLANGCI) fmt ./...

tools:
	@configs/deps.sh golangci-lint

clean: ## remove what build and the tests made (not what deps installed)
	@echo "clean: bin/, build/ and the cached test results"
	@rm -rf bin build
	@$(GO) clean -testcache

help: ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
