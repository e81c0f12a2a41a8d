clients: clients-migration

.PHONY: clients-migration
clients-migration: # the migration guide with Vault, step-ca and easy-rsa, in a network namespace that has only loopback
	@scripts/deps
	@scripts/deps make-cadir:easy-rsa
	@vault=$$(scripts/client-program vault 2.0.1 github.com/hashicorp/vault) && \
	  step_ca=$$(CGO_ENABLED=0 scripts/client-program step-ca 0.28.4 github.com/smallstep/certificates/cmd/step-ca) && \
	  VAULT=$$vault STEP_CA=$$step_ca \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/loopback-only -run '^TestMigrateFrom' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery
