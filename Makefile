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
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.10.0

# Packages are built with a newer Go than go.mod requires. These targets are about what they contain.
upgrade vuln drill: export GOTOOLCHAIN = $(shell cat scripts/package/toolchain)
WITH_MODULE_GO := $(CURDIR)/scripts/test/with-module-go

# `make lint` ignores code that this commit already had.
LINTBASE ?= 5c5584c3
# The last release, for `make compat`, `make bench-release` and `make helm-upgrade-test`.
RELEASE ?= 5c5584c3

VERSION := $(shell scripts/package/version 2>/dev/null)
COMMIT  := $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
LDFLAGS := -X main.version=$(VERSION) -X main.commit=$(COMMIT)

TESTFLAGS   ?=
TESTTIMEOUT ?= 30m
FUZZTIME    ?= 10000x
BENCH       ?= .
BENCHTIME   ?= 1s
BENCHFLAGS  ?=
PKGS        ?= ./...
MINUTES     ?= 10
SEED        ?=
SEEDS       ?= 2000
REGIONS     ?=
DEVFLAGS    ?=
CLUSTERS    ?= 3
PEERSFLAGS  ?=
VULNDB      ?= https://vuln.go.dev

# Most of a cold test run is compilation, so CI's stages build this module without inlining and debug
# information. GOFLAGS reaches the go commands that tests and linters run, so all share one build.
# OPTIMIZED=1, which the release gate sets, selects the compiler's defaults.
OPTIMIZED ?=
ifeq ($(OPTIMIZED),)
USER_GOFLAGS := $(shell go env GOFLAGS 2>/dev/null)
MODULE := github.com/chancery-project/chancery
# TestOrdinaryBuildCannotBeBroken checks that inlining removes the fault points of these packages.
INLINED := fsm/fault authority/signing cluster
QUICK_BUILD := '-gcflags=$(MODULE)/...=-l -dwarf=false' $(INLINED:%=-gcflags=$(MODULE)/%=-dwarf=false)
dev vet staticcheck lint test test-servers extended seeded: export GOFLAGS = $(USER_GOFLAGS) $(QUICK_BUILD)
# The race detector needs its own build, and instruments every call that is not inlined.
race: export GOFLAGS = $(USER_GOFLAGS) -gcflags=all=-dwarf=false
endif

# Linters are faster with fewer garbage collections. The soft limit restrains the largest of them.
vet staticcheck lint: export GOGC ?= 400
vet staticcheck lint: export GOMEMLIMIT ?= 6GiB

.PHONY: help
help: ## list these targets
	@awk -v everyday='build dev test test-servers check lint reference deps clean help' \
	  -v gate='release-check $(RELEASE_CHECKS)' -v periodic='periodic $(PERIODIC_CHECKS)' -f scripts/test/help.awk $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/chancery, with the PKCS#11 driver where cgo is on
	go build -trimpath -ldflags '$(LDFLAGS)' -o bin/chancery ./cmd/chancery

# This build has the flags of `make test` and no -trimpath, so that the two share the build cache.
.PHONY: dev
dev: ## run a whole cluster here, with a CA (DEVFLAGS='--nodes 3 --keystore pkcs11')
	@echo "Building bin/chancery. The first build takes a few minutes."
	@GOGC=$${GOGC:-400} go build -ldflags '$(LDFLAGS)' -o bin/chancery ./cmd/chancery
	bin/chancery dev --dir .dev --demo $(DEVFLAGS)

.PHONY: deps
deps: ## install the tools of every test tier
	scripts/deps

.PHONY: deps-test
deps-test: # install only the tools of `make test`
	scripts/deps --test

.PHONY: test
test: ## the tests that start no server, and two scenarios on real clusters; needs no root
	@scripts/test/fast-tier -timeout $(TESTTIMEOUT) $(TESTFLAGS)

.PHONY: test-all
test-all: ## everything CI checks (root)
	@CI=true $(MAKE) -k deps check lint test test-servers test-rest

# These packages mostly wait, so all three run at once.
.PHONY: test-servers
test-servers: deps-test ## the packages whose tests start servers, including the manual's examples
	scripts/test/go-test -vet=off -count=1 -p 3 -parallel 2 -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery ./cmd/daemon ./integration

# `extended` mostly waits while `race` computes, so they run side by side.
.PHONY: test-rest
test-rest: deps ## extended tests, race detector and seeded faults (root)
	@failed=0; $(MAKE) extended & $(MAKE) -k race seeded || failed=1; wait $$! && exit $$failed

RELEASE_CHECKS := test-all compat upgrade nemesis cross issuer-test install-test package package-test

.PHONY: release-check
release-check: ## the checks that the released commit must pass; resumes where it stopped (root)
	@scripts/test/release-check $(RELEASE_CHECKS)
	@echo "Also run make vuln, which needs the network, and the targets of make periodic that are due."

# CONTRIBUTING.md lists the area of each.
PERIODIC_CHECKS := race-daemon fuzz zlint simulation integration seeded-faults recovery-model ca-model apply-test \
  verifier-model series-model rotations ageing survival hsm hsm-mldsa hsm-clusters aws-kms clients drill deploy-test bench-release

.PHONY: periodic
periodic: ## the checks that must pass once per release; takes hours, and resumes where it stopped (root)
	@scripts/test/release-check $(PERIODIC_CHECKS)

.PHONY: compat
compat: deps ## the CLI tests and Go API of the last RELEASE against this source
	@scripts/test/compat $(RELEASE)

.PHONY: vuln
vuln: ## known vulnerabilities in the code that we ship, by govulncheck; needs the network
	go run $(GOVULNCHECK) -db $(VULNDB) ./cmd/... ./client/...
	go -C cmd/chancery-issuer run $(GOVULNCHECK) -db $(VULNDB) ./...

.PHONY: extended
extended: ## tests with the build tag extended: faults, model checker, browser, third-party servers (root)
	@scripts/test/test-tag extended -vet=off -parallel 2 -timeout $(TESTTIMEOUT) $(TESTFLAGS)

.PHONY: lint
lint: ## golangci-lint (pinned) and two style rules on the code written since LINTBASE
	@$(WITH_MODULE_GO) scripts/test/lint-go $(GOLANGCI_LINT) $(LINTBASE)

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
	$(WITH_MODULE_GO) go run $(STATICCHECK) -tags extended ./...
	cd integration/zlint && $(WITH_MODULE_GO) go run $(STATICCHECK) ./...
	cd integration/oidc && $(WITH_MODULE_GO) go run $(STATICCHECK) ./...

.PHONY: scripts
scripts: # syntax and lint of shell scripts and Vagrantfile
	@scripts/test/lint

# The packages that guard shared memory, by their imports.
SHARING = $(shell go list -f '{{range .Imports}}{{if eq . "sync" "sync/atomic"}}{{$$.ImportPath}}{{"\n"}}{{end}}{{end}}' ./fsm/... ./cluster/... ./authority/... ./transport/... ./client/... | sort -u)

.PHONY: race
race: ## the race detector over the packages outside cmd in which goroutines share memory
	scripts/test/go-test -race -vet=off -timeout $(TESTTIMEOUT) $(TESTFLAGS) $(SHARING)

.PHONY: race-daemon
race-daemon: deps-test ## the race detector over whole nodes
	go test -race -vet=off -count=1 -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/daemon

.PHONY: seeded
seeded: # errors that we put into our own protocol: its simulator must find each
	failed=0; scripts/test/go-test -vet=off -tags chancery_faults -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./fsm/fault || failed=1; \
	  seeds=$$(go run ./integration/seeds) && scripts/test/go-test -vet=off -tags chancery_faults -overlay "$$seeds" -run Seeded -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cluster/lease && exit $$failed

# The default is a count, so that a busy machine tries as many inputs as an idle one. With a duration,
# Go 1.26 can also report the end of the run as a failure: "context deadline exceeded".
.PHONY: fuzz
fuzz: ## each fuzz target for FUZZTIME, a number of inputs (10000x) or a duration
	@scripts/test/fuzz $(FUZZTIME) $(PKGS)

.PHONY: bench
bench: deps ## servers against their yardsticks, as ratios (BENCHFLAGS='-only sign -v')
	go run ./integration/bench $(BENCHFLAGS)

.PHONY: microbench
microbench: ## Go benchmarks of the packages (BENCH=regexp BENCHTIME=1s PKGS=./...)
	go test -run '^$$' -bench '$(BENCH)' -benchtime $(BENCHTIME) -benchmem -timeout 60m $(PKGS)

.PHONY: integration
integration: deps build ## real processes, kills and restarts, at full length, except seeded-faults
	CHANCERY_INTEGRATION=full go test -tags extended -count=1 -v -timeout 2h -skip '^TestSeededFaults$$' ./integration/...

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
upgrade: deps ## upgrade and downgrade the last release under load, and open each release's data
	go vet -tags extended,upgrade ./integration
	go test -tags extended,upgrade -count=1 -v -timeout 2h -run 'Test(Upgrade|UpgradeByStatus|Migration)$$' ./integration

# Prefix for a command whose processes share a wall clock that can be moved.
MOVABLE_CLOCK = clock=$$(mktemp) && trap 'rm -f "$$clock"' EXIT && head -c 8 /dev/zero > "$$clock" && \
  WALL_CLOCK=$$clock scripts/test/clock-overlay

AGEING ?= Ageing|MonthOff|Archive|AdoptIntoLargeState|RestoreLargeState

.PHONY: ageing
ageing: deps ## two years in minutes: the clocks of a cluster are moved, nodes replaced, keys rotated (AGEING=Archive runs one test)
	go vet -tags extended,ageing ./integration
	@# Each test gets its own process and clock, because time must not run backwards.
	status=0; for test in $(subst |, ,$(AGEING)); do \
	  ($(MOVABLE_CLOCK) go test -tags extended,ageing -count=1 -v -timeout 60m -run "^Test$$test\$$" ./integration) || status=1; \
	done; exit $$status

.PHONY: bench-growth
bench-growth: ## size and speed after 10 million signatures and 30 simulated days (BENCHFLAGS='-only history -v')
	$(MOVABLE_CLOCK) go run ./integration/bench -only journal,history $(BENCHFLAGS)

.PHONY: zlint
zlint: deps ## 10,000 random certificates of each profile, judged by zlint
	go test -tags extended -count=1 -v -timeout 60m -run 'TestZLint$$' ./authority/pki -zlint 10000

.PHONY: apply-test
apply-test: ## test chancery apply on real clusters, also with a node down
	go test ./cmd/chancery -count=1 -run 'TestApply$$' -apply-node-down -apply-spellings 8

.PHONY: recovery-model
recovery-model: deps-test ## random withdrawals, restores, rollbacks and power losses on CLUSTERS (3) clusters; SEED=n repeats a run
	CHANCERY_INTEGRATION_SEED=$(SEED) go test -tags extended -count=1 -v -timeout 0 -run 'TestRecoveryModel$$' ./integration -recovery-clusters $(CLUSTERS)

.PHONY: ca-model
ca-model: ## 10,000 random CA hierarchies, compared with an independent model
	go test -count=1 -timeout 0 -run 'TestCAModel$$' ./integration/camodel -ca-seeds 10000

.PHONY: verifier-model
verifier-model: ## 10,000 random histories of a probed service, compared with the report
	go test -count=1 -timeout 0 -run 'TestVerifierModel$$' ./cmd/internal/cli/consumercmd -verifier-seeds 10000

.PHONY: series-model
series-model: ## 10,000 random histories of renewals, thefts and revocations, compared with an independent model
	go test -count=1 -timeout 0 -run 'TestSeriesModel$$' ./cmd/internal/seriesmodel -series-seeds 10000

.PHONY: rotations
rotations: ## rotate an artifact, a JWT, an SSH and a CA key 1,000 times each, with agents and a simulated clock
	go test -count=1 -v -timeout 0 -run 'TestUnattendedRotations$$' ./cmd/internal/cli/consumercmd -rotations 1000

.PHONY: survival
survival: deps ## destroy each node with its HSM over 120 days, checked by nginx, openssl, sshd and cosign (root)
	@scripts/deps faketime:faketime ip:iproute2
	@scripts/test/test-survival -timeout $(TESTTIMEOUT) $(TESTFLAGS)

.PHONY: bench-regions
bench-regions: build ## a cluster over three regions, on simulated links (REGIONSFLAGS='-only sign,kill'); needs root
	go run ./integration/regions $(REGIONSFLAGS)

.PHONY: bench-scan
bench-scan: build ## time and memory of chancery scan on 1 GB, beside grep -r; needs GNU time
	@scripts/test/bench-scan $(CURDIR)/bin/chancery

.PHONY: bench-peers
bench-peers: deps-test build ## Chancery beside Vault, in one run (PEERSFLAGS='-softhsm -rows sign,jwt,idle'); Linux only
	@scripts/test/bench-peers -chancery $(CURDIR)/bin/chancery $(PEERSFLAGS)

.PHONY: bench-release
bench-release: deps-test build ## this source beside the last RELEASE; fails if it is slower (BENCHFLAGS='-rows cert,fence'); Linux only
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && scripts/test/build-release $(RELEASE) "$$dir" && \
	  go run -trimpath ./integration/bench release -release "$$dir/chancery" -checkout bin/chancery $(BENCHFLAGS)

# The PKCS#11 driver on devices. `make test` runs its conformance suite on SoftHSM, and `make extended` on NSS.

.PHONY: hsm
hsm: deps ## the PKCS#11 driver on SoftHSM, NSS, imitated devices and a TPM, or on the one you name (docs/reference/key-stores.md)
	go test -tags extended -vet=off -count=1 -run 'TestConformance(OfNSS)?$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./authority/hsm/pkcs11
	go test -tags devices -count=1 -run 'TestProductionLayoutOnProfiles$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery
	@if [[ -n "$${CHANCERY_TEST_PKCS11_MODULE:-}" ]]; then run=; else scripts/test/deps-hsm; run=scripts/test/with-tpm; fi; \
	  $$run go test -vet=off -count=1 -v -run 'TestConformanceOfDevice$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./authority/hsm/pkcs11

.PHONY: hsm-mldsa
hsm-mldsa: deps-test ## ML-DSA in the PKCS#11 driver, on a test module over OpenSSL; needs micromamba
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && scripts/test/mldsa-module "$$dir/mldsa.so" && \
	  CHANCERY_TEST_MLDSA_MODULE=$$dir/mldsa.so go test -tags devices -vet=off -count=1 -run '^TestMLDSAModule' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./authority/hsm/pkcs11 ./authority/hsm/remote

.PHONY: hsm-clusters
hsm-clusters: deps ## whole clusters on SoftHSM, NSS and a TPM: sign, rotate, revoke, issue, miss a token
	@scripts/test/deps-hsm
	go vet -tags extended,devices ./integration
	scripts/test/with-tpm go test -tags extended,devices -vet=off -count=1 -v -run 'TestDevices$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./integration

# The awskms driver on an emulator. `make test` runs it against a fake that injects faults.

LOCAL_KMS_VERSION := v0.0.0-20260228092603-2a5e92d09ab6

.PHONY: aws-kms
aws-kms: build ## the AWS KMS driver and clusters on local-kms and a fake, with only loopback (root)
	GOBIN=$(CURDIR)/bin go install github.com/nsmithuk/local-kms@$(LOCAL_KMS_VERSION)
	LOCAL_KMS=$(CURDIR)/bin/local-kms CHANCERY_INTEGRATION_BINARY=$(CURDIR)/bin/chancery \
	  go test -tags extended,devices -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^Test(Local|Fake)KMS' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./authority/hsm/awskms ./integration

.PHONY: aws-kms-account
aws-kms-account: ## import four billed keys into your AWS account (KMS_REGION=eu-west-1; docs/operations/aws-kms.md)
	@[[ -n '$(KMS_REGION)' ]] || { echo 'set KMS_REGION to the AWS Region in which to create the keys' >&2; exit 2; }
	go test -tags devices -vet=off -count=1 -v -run '^TestAccount$$' -timeout 90m ./authority/hsm/awskms -aws-region '$(KMS_REGION)'

# Software that nobody here wrote judges what a cluster gives out.

.PHONY: clients
clients: clients-acme clients-cosign clients-est clients-failover clients-kubernetes clients-migration clients-mldsa clients-profiles clients-sso clients-tools clients-typescript clients-vault clients-verifiers ## other people's servers, tools and libraries against a cluster

.PHONY: clients-verifiers
clients-verifiers: build # revocation: the verifier guide's eight servers, and Apache, Java, NSS and others, with a node down
	@scripts/deps
	@scripts/test/deps-clients
	go vet -tags clients ./integration/verifiers
	CHANCERY_PROGRAM=$(CURDIR)/bin/chancery go test -tags clients -count=1 -skip '^TestRecipes$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./integration/verifiers
	CHANCERY_PROGRAM=$(CURDIR)/bin/chancery go test -tags clients -count=1 -v -exec $(CURDIR)/scripts/test/loopback-only -run '^TestRecipes$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./integration/verifiers

.PHONY: clients-cosign
clients-cosign: build # cosign signs through its plugin, and with a job's ten-minute certificate, with only loopback
	@scripts/deps
	go vet -tags extended,clients ./cmd/chancery
	@cosign=$$(scripts/test/client-program cosign 3.1.3 github.com/sigstore/cosign/v3/cmd/cosign) && COSIGN=$$cosign CHANCERY_PROGRAM=$(CURDIR)/bin/chancery \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^TestCosign' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

# Of lego, version 4 is tried as a program and version 5 as a library.
.PHONY: clients-acme
clients-acme: build # Caddy, Apache, the newest lego 4, and the ACME libraries of cert-manager and lego 5
	@scripts/deps
	@scripts/test/deps-clients
	go vet -tags extended,clients ./cmd/chancery
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && \
	  go build -C integration/clients/acme -o "$$dir/acme" . && \
	  caddy=$$(scripts/test/client-program caddy 2.11.2 github.com/caddyserver/caddy/v2/cmd/caddy) && \
	  lego=$$(scripts/test/client-program lego 4.35.2 github.com/go-acme/lego/v4/cmd/lego) && \
	  ACME_LIBRARIES=$$dir/acme CADDY=$$caddy LEGO=$$lego go test -tags extended,clients -vet=off -count=1 -run 'TestOtherACMEClients$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

.PHONY: clients-est
clients-est: # strongSwan's pki enrolls and renews over EST, in a network namespace that has only loopback
	@scripts/deps
	@scripts/deps pki:strongswan-pki
	@test -e /usr/lib/ipsec/plugins/libstrongswan-openssl.so || scripts/deps libstrongswan-standard-plugins:libstrongswan-standard-plugins
	@test -e /usr/lib/ipsec/plugins/libstrongswan-curl.so || scripts/deps libstrongswan-extra-plugins:libstrongswan-extra-plugins
	go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^TestEST' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

.PHONY: clients-profiles
clients-profiles: # openssl with a subordinate CA, and sshd with critical options
	@scripts/deps
	go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^TestProfiles' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

.PHONY: clients-sso
clients-sso: # single sign-on at npm's oidc-provider, with Chromium and sshd, in a network namespace that has only loopback
	@scripts/deps
	@scripts/deps node:nodejs npm:npm
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && cp integration/clients/oidc-provider/* "$$dir" && \
	  (cd "$$dir" && npm install --no-package-lock --no-audit --no-fund --silent) && OIDC_PROVIDER=$$dir/provider.mjs \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^TestSSOWithOIDCProvider$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

.PHONY: clients-failover
clients-failover: build # clients while every node is replaced, and behind HAProxy; needs root
	@scripts/deps
	@scripts/test/deps-clients
	go vet -tags clients ./integration/failover
	CHANCERY_PROGRAM=$(CURDIR)/bin/chancery go test -tags clients -count=1 -exec $(CURDIR)/scripts/test/loopback-only -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./integration/failover

.PHONY: clients-kubernetes
clients-kubernetes: # kube-apiserver and etcd, in a network namespace that has only loopback
	@scripts/deps
	@bin=$$(scripts/test/kubernetes-programs) && KUBE_APISERVER=$$bin/kube-apiserver ETCD=$$bin/etcd \
	  KUBECTL_TOOLS=$$(scripts/test/conda-tools kubectl kubernetes-client=1.34) \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^TestKubernetes' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

.PHONY: clients-migration
clients-migration: # the migration guide with Vault, step-ca and easy-rsa, in a network namespace that has only loopback
	@scripts/deps
	@scripts/deps make-cadir:easy-rsa
	@vault=$$(scripts/test/client-program vault 2.0.1 github.com/hashicorp/vault) && \
	  step_ca=$$(CGO_ENABLED=0 scripts/test/client-program step-ca 0.28.4 github.com/smallstep/certificates/cmd/step-ca) && \
	  VAULT=$$vault STEP_CA=$$step_ca \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^TestMigrateFrom' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

.PHONY: clients-vault
clients-vault: # Vault's CLI and agent, hvac, cosign and Terraform at the listener, and a comparison with Vault, in a network namespace that has only loopback
	@scripts/deps
	@/usr/bin/python3 -c 'import hvac' 2>/dev/null || scripts/deps python3-hvac:python3-hvac
	@scripts/deps haproxy:haproxy
	@vault=$$(scripts/test/client-program vault 2.0.1 github.com/hashicorp/vault) && \
	  cosign=$$(scripts/test/client-program cosign 3.1.3 github.com/sigstore/cosign/v3/cmd/cosign) && \
	  terraform=$$(scripts/test/client-program terraform 1.15.5 github.com/hashicorp/terraform) && \
	  plugins=$$(scripts/test/terraform-provider vault 5.9.0) && \
	  VAULT=$$vault COSIGN=$$cosign TERRAFORM=$$terraform TERRAFORM_PLUGINS=$$plugins \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^TestVault' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

# Clients that are generated from the OpenAPI description of a node. They need npm.

.PHONY: clients-typescript
clients-typescript: build ## a generated TypeScript client compiles, and creates, uses and revokes a key
	@scripts/test/client-typescript bin/chancery

.PHONY: clients-tools
clients-tools: # signing tools from Debian and conda-forge, rclone, and ACME clients behind nginx, with only loopback
	@scripts/deps
	@scripts/deps zip:zip
	@scripts/test/deps-clients
	@prefix=$$(scripts/test/conda-tools) && s3=$$(scripts/test/conda-tools s3 rclone=1.73) && CONDA_TOOLS=$$prefix S3_TOOLS=$$s3 \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/test/loopback-only -run '^TestTools' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

.PHONY: clients-mldsa
clients-mldsa: # ML-DSA with OpenSSL and jose from conda-forge and npm, and a key that moves to it under load
	@scripts/deps
	@prefix=$$(scripts/test/client-mldsa) && MLDSA_TOOLS=$$prefix \
	  go test -tags extended,clients -vet=off -count=1 -v -exec $(CURDIR)/scripts/test/loopback-only -run '^TestMLDSA' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

# What people install. Everything goes to dist/, which holds one version.

.PHONY: package
package: ## Debian packages and container image for amd64 and arm64, archives and list of modules in dist/ (root)
	@scripts/deps gcc:gcc,libc6-dev dh:debhelper mmdebstrap:mmdebstrap buildah:buildah \
	  x86_64-linux-gnu-gcc:crossbuild-essential-amd64 aarch64-linux-gnu-gcc:crossbuild-essential-arm64 \
	  qemu-aarch64-static:qemu-user-static,binfmt-support arch-test:arch-test
	@rm -rf dist
	@scripts/package-debian amd64
	@scripts/package-debian arm64
	@scripts/package/package-archives
	@scripts/package/package-image
	@cd dist && sha256sum chancery_* > SHA256SUMS && cat SHA256SUMS

.PHONY: package-test
package-test: deps-machines ## install, upgrade and remove the Debian package, and recover a cluster without a kit (root)
	@scripts/package-debian
	@scripts/test/package-test dist/chancery_$(VERSION)_$$(dpkg --print-architecture).deb TestPackage

# This package has a movable clock, so it stays out of dist/.
.PHONY: drill
drill: deps-machines ## follow the installation guide and every disaster runbook on systemd machines (root)
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && \
	  DIST=$$dir DPKG_DEB_COMPRESSOR_TYPE=none scripts/test/clock-overlay scripts/package-debian && \
	  scripts/test/package-test "$$dir"/chancery_*.deb TestDefaults TestDrill TestGuidesInstalled TestKit TestMigration

.PHONY: deps-machines
deps-machines: # install the tools of scripts/test/test-machines
	@scripts/deps gcc:gcc,libc6-dev dh:debhelper mmdebstrap:mmdebstrap systemd-nspawn:systemd-container ip:iproute2 pgrep:procps bindfs:bindfs

# The issuer for cert-manager is a module of its own. Its dependencies take minutes to compile, so
# these targets use the flags of its release build, and `make test-all` only type-checks it.

.PHONY: issuer-test
issuer-test: export CGO_ENABLED = 0
issuer-test: export GOFLAGS += -trimpath
issuer-test: ## vet, lint and unit tests of the issuer for cert-manager
	go -C cmd/chancery-issuer vet ./...
	@$(WITH_MODULE_GO) scripts/test/lint-go $(GOLANGCI_LINT) $(LINTBASE) cmd/chancery-issuer
	go -C cmd/chancery-issuer test -vet=off -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./...

.PHONY: issuer-pods
issuer-pods: deploy-tools ## the issuer and cert-manager's controllers with real pods, while every node is replaced (root)
	CGO_ENABLED=0 go -C cmd/chancery-issuer/testdata/certmanager build -trimpath -o $(CURDIR)/bin/certmanager
	@module=$$(go -C cmd/chancery-issuer list -m -f '{{.Dir}}' github.com/cert-manager/cert-manager) && \
	  scripts/test/with-pods $(IMAGE) scripts/test/issuer-test bin/certmanager "$$module/deploy/crds"

.PHONY: install-test
install-test: ## `go install` from a module proxy gives a binary that runs the README's example
	@scripts/test/install-test

# The Helm chart on real pods, and the Compose file on Docker. Each scenario has its own cluster.

IMAGE = dist/chancery_$(VERSION)_oci.tar

.PHONY: deploy-test
deploy-test: helm-test helm-loss-test restart-test sidecar-test verifier-pods helm-upgrade-test issuer-pods token-pods compose-test ## the Helm chart and the Kubernetes signer on real pods, and the Compose file on Docker (root, cgroup v1)

.PHONY: helm-test restart-test sidecar-test verifier-pods
helm-test restart-test sidecar-test verifier-pods: deploy-tools
	@scripts/test/with-pods $(IMAGE) scripts/test/$@

.PHONY: helm-loss-test
helm-loss-test: deploy-tools
	@scripts/deps nginx:nginx-light sshd:openssh-server ssh:openssh-client
	@scripts/test/with-pods $(IMAGE) scripts/test/$@ offline-root
	@scripts/test/with-pods $(IMAGE) scripts/test/$@ online-root

.PHONY: helm-upgrade-test
helm-upgrade-test: deploy-tools
	@release=$$(scripts/test/release-image $(RELEASE)) && scripts/test/with-pods $(IMAGE) scripts/test/$@ "$$release"

.PHONY: token-pods
token-pods: container-tools
	@scripts/test/with-pods - scripts/test/$@

.PHONY: compose-test
compose-test: deploy-tools
	@scripts/test/with-docker $(IMAGE) scripts/test/$@

.PHONY: deploy-tools
deploy-tools: container-tools # also build the image
	@$(MAKE) deploy-image

.PHONY: container-tools
container-tools: # fail early on a machine that cannot run containers; then install and build what the scenarios run
	@scripts/test/sandbox check
	@scripts/deps containerd:containerd runc:runc /usr/lib/cni/bridge:containernetworking-plugins iptables:iptables conntrack:conntrack \
	  /bin/busybox:busybox-static tini-static:tini skopeo:skopeo ip:iproute2 pgrep:procps jq:jq curl:curl openssl:openssl
	@$(MAKE) build

.PHONY: deploy-image
deploy-image: # an image for this machine's architecture, unless dist/ has one of this commit
	@scripts/deps gcc:gcc,libc6-dev dh:debhelper mmdebstrap:mmdebstrap buildah:buildah
	@if [[ ! -f $(IMAGE) || $(VERSION) == *dirty ]]; then \
	  scripts/package-debian && scripts/package/package-image "$$(dpkg --print-architecture)"; fi

.PHONY: reference
reference: ## write docs/reference anew from the code
	@mkdir -p docs/reference
	go test ./cmd/internal/cli/root -run 'TestReference$$' -update-reference
	go test ./fsm/state -run 'TestAuthorizationReference$$' -update-reference

.PHONY: pictures
pictures: deps ## take the pictures of the docs anew, from a cluster that loses a node
	go test -tags extended -vet=off ./cmd/chancery -run 'TestConsole(TrustMap)?$$' -update-pictures

.PHONY: cross
cross: ## compile for every platform we promise, without cgo
	@scripts/test/cross

.PHONY: clean
clean: ## remove what make has built, and the development cluster
	rm -rf bin dist .dev
