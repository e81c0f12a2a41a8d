clients: clients-tools

.PHONY: clients-tools
clients-tools: # signing tools from Debian and conda-forge, and ACME clients behind nginx, with only loopback
	@scripts/deps
	@scripts/deps-clients
	@prefix=$$(scripts/conda-tools) && CONDA_TOOLS=$$prefix \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/loopback-only -run '^TestTools' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery
