# Software that nobody here wrote judges what a cluster gives out.

.PHONY: clients
clients: clients-verifiers ## other people's servers, tools and libraries against a cluster

.PHONY: clients-verifiers
clients-verifiers: build # revocation: nginx, Apache, HAProxy, PostgreSQL, Java, NSS and others, with a node down
	@scripts/deps
	@scripts/deps-clients
	go vet -tags clients ./integration/verifiers
	CHANCERY_PROGRAM=$(CURDIR)/bin/chancery go test -tags clients -count=1 -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./integration/verifiers

clients: clients-cosign

.PHONY: clients-cosign
clients-cosign: build # cosign signs and verifies a blob through its plugin, at each node and with one down
	@scripts/deps
	go vet -tags extended,clients ./cmd/chancery
	@cosign=$$(scripts/client-program cosign 3.1.3 github.com/sigstore/cosign/v3/cmd/cosign) && \
	  COSIGN=$$cosign CHANCERY_PROGRAM=$(CURDIR)/bin/chancery go test -tags extended,clients -vet=off -count=1 -run 'TestCosign$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery

clients: clients-acme

# Of lego, version 4 is tried as a program and version 5 as a library.
.PHONY: clients-acme
clients-acme: build # Caddy, Apache, the newest lego 4, and the ACME libraries of cert-manager and lego 5
	@scripts/deps
	@scripts/deps-clients
	go vet -tags extended,clients ./cmd/chancery
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && \
	  go build -C integration/clients/acme -o "$$dir/acme" . && \
	  caddy=$$(scripts/client-program caddy 2.11.2 github.com/caddyserver/caddy/v2/cmd/caddy) && \
	  lego=$$(scripts/client-program lego 4.35.2 github.com/go-acme/lego/v4/cmd/lego) && \
	  ACME_LIBRARIES=$$dir/acme CADDY=$$caddy LEGO=$$lego go test -tags extended,clients -vet=off -count=1 -run 'TestOtherACMEClients$$' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery
