chancery key create firmware-updates --purpose artifact --owner fw@example.com --reason firmware
chancery consumer register devices --key firmware-updates --owner fw@example.com --out enrolment
chancery consumer enrol devices --enrolment enrolment --out consumer.token

# prove_algorithm verifies with Chancery, because OpenSSL has ML-DSA only from 3.5 on.
prove_algorithm() {
	chancery consumer run devices --token-file consumer.token --out jwks.json --once --test-exec \
		'cd "$CHANCERY_TEST" && chancery verify key --offline --jwks jwks --in message --sig signature'
	chancery key wait firmware-updates --version 2 --for published
}
