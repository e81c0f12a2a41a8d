check_service() {
	openssl verify -purpose sslclient -verify_hostname wiki.test -CAfile dev-root.pem -untrusted wiki.test.pem wiki.test.pem
}

# check_daemon PID checks that the daemon has adopted the certificate, and stops it.
check_daemon() {
	eventually grep 'resuming with the existing certificate' renew.log
	stop_agent "$1"
}

# ocsp FILE URL prints the status of a certificate.
ocsp() {
	awk '/BEGIN/{n++} n==2' "$1" >issuer.pem
	openssl ocsp -issuer issuer.pem -cert "$1" -CAfile root.pem -url "$2/ocsp"
}

# As soon as `issuer create` returns, every node issues, and serves OCSP and CRLs for every node.
check_every_node() {
	local n=0 api public
	for api in ${CHANCERY_ADDRS//,/ }; do
		n=$((n + 1))
		chancery cert issue --addr "$api" --issuer corp --dns n$n.corp.test --out n$n.pem --key-out n$n.key
		for public in ${CHANCERY_PUBLIC//,/ }; do
			curl -fsS "$public/crl/corp.pem" -o crls.pem
			openssl verify -crl_check_all -CRLfile crls.pem -CAfile root.pem -untrusted n$n.pem n$n.pem
			ocsp n$n.pem "$public" | grep ': good'
		done
	done
}

sign_request() {
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=external -days 3650 \
		-addext keyUsage=critical,keyCertSign,cRLSign -keyout external.key -out external.pem
	[ "$(grep -c BEGIN partner.csr)" = 1 ]
	openssl x509 -req -in partner.csr -copy_extensions copyall -days 90 -CA external.pem -CAkey external.key -out partner.pem
	cat external.pem >>partner.pem
}

check_issuance() {
	refused 'not permitted' chancery cert issue --issuer corp --dns web.example.org --out no.pem --key-out no.key
	chancery cert issue --issuer corp --profile client --email user@corp.test --out user.pem --key-out user.key |
		grep CN=user@corp.test
	CHANCERY_CERT= CHANCERY_CERT_KEY= chancery cert renew user.pem --key-file user.key
}

check_external_crl() {
	curl -fsS http://pki.example.com:7601/crl/partner.pem | openssl crl -noout
}

create_mesh_request() {
	openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj '/CN=Mesh CA' \
		-addext basicConstraints=critical,CA:TRUE,pathlen:0 -keyout mesh.key -out mesh.csr
}

check_revocation() {
	ocsp web.pem http://pki.example.com:7601 | grep ': revoked'
}

# The key compromise runbook gives this command for a shared issuer.
check_emergency_replacement() {
	chancery key replace corp --emergency --reason keyCompromise
	# If a slow node misses version 2, the cluster prepares version 3, which waits for its lead.
	chancery key wait corp --version 2
	chancery cert renew n1.pem --key-file n1.key
	eventually refused 'certificate revoked' verify_with_crls n2.pem
	verify_with_crls n1.pem
}

verify_with_crls() {
	curl -fsS http://pki.example.com:7601/crl/corp.pem -o crls.pem &&
		openssl verify -crl_check_all -CRLfile crls.pem -CAfile root.pem -untrusted "$1" "$1"
}
