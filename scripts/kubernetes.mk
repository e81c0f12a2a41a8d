clients: clients-kubernetes

.PHONY: clients-kubernetes
clients-kubernetes: # kube-apiserver and etcd, in a network namespace that has only loopback
	@scripts/deps
	@bin=$$(scripts/kubernetes-programs) && KUBE_APISERVER=$$bin/kube-apiserver ETCD=$$bin/etcd \
	  go test -tags extended,clients -vet=off -count=1 -exec $(CURDIR)/scripts/loopback-only -run '^TestKubernetes' -timeout $(TESTTIMEOUT) $(TESTFLAGS) ./cmd/chancery
