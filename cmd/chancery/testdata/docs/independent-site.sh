# For TestIndependentSite, which runs hidden commands as the site's admin.

stop_main() {
	chancery dev kill 1 --dir "$MAIN_DEV"
	refused . curl -fsS "$MAIN_PUBLIC/crl/sites.pem"
}

# A node that was killed issues nothing until it has reported what it was signing.
start_main() {
	chancery dev start 1 --dir "$MAIN_DEV"
	(
		. "$MAIN_DEV/env"
		eventually chancery cert issue main.corp.test --issuer sites --out main.pem --key-out main.key
	)
}

check_constraints() {
	refused 'not permitted by any constraint' chancery cert issue web.corp.test --issuer plant --out other.pem --key-out other.key
}

# New certificates come with the renewed CA certificate.
check_renewal() {
	chancery cert issue db.plant.corp.test --issuer plant --out db.pem --key-out db.key
	openssl crl2pkcs7 -nocrl -certfile db.pem | openssl pkcs7 -print_certs >db-chain.txt
	[[ $(<db-chain.txt) == *"$(openssl x509 -in renewed.pem)"* ]]
	openssl verify -crl_check_all -CAfile root.pem -CRLfile crls.pem -untrusted db.pem db.pem
}

check_revocation() {
	# Even with the site's own CRL, both of its CA certificates are revoked.
	curl -fsS "$CHANCERY_PUBLIC/crl/plant.pem" | openssl crl | cat - crls.pem >all-crls.pem
	for cert in web.pem db.pem; do
		refused 'at 1 depth lookup: certificate revoked' \
			openssl verify -crl_check_all -CAfile root.pem -CRLfile all-crls.pem -untrusted $cert $cert
	done

	# The site issues until it imports the parent's CRL.
	chancery cert issue late.plant.corp.test --issuer plant --out late.pem --key-out late.key
	curl -fsS "$MAIN_PUBLIC/crl/sites.pem" | openssl crl -out parent.crl
	chancery issuer import-crl plant --parent --crl parent.crl
	refused 'plant version 1 was revoked' chancery cert issue later.plant.corp.test --issuer plant --out later.pem --key-out later.key
}
