PEERSFLAGS ?=

.PHONY: bench-peers
bench-peers: deps-test build ## Chancery beside Vault, in one run (PEERSFLAGS='-softhsm -rows sign,jwt,idle'); Linux only
	@scripts/bench-peers -chancery $(CURDIR)/bin/chancery $(PEERSFLAGS)
