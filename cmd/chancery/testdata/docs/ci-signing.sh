check_every_node() {
	local address
	for address in ${CHANCERY_ADDRS//,/ }; do
		chancery --context ./release-job.context --addr "$address" sign release --in app.tar.gz --out node.sig
		openssl dgst -sha256 -verify release.pub -signature node.sig app.tar.gz
	done
}

confirm_archive() {
	"$TESTDATA/../../../../scripts/consumer-confirm" archive nightly tape-1 archive.token |
		check_json '.current and .unproven == [] and .confirmed == 1'
}

# Shortens the lead, and adds a second consumer that uses the example script.
prepare_rotation() {
	echo '{"lead": "1s"}' >soon.json
	chancery key policy set nightly --policy soon.json
	chancery --context ./eu.context consumer run deploy-eu --out other.json --once \
		--exec 'cp $CHANCERY_JWKS loaded.json'
	cmp jwks.json loaded.json
	chancery consumer register archive --key nightly --owner archive@example.com --out archive.enrolment
	chancery consumer enrol archive --enrolment archive.enrolment --out archive.token
	confirm_archive
}

check_blocked() {
	confirm_archive
	chancery sign nightly --in app.tar.gz --out old.sig 2>&1 | grep 'version 1'
}

await_erasure() {
	echo '{"destroy_wait": "0s"}' >erase.json
	chancery key policy set nightly --policy erase.json
	until chancery key show nightly -o json | jq -e 'all(.versions[-1].instances[]; .condition == "erased")'; do
		sleep 0.2
	done
}
