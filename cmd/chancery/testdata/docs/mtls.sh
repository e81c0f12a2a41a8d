PATH=$PATH:/usr/sbin
export no_proxy=billing.test

# nginx listens on a loopback address derived from the shell's process ID, so no other test has its port.
address=127.$((100 + ($$ >> 16))).$(($$ >> 8 & 255)).$(($$ & 255))
use_own_address() { sed -i "s/127.0.0.1:/$address:/" nginx.conf; }
curl() { command curl "${@/%:127.0.0.1/:$address}"; }

# nginx leaves the shell's process group, so the test does not stop it.
clean_up() {
	local pid
	for pid in ${billing:-} ${orders:-} $(cat nginx.pid 2>/dev/null); do
		kill "$pid" 2>/dev/null
		eventually exited "$pid"
	done
}
trap clean_up EXIT

check_names() {
	refused 'orders may not request a certificate for billing.test' \
		chancery --context ./orders.context cert issue billing.test --out no.pem --key-out no.key
}

serial() { openssl x509 -noout -serial "$@"; }
served_serial() { openssl s_client -connect "$address:8443" </dev/null 2>/dev/null | serial; }

# The daemons renew after 1-6% of the lifetime, which is within 11 seconds of shorten_certificates.
chancery() {
	[[ $* != *--daemon* ]] || exec chancery "$@" --renew-at 1%
	command chancery "$@"
}

shorten_certificates() {
	chancery cert renew billing.test.pem --ttl 3m
	chancery cert renew orders.test.pem --ttl 3m
	first_served=$(served_serial)
	short_billing=$(serial -in billing.test.pem)
	short_orders=$(serial -in orders.test.pem)
}

both_renewed() {
	local served
	served=$(served_serial) || return
	[[ $served != "$first_served" && $served != "$short_billing" && $(serial -in orders.test.pem) != "$short_orders" ]]
}

# check_renewal waits until both daemons have renewed, and nginx serves the new certificate.
check_renewal() {
	eventually both_renewed || { cat billing.log orders.log; return 1; }
	curl -fsS --cacert root.pem --cert orders.test.pem --key orders.test.key \
		--resolve billing.test:8443:127.0.0.1 https://billing.test:8443/ | grep -x 'hello, CN=orders.test'
}
