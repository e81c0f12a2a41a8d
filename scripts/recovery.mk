CLUSTERS ?= 3

.PHONY: recovery-model
recovery-model: deps-test ## random withdrawals, restores, rollbacks and power losses on CLUSTERS (3) clusters; SEED=n repeats a run
	CHANCERY_INTEGRATION_SEED=$(SEED) go test -tags extended -count=1 -v -timeout 0 -run 'TestRecoveryModel$$' ./integration -recovery-clusters $(CLUSTERS)
