chancery principal add site-deploy --role signer:site
chancery token create site-deploy --out site.token
export GIT_{AUTHOR,COMMITTER}_NAME=dev GIT_{AUTHOR,COMMITTER}_EMAIL=dev@example.com
commit() { git commit -qm "$1"; }
git init -q
echo "CHANCERY_TOKEN=$(cat site.token)" >deploy.env
git add deploy.env
commit 'add a token'

check_token() {
	local code=0 line
	git log -p --all --text --diff-merges=first-parent | chancery scan --leaked - >found 2>&1 || code=$?
	cat found
	((code == 5))
	for line in ', file deploy.env, commit ' 'kind: *api_token' 'status: *good' 'owner: *site-deploy' \
		'chancery token revoke .* --compromised' 'chancery cert list --source token:' \
		'matches: 1; skipped: 0' 'leaked and still valid: 1; revoked or withdrawn: 0'; do
		grep -- "$line" found
	done
}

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
	refused 'incomplete' chancery scan --leaked .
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
	refused 'incomplete' chancery scan --leaked .
	refused 'leaked and still valid' sh -e "$recipe"
	refused 'skipped: 0' chancery scan --leaked .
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
	git commit -q --amend -m 'change only the message'
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out site.key
	chancery key import site --purpose token --file site.key --owner web@example.com --reason test
	openssl pkcs12 -export -nocerts -inkey site.key -passout pass: -out site.p12
	git add site.p12
	refused 'leaked and still valid' commit 'add a keystore'
	git rm -qf site.p12
	git add site.token
	refused 'leaked and still valid' commit 'add the token again'
}

check_trusted_ca() {
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out app/server.key
	openssl req -x509 -newkey ed25519 -nodes -keyout /dev/null -subj /CN=corp -out prod/ca.pem
	refused 'exposed keys: 1' chancery scan --all --offline --leaked app --trusted prod/authorized_keys --trusted prod/ca.pem >found
	grep 'private *ECDSA-P256 *app/server.key:1' found
	grep 'exposed: 1; private: 2; trusted: 1; public: 0' found
	grep 'compared with 2 keys in 2 trusted sources' found
}
