. "$TESTDATA/layout.sh"
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out legacy.pem

# check_jwks KEYS VERSION checks the number of published keys and the version that signs.
check_jwks() {
	echo '{}' | chancery jwt sign sessions --claims - --ttl 5m 2>&1 | grep "version $2 on"
	curl -fsS --cacert "$CHANCERY_CA" https://pki.example.com:7601/keys/sessions/jwks.json | check_json ".keys | length == $1"
}

check_retirement() {
	check_jwks 6 2
	chancery jwt verify --key sessions "$(cat token.jwt)"
	chancery rotation skip sessions --gate withdraw --comment test
	chancery key wait sessions --version 1 --for withdrawn
	check_jwks 3 2
	chancery rotation pause sessions --reason 'release freeze'
	chancery rotation resume sessions
}

check_discovery() {
	curl -fsS --cacert "$CHANCERY_CA" https://pki.example.com:7601/cloud/.well-known/openid-configuration |
		check_json '.issuer == "https://id.example.com/cloud" and .jwks_uri == .issuer + "/.well-known/openid-keys"'
}
