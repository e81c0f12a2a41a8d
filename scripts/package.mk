# What people install. Everything goes to dist/, which holds one version.

.PHONY: package
package: ## Debian package, archives, list of modules and container image (root) in dist/
	@scripts/deps gcc:gcc,libc6-dev dh:debhelper mmdebstrap:mmdebstrap buildah:buildah
	@rm -rf dist
	@scripts/package-debian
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
