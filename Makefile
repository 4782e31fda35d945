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
STEPS   ?= 40
# For `make deb`: amd64 or arm64. It is not read from the environment, where ARCH often means something else.
NATIVE   = $(shell $(GO) env GOHOSTARCH)
ARCH     = $(NATIVE)
DEB_DIR ?= build
# For `make fuzz`: the time for all targets together, and a regular expression that selects them by directory/FuzzName.
FUZZ_SECONDS ?= 600
FUZZ    ?=
# For `make power`: how often.
CUTS    ?= 1000
# For the test targets: a regular expression that selects tests by name. Their ARGS are flags for go test.
RUN     ?=
# For `make test-all` and `make test-list`: some of the suites, and a part of the tests, such as 3/12.
SUITES  ?=
SHARD   ?=
# For `make test-all`: failed or all, to repeat tests that have a result.
AGAIN   ?=
# For `make test-sample` and `make test-list`: the hash of the commit whose sample to take.
SAMPLE  ?=

# An older Go fetches the toolchain that go.mod names, through the module proxy.
export GOTOOLCHAIN ?= auto

# The binary, the tests, the linters and whatever the tests build use the same settings, so each package is compiled only once.
# The binary and the tests are linked without debug information, so the compiler need not write any.
COMPILE := -trimpath -gcflags=all=-dwarf=false
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out $(COMPILE),$(shell $(GO) env GOFLAGS 2>/dev/null)) $(COMPILE)

# Compiling is most of a first test run. Collecting garbage late speeds it up, but takes memory that a small host may lack for make build.
test test-% lint compat cross: GOFLAGS += '-toolexec=env GOGC=off GOMEMLIMIT=1GiB'

# Where the pinned linters and code generators are kept, so that they outlive `make clean` and a clone.
TOOLS ?= $(or $(XDG_CACHE_HOME),$(or $(HOME),/root)/.cache)/drover/tools
export TOOLS

# The linter caches findings with absolute paths. In another checkout they would escape the exclusions, so each has its own cache.
GOLANGCI  := GOLANGCI_LINT_CACHE='$(CURDIR)/build/lint-cache' $(TOOLS)/golangci-lint
ROOT_ONLY = case $$(id -u) in 0) ;; *) echo "make $(MAKECMDGOALS): needs root: it makes namespaces, mounts and cgroups. Run: sudo make $(MAKECMDGOALS)" >&2; exit 1;; esac

# Where transparent huge pages are always on, they keep resident what Go has given back: some 10 MiB of an agent.
# https://go.dev/doc/gc-guide#Linux_transparent_huge_pages; a //go:debug line can't say this one.
SMALL_PAGES = -X runtime.godebugDefault=disablethp=1

BUILD = $(GO) build -ldflags '-s -w -X main.version=$(VERSION) $(SMALL_PAGES)'

TAGS = root,hosts,long,matrix,upgrade,packaging,kubernetes,observability

# test/internal/runner/suites.go says what each suite runs and needs. With exec, a signal for make reaches the runner.
RUNNER = $(GO) build -o build/test-runner ./test/internal/runner; GO=$(GO) exec build/test-runner -run '$(subst ','\'',$(value RUN))'
suites = $(RUNNER) -suites '$(1)' $(2) -- $(ARGS)

.PHONY: fuzz kubernetes manifests power sim sim-breaks matrix build man deb cross test-package deps demo test test-hosts check lint vuln bench bench-table clean proto fmt help tools crash life soak compat test-upgrade
.PHONY: unit-tests test-mesh test-strict test-observability lab-kubernetes demo-kubernetes test-kubernetes test-kubernetes-sample test-kubernetes-hosts
.PHONY: test-all test-list test-sample test-race test-components test-arm64 test-prerequisites crash-program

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

deb: build ## pack build/drover_*.deb and the patched CRIU as build/drover-criu_*.deb; ARCH=arm64 cross-builds both
	@case "$(ARCH)" in \
	$(NATIVE)) \
		GO=$(GO) configs/package/deb.sh bin/drover $(VERSION) $(DEB_DIR); \
		configs/package/criu-deb.sh $(VERSION) $(DEB_DIR);; \
	amd64 | arm64) \
		GOARCH=$(ARCH) $(BUILD) -o build/$(ARCH)/drover ./cmd/drover; \
		GO=$(GO) configs/package/deb.sh build/$(ARCH)/drover $(VERSION) $(DEB_DIR) bin/drover; \
		configs/package/criu-deb.sh $(VERSION) $(DEB_DIR) $(ARCH);; \
	*) echo "make deb: ARCH=$(ARCH) is not supported; use amd64 or arm64" >&2; exit 1;; \
	esac

cross: ## build and vet all packages and their tests for arm64
	@echo "cross: go build and go vet for arm64"
	@GOARCH=arm64 $(GO) build ./...
	@GOARCH=arm64 $(GO) vet -tags root ./...

test-package: test-prerequisites ## install the packages in a minimal Debian and move a pod; also with an unpatched CRIU, go install, and arm64 under qemu-user
	@$(call suites,package)

deps: ## install what this host lacks (runc, conmon, CRIU, ...), saying what and why
	@configs/deps.sh host
	@for tool in chromium prometheus; do configs/deps.sh $$tool || echo "deps: continuing without $$tool, which only the tests need"; done
	@if command -v micromamba >/dev/null; then configs/deps.sh kubernetes || echo "deps: continuing without Kubernetes, which only the lab needs"; \
	else echo "deps: skipping Kubernetes for the lab, which needs micromamba; see configs/deps.sh kubernetes"; fi

deps-%:
	@configs/deps.sh $*

deps-containerd-1.7:
	@configs/deps.sh kubernetes 1.7

demo: ## move a live Redis around three sites on this machine
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	bin/drover lab demo $(ARGS)

demo-kubernetes: lab-kubernetes ## move a live Redis between two Kubernetes clusters on this machine
	bin/drover lab demo --kubernetes $(ARGS)

check: build lint ## build, lint, and run the unit tests, also with the race detector; no root
	@$(MAKE) unit-tests

unit-tests:
	@$(call suites,unit race)

# What most suites need, including Go and a C compiler. The runner installs the rest.
test-prerequisites:
	@$(ROOT_ONLY)
	@configs/deps.sh host

test: test-prerequisites ## the unit tests and a few real moves
	@$(call suites,unit moves)

test-all: test-prerequisites ## every suite, for hours; writes build/test-all.json and resumes from it; takes SHARD=3/12, SUITES, RUN and AGAIN
	@$(RUNNER) -report build/test-all.json -suites '$(SUITES)' -shard '$(SHARD)' -again '$(AGAIN)' -- $(ARGS)

test-list: ## print the suite and name of each test; takes SHARD, SUITES, RUN and SAMPLE
	@$(RUNNER) -list -suites '$(SUITES)' -shard '$(SHARD)' -sample '$(SAMPLE)'

test-sample: test-prerequisites ## the mesh and Kubernetes tests that CI runs for this commit, or for SAMPLE=COMMIT
	@$(RUNNER) -sample '$(or $(SAMPLE),$(shell git rev-parse HEAD),0000000)' -- $(ARGS)

test-race: ## the packages that use goroutines, with the race detector; takes SHARD
	@$(call suites,race,-shard '$(SHARD)')

test-components: test-prerequisites ## each package against real CRIU, runc, namespaces and Helm
	@$(call suites,root chart)

test-mesh: test-prerequisites ## the tests on whole meshes in a lab
	@$(call suites,moves mesh)

test-strict: test-prerequisites ## the tests of moves, failover and standbys in strict meshes, where plain nodes own the pods
	@$(call suites,strict)

test-observability: test-prerequisites ## the longer tests of the web view in Chromium, and of the logs with a real journald
	@$(call suites,observability)

test-hosts: test-prerequisites ## install the package on two emulated Debian hosts, move a pod, reboot, cut the link, upgrade, purge
	@$(call suites,hosts)

test-arm64: test-prerequisites ## install the packages on emulated arm64 hosts, and move pods between CPUs, page sizes and architectures
	@$(call suites,arm64)

test-kubernetes: test-prerequisites ## move the kubelet's pods on two real clusters
	@$(if $(findstring 1.7,$(ARGS)),$(MAKE) deps-containerd-1.7)
	@$(if $(findstring flannel,$(ARGS)),$(MAKE) deps-pod-network)
	@$(call suites,kubernetes)

test-kubernetes-sample: ## the same for one pod, on one node in each cluster
	@$(MAKE) test-kubernetes RUN=/TestSample ARGS=-sites=2

test-kubernetes-hosts: test-prerequisites ## install the chart on two emulated nodes with systemd and AppArmor, upgrade, move pods, reboot, uninstall
	@$(call suites,kubernetes-hosts)

# What drover lab up --kubernetes needs. The download runs while the programs compile.
lab-kubernetes:
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@configs/deps.sh kubernetes & download=$$!; $(MAKE) build kubernetes; wait $$download

test-upgrade: test-prerequisites ## make a mesh with each release, and upgrade it node by node under a client
	@$(call suites,upgrade)

compat: ## fail if a released Go name, command, flag, JSON field, exit code, config field, API method, chart value, metric or the like is gone or changed
	@echo "compat: comparing this tree with each baseline in test/compat/testdata"
	@$(GO) run ./test/compat $(wildcard test/compat/testdata/*/)

lint: tools ## vet and golangci-lint on all build tags; go.mod is tidy
	@echo "lint: go mod tidy, go vet and golangci-lint"
	@$(GO) mod tidy -diff
	@$(GO) vet -tags $(TAGS) ./...
	@$(GOLANGCI) run --allow-serial-runners --build-tags $(TAGS) ./...

sim: ## run SEEDS=1000 simulated meshes full of faults; SEED=7 replays one, BREAK=rule breaks a rule and must fail (docs/develop/lab.md)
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

matrix: test-prerequisites ## move each of a table of programs by others there and back; prints it, and writes build/matrix.json
	@export DROVER_MATRIX=$(CURDIR)/build/matrix.json; $(call suites,matrix) -v

crash-program:
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	@$(GO) build -o build/crash ./test/crash

crash: crash-program ## inject each fault at each step of a move, on a real mesh; writes build/crash.json (all: two hours; CASES=10 SEED=1: 3)
	@rm -rf build/crash-logs
	build/crash -cases $(CASES) -seed $(or $(SEED),1) -report build/crash.json -logs build/crash-logs

life: crash-program ## mix STEPS=40 operations and faults by SEED=1, under clients that write; writes build/life.json
	@[ '$(STEPS)' -gt 0 ] || { echo 'life: STEPS must be a number above 0' >&2; exit 2; }
	@rm -rf build/life-logs build/life.json
	build/crash -life $(STEPS) -seed $(or $(SEED),1) -report build/life.json -logs build/life-logs $(ARGS)

soak: crash-program ## move pods and inject faults at random for MINUTES=60, and look whether anything grows; writes build/soak.json
	@rm -rf build/soak-logs
	build/crash -soak $(MINUTES)m -seed $(or $(SEED),1) -report build/soak.json -logs build/soak-logs

power: test-prerequisites ## take the power from a node's store, and from the standbys that it keeps, CUTS=1000 times, with what was not flushed: nothing acknowledged may be lost (SEED=7: others)
	@export CUTS=$(CUTS) SEED=$(SEED); $(call suites,power)

bench: ## the benchmarks, side by side with what one would pick instead
	@$(ROOT_ONLY)
	@$(MAKE) deps-host
	@$(MAKE) build
	@echo "bench: test/bench"
	@$(GO) test -tags root -run '^$$' -bench . -benchmem -timeout 60m ./test/bench/...

bench-table: ## measure 15 cases of sizes, links and workloads into the table of docs/BENCHMARKS.md (an hour)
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
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-22s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
