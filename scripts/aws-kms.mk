# The awskms driver on an emulator. `make test` runs it against a fake that injects faults.

LOCAL_KMS_VERSION := v0.0.0-20260228092603-2a5e92d09ab6

.PHONY: aws-kms
aws-kms: build ## the AWS KMS driver and a cluster on local-kms, with only loopback (root)
	GOBIN=$(CURDIR)/bin go install github.com/nsmithuk/local-kms@$(LOCAL_KMS_VERSION)
	LOCAL_KMS=$(CURDIR)/bin/local-kms CHANCERY_INTEGRATION_BINARY=$(CURDIR)/bin/chancery \
	  go test -tags extended,devices -vet=off -count=1 -exec $(CURDIR)/scripts/loopback-only -run '^TestLocalKMS' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./authority/hsm/awskms ./integration
