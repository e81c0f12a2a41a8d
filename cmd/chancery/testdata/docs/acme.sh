chancery issuer create intern --owner pki@example.com --reason intranet
chancery issuer show intern --roots root.pem
cat >intranet.toml <<END
usage            = ["digitalSignature", "keyEncipherment"]
extended_usage   = ["serverAuth"]
default_validity = "90d"
max_validity     = "90d"
[[names]]
requester = "web-*"
dns       = ["**.intern.test"]
END
chancery profile set intranet --file intranet.toml

certbot() { command certbot "$@" --config-dir certbot --work-dir certbot --logs-dir certbot; }

new_binding() {
	chancery acme bind web-01 --issuer intern --out lego.eab
	. ./lego.eab
}

check_certificates() {
	openssl verify -CAfile root.pem -untrusted certbot/live/db.intern.test/{chain,cert}.pem
	openssl verify -CAfile root.pem -untrusted .lego/certificates/www.intern.test{.issuer,}.crt
	chancery acme list --principal web-01 | grep -c 'mailto:web@example.com *live' | grep -x 2
}

renew_and_revoke() {
	local crt=.lego/certificates/www.intern.test.crt old
	local lego=(env LEGO_CA_CERTIFICATES=ca.pem lego --email web@example.com --domains www.intern.test --http
		--server "${CHANCERY_PUBLIC%%,*}/acme/intern/directory" --eab --kid "$ACME_EAB_KID" --hmac "$ACME_EAB_HMAC_KEY")
	old=$(openssl x509 -in $crt -noout -serial)
	"${lego[@]/#http:/https:}" renew --days 365 --no-random-sleep
	test "$(openssl x509 -in $crt -noout -serial)" != "$old"
	"${lego[@]/#http:/https:}" revoke --keep
	eventually refused 'status: *revoked' chancery cert status $crt
}
