chancery issuer show dev --roots root.pem

check_certificate() {
	openssl verify -CAfile root.pem -untrusted cart.pem -verify_hostname cart.corp.test cart.pem
}

# The program skips a node that is down, and reports a refusal.
check_failover() {
	CHANCERY_ADDRS=https://127.0.0.1:1,$CHANCERY_ADDRS python3 cart.py
	sed 's/cart.corp.test/other.corp.test/' cart.py >other.py
	refused "'retryable': False" python3 other.py
}
