echo app >app.tar.gz

confirm_archive() {
	"$TESTDATA/../../../../scripts/consumer-confirm" archive release tape-1 archive.token |
		check_json '.current and .unproven == [] and .confirmed == 1'
}

# Shortens the lead, and adds a second consumer that uses the example script.
prepare_rotation() {
	echo '{"lead": "1s"}' >soon.json
	chancery key policy set release --policy soon.json
	chancery consumer run deploy-eu --token-file consumer.token --out other.json --once \
		--exec 'cp $CHANCERY_JWKS loaded.json'
	cmp jwks.json loaded.json
	chancery consumer register archive --key release --owner archive@example.com --out archive.enrolment
	chancery consumer enrol archive --enrolment archive.enrolment --out archive.token
	confirm_archive
}

check_blocked() {
	confirm_archive
	chancery sign release --in app.tar.gz --out old.sig 2>&1 | grep 'version 1'
}

await_erasure() {
	echo '{"destroy_wait": "0s"}' >erase.json
	chancery key policy set release --policy erase.json
	until chancery key show release -o json | jq -e 'all(.versions[-1].instances[]; .condition == "erased")'; do
		sleep 0.2
	done
}
