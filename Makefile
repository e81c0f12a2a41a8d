# Everything a developer runs. `make help` lists the targets.

SHELL := /usr/bin/env bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory
.NOTPARALLEL: # go uses all cores by itself

# Pinned: this version understands the Go version in go.mod and resolves through
# the module proxy.
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.7.0
GOLANGCI_LINT := v2.12.2

# `make lint` ignores code that this commit already had.
LINTBASE ?= c7f3cb1

VERSION := $(shell scripts/version 2>/dev/null || echo unknown)
COMMIT  := $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
LDFLAGS := -X main.version=$(VERSION) -X main.commit=$(COMMIT)

TESTFLAGS   ?=
TESTTIMEOUT ?= 30m
FUZZTIME    ?= 10s
BENCH       ?= .
BENCHTIME   ?= 1s
BENCHFLAGS  ?=
PKGS        ?= ./...
MINUTES     ?= 10
SEED        ?=
SEEDS       ?= 2000
REGIONS     ?=
DEVFLAGS    ?=

.PHONY: help
help: ## list these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

include $(wildcard scripts/*.mk) # targets that belong to one subject stand beside its scripts

.PHONY: build
build: ## build bin/chancery, with the PKCS#11 driver where cgo is on
	go build -trimpath -ldflags '$(LDFLAGS)' -o bin/chancery ./cmd/chancery

.PHONY: dev
dev: build ## run a whole cluster here (DEVFLAGS='--nodes 3 --keystore pkcs11')
	bin/chancery dev --dir .dev $(DEVFLAGS)

.PHONY: deps
deps: ## install the tools of every test tier
	scripts/deps

.PHONY: deps-test
deps-test: # install only the tools of `make test`
	scripts/deps --test

# Packages that mostly wait, for elections and leases. They start first, in extra slots,
# so that the others use the processors meanwhile.
WAITING = ./cmd/chancery ./cluster ./integration
SLOTS   = $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 2)))

.PHONY: test
test: deps-test ## all package tests and the main scenarios on real clusters; needs no root
	go test -vet=off -count=1 -p $(SLOTS) -parallel 2 -timeout $(TESTTIMEOUT) $(TESTFLAGS) $(WAITING) ./...

.PHONY: test-all
test-all: ## everything CI checks: test, then test-rest (root)
	@$(MAKE) -k test test-rest

# `extended` mostly waits while `race` computes, so they run side by side.
.PHONY: test-rest
test-rest: ## what test-all adds: check, lint, race detector, extended tests (root)
	@failed=0; $(MAKE) -k deps check lint || failed=1; \
	  $(MAKE) extended & $(MAKE) -k race seeded || failed=1; wait $$! && exit $$failed

.PHONY: extended
extended: ## tests with the build tag extended: faults, model checker, browser, third-party servers (root)
	@scripts/test-tag extended -vet=off -parallel 2 -timeout $(TESTTIMEOUT) $(TESTFLAGS)

# Left out: clusters and a hundred killed processes.
SLOW = $(STARTING) ./cluster ./fsm/store

.PHONY: quick
quick: deps-test check ## check, the quick packages and one scenario on a real cluster
	go test -vet=off $(TESTFLAGS) $(filter-out $(shell go list $(SLOW)),$(shell go list ./...))
	go test -vet=off $(TESTFLAGS) -run '^Test(MainJob|Arrows|Purity|NoMisleadingRaftMethods)$$/^(soft)?$$' ./integration

.PHONY: lint
lint: ## golangci-lint (pinned) on the code written since LINTBASE
	@scripts/lint-go $(GOLANGCI_LINT) $(LINTBASE)

.PHONY: check
check: fmt vet staticcheck scripts ## gofmt, go vet, staticcheck (pinned), shell scripts

.PHONY: fmt
fmt: # gofmt as a check; it changes nothing
	@echo "+ gofmt -l"
	@found=$$(find . -path './.*' -prune -o -name '*.go' -print0 | xargs -0 gofmt -l); \
	  if [[ -n "$$found" ]]; then echo "not formatted, run gofmt -w on:"; echo "$$found"; exit 1; fi

.PHONY: vet
vet: # go vet over all packages, and over those that the laboratory builds otherwise
	go vet -tags extended,installed ./...
	go -C integration/zlint vet ./...
	go -C integration/oidc vet ./...
	seeds=$$(go run ./integration/seeds) && go vet -tags chancery_faults -overlay "$$seeds" $$(grep -rl --include='*.go' 'fsm/fault"' authority cluster cmd fsm transport | xargs dirname | sed 's,^,./,' | sort -u)

.PHONY: staticcheck
staticcheck: # go keeps the compiled linter in its cache
	go run $(STATICCHECK) -tags extended ./...
	cd integration/zlint && go run $(STATICCHECK) ./...
	cd integration/oidc && go run $(STATICCHECK) ./...

.PHONY: scripts
scripts: # syntax and lint of shell scripts and Vagrantfile
	@scripts/lint

# The packages that guard shared memory, by their imports.
SHARING = $(shell go list -f '{{range .Imports}}{{if eq . "sync" "sync/atomic"}}{{$$.ImportPath}}{{"\n"}}{{end}}{{end}}' ./fsm/... ./cluster/... ./authority/... | sort -u)
STARTING = ./cmd/chancery/... ./integration/...

.PHONY: race
race: ## the race detector over fsm, cluster and authority, where goroutines share memory
	go test -race -vet=off -timeout $(TESTTIMEOUT) $(TESTFLAGS) $(SHARING)

.PHONY: unit
unit: # the other packages that start no processes
	go test -tags extended -vet=off -timeout $(TESTTIMEOUT) $(TESTFLAGS) $(filter-out $(SHARING) $(shell go list $(STARTING)),$(shell go list ./...))

.PHONY: seeded
seeded: # errors that we put into our own protocol: its simulator must find each
	failed=0; go test -vet=off -tags chancery_faults -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./fsm/fault || failed=1; \
	  seeds=$$(go run ./integration/seeds) && go test -vet=off -tags chancery_faults -overlay "$$seeds" -run Seeded -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cluster/lease && exit $$failed

.PHONY: processes
processes: # real processes: stories of the command line, kills, damage
	go test -tags extended -vet=off -parallel 2 -timeout $(TESTTIMEOUT) $(TESTFLAGS) $(STARTING)

.PHONY: fuzz
fuzz: ## each fuzz target for FUZZTIME (10s)
	@scripts/fuzz $(FUZZTIME) $(PKGS)

.PHONY: bench
bench: deps ## servers against their yardsticks, as ratios (BENCHFLAGS='-only sign -v')
	go run ./integration/bench $(BENCHFLAGS)

.PHONY: microbench
microbench: ## Go benchmarks of the packages (BENCH=regexp BENCHTIME=1s PKGS=./...)
	go test -run '^$$' -bench '$(BENCH)' -benchtime $(BENCHTIME) -benchmem -timeout 60m $(PKGS)

.PHONY: integration
integration: deps build ## real processes, kills and restarts, at full length
	CHANCERY_INTEGRATION=full go test -tags extended -count=1 -v -timeout 60m ./integration/...

.PHONY: nemesis
nemesis: deps ## random faults, several at once, for MINUTES (10); SEED=n repeats the choices; REGIONS=0.01 loses 1 % between regions
	CHANCERY_TEST_REGIONS=$(REGIONS) CHANCERY_NEMESIS_MINUTES=$(MINUTES) CHANCERY_INTEGRATION_SEED=$(SEED) go test -tags extended -count=1 -v -timeout 0 -run 'TestNemesis$$' ./integration

# The nodes sync their files, so a file system in memory saves most of the time.
.PHONY: simulation
simulation: ## simulate faults in the cluster package with SEEDS (2000) seeds, starting at SEED (1)
	TMPDIR=$$([[ -w /dev/shm ]] && echo /dev/shm || echo "$${TMPDIR:-/tmp}") \
	  go test -count=1 -timeout 3h -run 'TestSimulation$$' ./cluster -seed $(or $(SEED),1) -seeds $(SEEDS) $(TESTFLAGS)

.PHONY: seeded-faults
seeded-faults: deps ## each error that we can put into our own code must be caught
	seeds=$$(go run ./integration/seeds) && go test -vet=off -tags chancery_faults -overlay "$$seeds" -run Seeded -count=1 -v -timeout $(TESTTIMEOUT) ./cluster ./fsm/state
	CHANCERY_INTEGRATION=full go test -tags extended -count=1 -v -timeout 60m -run 'TestSeededFaults$$' ./integration

.PHONY: kills
kills: deps ## nodes killed at every step of bootstrap, of a rotation, of issuing, of revoking and of CRLs
	CHANCERY_INTEGRATION=full go test -tags extended -count=1 -v -timeout 60m -run 'Test((RotationLeader|Issue)Killed|Bootstrap)$$' ./integration

.PHONY: upgrade
upgrade: deps ## upgrade and downgrade each release under load and kills, then require signed changes
	go vet -tags extended,upgrade ./integration
	go test -tags extended,upgrade -count=1 -v -timeout 30m -run 'TestUpgrade$$' ./integration

# Prefix for a command whose processes share a wall clock that can be moved.
MOVABLE_CLOCK = clock=$$(mktemp) && trap 'rm -f "$$clock"' EXIT && head -c 8 /dev/zero > "$$clock" && \
  WALL_CLOCK=$$clock GOFLAGS="$$(go env GOFLAGS) -overlay=$$(scripts/clock-overlay)"

AGEING ?= Ageing|MonthOff|Archive|AdoptIntoLargeState|RestoreLargeState

.PHONY: ageing
ageing: deps ## two years in minutes: the clocks of a cluster are moved, nodes replaced, keys rotated (AGEING=Archive runs one test)
	go vet -tags extended,ageing ./integration
	$(MOVABLE_CLOCK) go test -tags extended,ageing -count=1 -v -timeout 60m -run 'Test($(AGEING))$$' ./integration

.PHONY: bench-growth
bench-growth: ## size and speed after 10 million signatures and 30 simulated days (BENCHFLAGS='-only history -v')
	$(MOVABLE_CLOCK) go run ./integration/bench -only journal,history $(BENCHFLAGS)

.PHONY: zlint
zlint: deps ## 10,000 random certificates of each profile, judged by zlint
	go test -tags extended -count=1 -v -timeout 60m -run 'TestZLint$$' ./authority/pki -zlint 10000

.PHONY: cross
cross: ## compile for every platform we promise, without cgo
	@scripts/cross

.PHONY: clean
clean: ## remove what make has built, and the development cluster
	rm -rf bin dist .dev
