cp "$CHANCERY_CA" ca.pem
cat >shop.toml <<END
[keys.shop-jwt]
purpose = "token"
owner   = "shop@example.com"
reason  = "sessions"

[profiles.shop]
extended_usage = ["serverAuth"]
names          = [{ requester = "shop", dns = ["shop.corp.test"] }]

[principals.shop]
roles = ["signer:shop-*"]
END
chancery issuer create shop-ca --owner shop@example.com --reason TLS
chancery issuer show shop-ca --roots root.pem
chancery apply -f shop.toml
chancery token create shop --out shop.token

check_certificate() {
	openssl verify -CAfile root.pem -untrusted shop.pem -verify_hostname shop.corp.test shop.pem
}

# The program skips a node that is down, and reports a refusal.
check_failover() {
	sed 's/^NODES = \[/&"127.0.0.1:1", /' shop.py | python3 -
	sed 's/shop.corp.test/other.corp.test/' shop.py >other.py
	refused "'retryable': False" python3 other.py
}
