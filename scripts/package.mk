# What people install. Everything goes to dist/, which holds one version.

.PHONY: package
package: ## Debian packages and container image for amd64 and arm64, archives and list of modules in dist/ (root)
	@scripts/deps gcc:gcc,libc6-dev dh:debhelper mmdebstrap:mmdebstrap buildah:buildah \
	  x86_64-linux-gnu-gcc:crossbuild-essential-amd64 aarch64-linux-gnu-gcc:crossbuild-essential-arm64 \
	  qemu-aarch64-static:qemu-user-static,binfmt-support arch-test:arch-test
	@rm -rf dist
	@scripts/package-debian amd64
	@scripts/package-debian arm64
	@scripts/package-archives
	@scripts/package-image
	@cd dist && sha256sum chancery_* > SHA256SUMS && cat SHA256SUMS

.PHONY: package-test
package-test: ## install the Debian package on test machines, follow the recovery runbooks, upgrade it (root)
	@scripts/deps gcc:gcc,libc6-dev dh:debhelper mmdebstrap:mmdebstrap systemd-nspawn:systemd-container ip:iproute2
	@scripts/package-debian
	@scripts/package-test

.PHONY: install-test
install-test: ## `go install` from a module proxy gives a binary that runs the README's first steps
	@scripts/install-test
