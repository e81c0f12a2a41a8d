echo 'correct horse battery staple' >passphrase
chancery ceremony init kit --name 'Example Root CA' --permit-dns example.com --password-file passphrase
chancery cluster bootstrap prod --peers 127.0.0.1 --tls-host pki.example.com --kit kit.pub --no-wait
chancery cluster set-kit --kit kit.pub --yes
echo app >app.tar.gz
export TUF_ROOT=$PWD/tuf # cosign's cache, by default in the home directory

# The keys "github" and "gitlab" stand in for the providers.
for provider in github gitlab; do
	chancery key create $provider --purpose token --owner ci@example.com --reason 'test provider'
	chancery key export $provider --format jwks >$provider.jwks
done

# The page's directory stands in for the USB stick, and options for prompts and for OIDC discovery.
chancery() {
	case $1/$2 in
	ceremony/run) set -- "$@" --yes --password-file passphrase ;;
	idp/add) set -- "$@" --jwks "$3.jwks" ;;
	esac
	command chancery "${@#/media/usb/}"
}

github=https://token.actions.githubusercontent.com

# github_jwt REPOSITORY_ID [BRANCH]
github_jwt() {
	jq -n --arg iss $github --arg id "$1" --arg ref "refs/heads/${2:-main}" \
		'{$iss, aud: "chancery", sub: "repo:shop/web:ref:\($ref)", repository: "shop/web",
		  repository_owner_id: "42", repository_id: $id, $ref}' |
		chancery jwt sign github --claims - --ttl 15m
}

# issue NAME [FLAG...] writes NAME.pem, NAME.key and NAME-cosign.key for the JWT in job.jwt.
issue() {
	chancery cert issue --token-file job.jwt --issuer jobs --profile "${profile:-keyless}" \
		--out "$1.pem" --key-out "$1.key" "${@:2}"
	cosign import-key-pair --key "$1.key" --output-key-prefix "$1-cosign"
}

# sign NAME [ADDRESS] writes the bundle NAME.json, with a timestamp from the node at ADDRESS.
sign() {
	cosign sign-blob --key "$1-cosign.key" --certificate "$1.pem" --use-signing-config=false --tlog-upload=false \
		--timestamp-server-url "http://${2:-pki.example.com:7601}/tsa/jobs-tsa" --bundle "$1.json" app.tar.gz
}

# release NAME signs in both ways that the page describes, and writes NAME.json and NAME-config.json.
release() {
	github_jwt 123456 >job.jwt
	issue "$1"
	sign "$1"
	cosign sign-blob --key "$1-cosign.key" --certificate "$1.pem" --signing-config signing.json \
		--bundle "$1-config.json" app.tar.gz
}

# verify BUNDLE [IDENTITY [PROVIDER [FILE]]]
verify() {
	cosign verify-blob --trusted-root trusted-root.json --use-signed-timestamps \
		--insecure-ignore-tlog --insecure-ignore-sct \
		--certificate-identity "https://ci.example.com/${2:-github/123456}" \
		--certificate-oidc-issuer "${3:-$github}" --bundle "$1" "${4:-app.tar.gz}"
}

# update_root NAME... runs the page's script, and verifies the bundles of these releases.
update_root() {
	bash trusted-root.sh >trusted-root.json
	local name
	for name; do
		verify "$name.json"
		verify "$name-config.json"
	done
}

# scan_signer BUNDLE is the page's revocation check.
scan_signer() {
	jq -r .verificationMaterial.certificate.rawBytes "$1" | base64 -d |
		openssl x509 -inform der -out signer.pem && chancery scan signer.pem
}

# prepare_expiry writes short.json, whose certificate lasts a minute. Signing within that minute would
# depend on the machine's speed, so it signs first. The second, backdated certificate for the same key
# then covers the timestamp.
prepare_expiry() {
	release first
	openssl req -new -key first.key -subj / -out first.csr
	chancery cert sign --csr first.csr --token-file job.jwt --issuer jobs --profile keyless --ttl 1m --out short.pem
	jq --arg der "$(openssl x509 -in short.pem -outform der | base64 -w0)" \
		'.verificationMaterial.certificate.rawBytes = $der' first.json >short.json
}

# With the trusted root, cosign does not look for Sigstore's, and verifies what it has signed.
check_signing_config() {
	cosign sign-blob --key first-cosign.key --certificate first.pem --signing-config signing.json \
		--trusted-root trusted-root.json --bundle configured.json app.tar.gz 2>configured.log
	if grep -i 'deprecated\|TUF' configured.log; then
		return 1
	fi
	verify configured.json
}

check_identity() {
	chancery principal add github-other --role signer:jobs --jwt 'github repository_id=777 ref=refs/heads/main'
	github_jwt 777 >job.jwt
	refused 'github-other' chancery cert revoke --token-file job.jwt first.pem --reason keyCompromise
	scan_signer first.json
	refused 'does not give github-other the URI' chancery cert issue --token-file job.jwt --issuer jobs \
		--profile keyless --uri https://ci.example.com/github/123456 --out stolen.pem --key-out stolen.key
	refused 'has no rule that gives github-other' chancery cert issue --token-file job.jwt --issuer jobs \
		--profile timestamp --out clock.pem --key-out clock.key
	issue other
	sign other
	verify other.json github/777
	refused 'expected SAN' verify other.json
	refused 'expected issuer' verify first.json github/123456 https://gitlab.com
	refused 'invalid signature' verify first.json github/123456 $github prod/jobs.toml
	refused 'the request has no claims' env -u CHANCERY_CERT -u CHANCERY_CERT_KEY \
		chancery cert renew other.pem --key-file other.key
	github_jwt 123456 feature >job.jwt
	refused 'no principal has the claims' chancery cert issue --token-file job.jwt --issuer jobs \
		--profile keyless --out feature.pem --key-out feature.key
}

# The page has revoked the certificate in app.json.
check_revoked_bundle() {
	verify app.json
	sed 's/"rawBytes":"M/"rawBytes":"\\u004d/' app.json >escaped.json
	grep -q u004d escaped.json
	verify escaped.json
	refused 'revoked or withdrawn: 1' scan_signer escaped.json
	sed 's/"rawBytes"/"raw_bytes"/' app.json >renamed.json
	verify renamed.json
	refused 'certificate' scan_signer renamed.json
}

check_second_provider() {
	sed -n '/^\[profiles/,$p' prod/jobs.toml |
		sed "s,keyless,gitlab,; s,$github,https://gitlab.com,; s,github,gitlab,; s,repository_id,project_id," >gitlab.toml
	chancery apply -f gitlab.toml
	chancery idp add gitlab --issuer https://gitlab.com --audience chancery
	chancery principal add gitlab-jobs --role signer:jobs --jwt 'gitlab project_id=123456 ref_protected=true'
	# The JWT also has GitHub's claim, so that only the profile's rule can refuse it.
	jq -n '{iss: "https://gitlab.com", aud: "chancery", sub: "project_path:shop/web:ref_type:branch:ref:main",
		namespace_id: "42", project_id: "123456", project_path: "shop/web", ref_protected: "true",
		repository_id: "123456"}' |
		chancery jwt sign gitlab --claims - --ttl 15m >job.jwt
	refused 'has no rule that gives gitlab-jobs' chancery cert issue --token-file job.jwt --issuer jobs \
		--profile keyless --out crossed.pem --key-out crossed.key
	profile=gitlab issue project
	sign project
	verify project.json gitlab/123456 https://gitlab.com
	refused 'expected SAN' verify project.json

	sed 's,project_id,project_path,' gitlab.toml >path.toml
	chancery apply -f path.toml
	refused 'claim:project_path' chancery cert issue --token-file job.jwt --issuer jobs \
		--profile gitlab --out path.pem --key-out path.key
}

timestamp_serial() { chancery key show jobs-tsa -o json | jq -r '.versions[0].instances[0].certificate.serial'; }

# An idle node looks for due certificates only every five minutes, but also after each change.
commit_change() { chancery cert sign --csr first.csr --token-file job.jwt --issuer jobs --profile keyless --out change.pem >/dev/null; }

renewed_since() {
	commit_change
	[[ $(timestamp_serial) != "$1" ]]
}

has_long_certificate() {
	commit_change
	chancery cert show "$(timestamp_serial)" -o json | jq -r .pem | openssl x509 -checkend 86400
}

# check_new_timestamp_certificate NAME checks a release against a trusted root that lacks the certificate.
check_new_timestamp_certificate() {
	refused 'failed to verify timestamps' verify "$1-config.json"
	refused 'failed to verify timestamps' verify "$1.json"
}

# A certificate is renewed halfway through its lifetime. With this profile, that is after ten seconds.
check_rotated_and_renewed_timestamp_key() {
	chancery profile show timestamp -o json | jq '.terms + {default_validity: "1h", backdate: "59m40s"}' |
		chancery profile set timestamp --file -
	chancery key rotate jobs-tsa
	chancery key wait jobs-tsa
	release rotated
	check_new_timestamp_certificate rotated
	update_root first rotated

	eventually renewed_since "$(timestamp_serial)"
	release renewed
	check_new_timestamp_certificate renewed
	chancery profile show timestamp -o json | jq '.terms + {default_validity: "3650d", backdate: "5m"}' |
		chancery profile set timestamp --file -
	eventually has_long_certificate
	update_root first rotated renewed
}

check_rotated_issuer() {
	chancery key rotate jobs --wait published
	chancery rotation pause jobs --reason 'verifiers need the new root'
	chancery ceremony request --out request2
	update_root first # the new version has no certificate yet
	chancery ceremony run request2 --kit kit --out response2
	chancery ceremony deliver response2
	cp trusted-root.json before.json
	update_root first
	chancery rotation resume jobs
	chancery rotation skip jobs --gate activate --comment 'verifiers have the new root'
	chancery key wait jobs
	release second
	verify second.json
	cp before.json trusted-root.json
	refused 'leaf certificate verification failed' verify second.json
	update_root first second
}

check_expired_certificate() {
	while openssl x509 -in short.pem -checkend 0; do sleep 1; done
	sleep 2 # notAfter includes its last second
	verify short.json
	scan_signer short.json
	refused expired chancery cert status short.pem

	cp short.pem late.pem
	cp first-cosign.key late-cosign.key
	sign late
	refused 'leaf certificate verification failed' verify late.json

	chancery cert revoke signer.pem --reason keyCompromise
	refused 'revoked or withdrawn: 1' scan_signer short.json
}

check_lost_node() {
	github_jwt 123456 >job.jwt
	chancery dev kill 1
	issue survivor
	refused 'connection refused' sign survivor n1.example.com:7601
	local address
	for address in n2.example.com:7601 n3.example.com:7601; do
		sign survivor $address
		verify survivor.json
	done
}

check_distrusted_timestamp_key() {
	chancery key revoke jobs-tsa --version 1 --reason superseded --distrust
	update_root second
	refused 'failed to verify timestamps' verify first-config.json
	refused 'failed to verify timestamps' verify first.json
}

# The root revokes such a version's certificate only in the next ceremony.
check_distrusted_issuer() {
	verify renewed.json
	chancery key revoke jobs --version 1 --reason superseded --distrust
	bash trusted-root.sh >trusted-root.json
	refused 'leaf certificate verification failed' verify renewed.json
}

check_compromised_issuer() {
	chancery key revoke jobs --version 2 --reason keyCompromise
	refused 'revoked or withdrawn: 1' scan_signer second.json
	bash trusted-root.sh >trusted-root.json
	refused 'leaf certificate verification failed' verify second.json
}
