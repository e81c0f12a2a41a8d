.PHONY: apply-test
apply-test: ## test chancery apply on real clusters, also with a node down
	go test ./cmd/chancery -count=1 -run 'TestApply$$' -apply-node-down
