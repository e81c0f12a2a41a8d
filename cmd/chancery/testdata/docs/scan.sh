chancery principal add site-deploy --role signer:site
chancery token create site-deploy --out site.token
commit() { git -c user.name=dev -c user.email=dev@example.com commit -qm "$1"; }
git init -q
echo "CHANCERY_TOKEN=$(cat site.token)" >deploy.env
git add deploy.env
commit 'add a token'

# The token is only on a branch that a shallow clone omits.
check_recipe() {
	local recipe=$PWD/scan-repository token=$PWD/deploy.env work
	work=$(mktemp -d)
	git init -q -b main "$work/origin"
	pushd "$work/origin"
	echo text >readme
	git add readme
	commit 'add a readme'
	git checkout -qb feature
	cp "$token" .
	git add deploy.env
	commit 'add a token'
	git checkout -q main
	git clone -q --depth 1 "file://$PWD" ../clone
	cd ../clone
	refused 'incomplete' chancery scan --leaked --strict .
	refused 'leaked and still valid' sh -e "$recipe"

	# The same branch, in a shallow submodule of a shallow submodule.
	local -x GIT_ALLOW_PROTOCOL=file
	local inner=origin outer
	for outer in middle app; do
		git init -q -b main "$work/$outer"
		cd "$work/$outer"
		git submodule -q add "file://$work/$inner" lib
		commit 'add a submodule'
		inner=$outer
	done
	git clone -q --depth 1 --recurse-submodules --shallow-submodules "file://$PWD" ../nested
	cd ../nested
	refused 'incomplete' chancery scan --leaked --strict .
	refused 'leaked and still valid' sh -e "$recipe"
	refused 'skipped: 0' chancery scan --leaked --strict .
	popd
	rm -rf "$work"
}

check_hook() {
	install pre-commit .git/hooks/pre-commit
	git rm -q deploy.env
	commit 'remove the token'
	refused 'leaked and still valid' chancery scan --leaked .git
	printf '\211PNG\r\n\32\n\0\0\0\rIHDR' >picture.png
	git add picture.png
	commit 'add a picture'
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out site.key
	chancery key import site --purpose token --file site.key --owner web@example.com --reason test
	openssl pkcs12 -export -nocerts -inkey site.key -passout pass: -out site.p12
	git add site.p12
	refused 'leaked and still valid' commit 'add a keystore'
	git rm -qf site.p12
	git add site.token
	refused 'leaked and still valid' commit 'add the token again'
}

create_inventory_files() {
	mkdir -p app/deploy app/testdata prod
	ssh-keygen -q -t ed25519 -N '' -f app/deploy/id_ed25519
	mv app/deploy/id_ed25519.pub prod/authorized_keys
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out app/testdata/server.key
	openssl req -x509 -newkey ed25519 -nodes -keyout /dev/null -subj /CN=corp -out prod/ca.pem
}
