. "$TESTDATA/layout.sh"
[[ -z ${DEV:-} ]] || chancery issuer show dev --roots root.pem

check_certificates() {
	openssl verify -CAfile root.pem -untrusted certbot/live/db.example.com/{chain,cert}.pem
	openssl verify -CAfile root.pem -untrusted .lego/certificates/www.example.com{.issuer,}.crt
	chancery acme list --principal web-01 | grep -c 'mailto:web@example.com *live' | grep -x 2
}

renew_and_revoke() {
	local crt=.lego/certificates/www.example.com.crt old
	local lego=(env LEGO_CA_CERTIFICATES="$CHANCERY_CA" lego --email web@example.com --domains www.example.com --http
		--server "$directory" --eab --kid "$ACME_EAB_KID" --hmac "$ACME_EAB_HMAC_KEY")
	old=$(openssl x509 -in $crt -noout -serial)
	"${lego[@]}" renew --days 365 --no-random-sleep
	test "$(openssl x509 -in $crt -noout -serial)" != "$old"
	"${lego[@]}" revoke --keep
	eventually refused 'status: *revoked' chancery cert status $crt
}
