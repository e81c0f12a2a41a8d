. "$TESTDATA/layout.sh"
if [[ -n ${DEV:-} ]]; then
	chancery issuer create tls --owner pki@example.com --reason 'internal TLS'
	chancery issuer show tls --roots - >>root.pem
fi

certbot() { command certbot "$@" --config-dir certbot --work-dir certbot --logs-dir certbot; }

new_binding() {
	chancery acme bind web-01 --issuer tls --out lego.eab
	. ./lego.eab
}

check_certificates() {
	openssl verify -CAfile root.pem -untrusted certbot/live/db.example.com/{chain,cert}.pem
	openssl verify -CAfile root.pem -untrusted .lego/certificates/www.example.com{.issuer,}.crt
	chancery acme list --principal web-01 | grep -c 'mailto:web@example.com *live' | grep -x 2
}

renew_and_revoke() {
	local crt=.lego/certificates/www.example.com.crt old
	local lego=(env LEGO_CA_CERTIFICATES=root.pem lego --email web@example.com --domains www.example.com --http
		--server https://pki.example.com:7601/acme/tls/directory --eab --kid "$ACME_EAB_KID" --hmac "$ACME_EAB_HMAC_KEY")
	old=$(openssl x509 -in $crt -noout -serial)
	"${lego[@]}" renew --days 365 --no-random-sleep
	test "$(openssl x509 -in $crt -noout -serial)" != "$old"
	"${lego[@]}" revoke --keep
	eventually refused 'status: *revoked' chancery cert status $crt
}
