# A step-ca server in the layout of "step ca init". openssl stands in for the step command line.
. "$TESTDATA/migrate.sh"
mkdir certs secrets config
echo secret >password
ca_extensions=(-days 3650 -addext 'keyUsage=critical,keyCertSign,cRLSign')
openssl req -x509 "${newkey[@]}" -keyout root.key -out root.pem -subj '/CN=Step Root CA' "${ca_extensions[@]}"
openssl req -x509 "${newkey[@]}" -keyout issuer.key -out issuer.pem -subj '/CN=Step Intermediate CA' "${ca_extensions[@]}" \
	-CA root.pem -CAkey root.key -addext basicConstraints=critical,CA:true,pathlen:0
openssl ec -in issuer.key -aes256 -passout file:password -out secrets/intermediate_ca_key
cp root.pem certs/root_ca.crt
cp issuer.pem certs/intermediate_ca.crt

base64url() { basenc --base64url -w0 | tr -d =; }
openssl genrsa -out provisioner.key 2048
modulus=$(openssl rsa -in provisioner.key -noout -modulus | cut -d= -f2 | basenc -d --base16 | base64url)
cat >config/ca.json <<END
{"root": "certs/root_ca.crt", "crt": "certs/intermediate_ca.crt", "key": "secrets/intermediate_ca_key",
 "address": "127.0.0.1:9000", "dnsNames": ["localhost"], "db": {"type": "badgerv2", "dataSource": "db"},
 $(reference_block json),
 "authority": {"provisioners": [{"type": "JWK", "name": "admin",
   "key": {"kty": "RSA", "kid": "1", "alg": "RS256", "e": "AQAB", "n": "$modulus"}}]}}
END
HOME=$PWD STEPPATH=$PWD "$STEP_CA" config/ca.json --password-file password >step-ca.log 2>&1 &
step_api() { curl -fsS --cacert root.pem "https://localhost:9000/1.0/$1" "${@:2}"; }
eventually step_api health

step_issue() {
	local now token
	now=$(date +%s)
	token=$(printf '{"alg":"RS256","kid":"1"}' | base64url).$(jq -cn --arg name "$1.corp.test" --argjson now "$now" \
		'{iss: "admin", aud: "https://localhost:9000/1.0/sign", sub: $name, sans: [$name], jti: $name, iat: $now, nbf: $now, exp: ($now + 300)}' | base64url)
	token+=.$(printf %s "$token" | openssl dgst -sha256 -sign provisioner.key | base64url)
	openssl req -new "${newkey[@]}" -keyout "$1.key" -subj "/CN=$1.corp.test" -addext "subjectAltName=DNS:$1.corp.test" |
		jq -Rs --arg ott "$token" '{csr: ., ott: $ott}' | step_api sign -d @- | jq -er '.crt + .ca' >"$1.pem"
}
for name in server kept serial retired; do step_issue $name; done
step_api revoke --cert retired.pem --key retired.key -d "{\"serial\": \"0x$(serial_of retired.pem)\", \"reasonCode\": 4, \"passive\": true}"
cat server.pem kept.pem serial.pem retired.pem >certs.pem

# The guide says to add --password-file for an encrypted key.
chancery() {
	if [[ "$1 $2" == 'issuer create' ]]; then set -- "$@" --password-file password; fi
	command chancery "$@"
}

check_import() { check_statuses; }

# A compromise of the CA's key ends the status good of its imported certificates.
check_finally() {
	chancery issuer show legacy --roots served-root.pem
	cmp served-root.pem root.pem
	chancery key revoke legacy --reason keyCompromise
	refused 'is revoked' chancery cert status kept.pem
	openssl ocsp -CAfile root.pem -issuer issuer.pem -cert kept.pem -url "$public/ocsp" | grep 'kept.pem: revoked'
}
