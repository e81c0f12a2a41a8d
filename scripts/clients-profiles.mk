clients: clients-profiles

.PHONY: clients-profiles
clients-profiles: # openssl with a subordinate CA, and sshd with critical options
	@scripts/deps
	go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/loopback-only -run '^TestProfiles' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery
