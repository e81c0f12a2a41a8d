clients: clients-failover

.PHONY: clients-failover
clients-failover: build # clients while every node is replaced, and behind HAProxy; needs root
	@scripts/deps
	@scripts/deps-clients
	go vet -tags clients ./integration/failover
	CHANCERY_PROGRAM=$(CURDIR)/bin/chancery go test -tags clients -count=1 -exec $(CURDIR)/scripts/loopback-only -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./integration/failover
