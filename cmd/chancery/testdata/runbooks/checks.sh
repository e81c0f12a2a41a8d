# Functions for all scenarios. Each host also sources ../docs/hosts.sh or ../docs/installed.sh.

# shows PATTERN COMMAND... checks that a command prints a matching line.
shows() {
	local output
	output=$("${@:2}" 2>&1) || true
	grep -Eq -- "$1" <<<"$output" || {
		echo "no line matches $1: $output"
		return 1
	}
}

# create_keys [CORP_CUSTODY [RELEASE_CUSTODY]] leaves an omitted custody to the cluster.
create_keys() {
	chancery key create release --purpose artifact --owner release@example.com --reason releases ${2:+--custody "$2"}
	chancery issuer create corp-root --root --node n1 --owner pki@example.com --reason TLS
	chancery issuer create corp --parent corp-root --owner pki@example.com --reason TLS ${1:+--custody "$1"}
	echo '{"lead": "1s"}' >lead.json
	chancery key policy set corp --policy lead.json
	chancery key policy set release --policy lead.json
	chancery issuer show corp --roots root.pem
	echo release >app.tar
}

# issue NAME ADDRESS writes NAME.pem and NAME.key.
issue() { chancery cert issue --issuer corp --dns "$1.corp.test" --out "$1.pem" --key-out "$1.key" --addr "$2"; }

# sign KEY ADDRESS writes KEY.sig.
sign() { chancery sign "$1" --in app.tar --out "$1.sig" --addr "$2"; }

# verify_with_crls FILE checks a chain against the CRLs that n1 serves.
verify_with_crls() {
	curl -fsS "$PUBLIC"/crl/{corp,corp-root}.pem >crls.pem &&
		openssl verify -crl_check_all -CAfile root.pem -CRLfile crls.pem -untrusted "$1" "$1"
}
