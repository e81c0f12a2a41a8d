# The issuer stands in for an imported CA.
chancery issuer create legacy --root --custody shared --no-escrow --owner pki@example.com --reason TLS
chancery issuer show legacy --roots root.pem

check_login() {
	local post=(curl -sS --fail-with-body --cacert "$CHANCERY_CA") url=${CHANCERY_VAULT%%,*}/v1
	jq -R '{role_id: "any", secret_id: .}' secret-id | "${post[@]}" -d @- "$url/auth/approle/login" |
		jq -er '"X-Vault-Token: " + .auth.client_token' >header
	"${post[@]}" -H @header -d '{"common_name": "www.corp.test"}' "$url/pki/issue/web" | jq -er .data.certificate >www.pem
	openssl verify -purpose sslserver -verify_hostname www.corp.test -CAfile root.pem www.pem
}
