# Shared by migrate-*.sh. The old CA must provide root.pem, issuer.pem, and the certificates
# server.pem, kept.pem, serial.pem and retired.pem, of which only the last is revoked.
umask 077
public=${CHANCERY_PUBLIC%%,*}
why=(--owner pki@example.com --reason test)
newkey=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
reference=$TESTDATA/../../../../docs/guides/ca-migration.md
openssl genrsa 2048 | openssl pkey -pubout -out escrow.pub

# reference_block LANGUAGE prints a code block of the reference page.
reference_block() { sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/p" "$reference" | sed '1d;$d'; }
# signing_command CA prints the reference page's command for signing an intermediate.
signing_command() { sed -n "s/^| $1 | \`\(.*\)\` |\$/\1/p" "$reference" | grep .; }

serial_of() { openssl x509 -in "$1" -noout -serial | cut -d= -f2; }
# crl_entry CRL CERT prints the date and reason of a revocation.
crl_entry() {
	openssl crl -in "$1" -noout -text | awk -v want="$(serial_of "$2")" '
		/Serial Number:|Signature Algorithm:/ { inside = $3 == want }
		inside && /Revocation Date|Compromise|Superseded|Cessation/'
}

# has_status CERT good|revoked asks openssl about Chancery's OCSP response and CRL.
has_status() {
	openssl ocsp -CAfile root.pem -issuer issuer.pem -cert "$1" -url "$public/ocsp" >ocsp.txt 2>&1 &&
		grep 'Response verify OK' ocsp.txt && grep "$1: $2" ocsp.txt &&
		curl -fsS "$public/crl/legacy.pem" -o served.crl || return 1
	local verify=(openssl verify -crl_check -CRLfile served.crl -CAfile root.pem -untrusted issuer.pem "$1")
	if [[ $2 == good ]]; then "${verify[@]}"; else refused 'certificate revoked' "${verify[@]}"; fi
}

# ocsp_says URL CERT STATUS sends a request with POST, and then with GET.
ocsp_says() {
	local ocsp=(openssl ocsp -CAfile root.pem -issuer issuer.pem -cert "$2")
	"${ocsp[@]}" -url "$1" -reqout request.der | grep "$2: $3"
	curl -fsS "$1/$(base64 -w0 request.der | jq -Rr @uri)" -o response.der
	"${ocsp[@]}" -respin response.der -no_nonce | grep "$2: $3"
}

check_statuses() {
	for cert in server.pem kept.pem serial.pem; do
		has_status $cert good
		chancery cert show $cert | grep 'status: *good'
	done
	has_status retired.pem revoked
	crl_entry crl.pem retired.pem | grep 'Revocation Date'
	diff <(crl_entry crl.pem retired.pem) <(crl_entry served.crl retired.pem)
	chancery cert list --issuer legacy --status revoked -o name | grep -i "$(serial_of retired.pem)"
	chancery cert issue --issuer legacy --dns new.corp.test --out new.pem --key-out new.key
	openssl verify -CAfile root.pem -untrusted new.pem new.pem
	has_status new.pem good
	# The key of an imported certificate neither renews it nor logs in.
	refused 'requires a caller' env -u CHANCERY_CERT -u CHANCERY_CERT_KEY chancery cert renew kept.pem --key-file kept.key
	refused . chancery cert list --cert kept.pem --cert-key kept.key
}

check_revocation() {
	has_status server.pem revoked
	chancery cert revoke "$(serial_of serial.pem)" --reason cessationOfOperation
	has_status serial.pem revoked
	chancery cert import --issuer legacy --crl crl.pem certs.pem -o json | check_json '.imported == 0'
	has_status server.pem revoked
	has_status kept.pem good
}

check_intermediate() {
	chancery cert issue --issuer "${1:-sub-ca}" --dns below.corp.test --out below.pem --key-out below.key
	openssl verify -CAfile root.pem -untrusted below.pem below.pem
}
