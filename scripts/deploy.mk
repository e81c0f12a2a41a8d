# The Helm chart and the Compose file, run on the container image without a container runtime.

IMAGE = dist/chancery_$(VERSION)_oci.tar

.PHONY: deploy-test
deploy-test: helm-test compose-test ## run the Helm chart and the Compose file on the container image (root)

.PHONY: helm-test
helm-test: deploy-image # with kube-apiserver, the StatefulSet controller and etcd
	@kubernetes=$$(scripts/kubernetes-programs) && tools=$$(scripts/deploy-programs) && \
	  PATH=$$tools:$$kubernetes:$$PATH scripts/loopback-only unshare --mount scripts/helm-test $(IMAGE)

.PHONY: compose-test
compose-test: deploy-image # from the configuration that Compose resolves
	@tools=$$(scripts/deploy-programs) && \
	  PATH=$$tools:$$PATH scripts/loopback-only unshare --mount scripts/compose-test $(IMAGE)

.PHONY: deploy-image
deploy-image: # an image for this machine's architecture, unless dist/ has one of this commit
	@scripts/deps gcc:gcc,libc6-dev dh:debhelper mmdebstrap:mmdebstrap buildah:buildah ip:iproute2 jq:jq curl:curl openssl:openssl
	@if [[ ! -f $(IMAGE) || $(VERSION) == *dirty ]]; then \
	  scripts/package-debian && scripts/package-image "$$(dpkg --print-architecture)"; fi
