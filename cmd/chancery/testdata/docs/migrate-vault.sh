# A root in Vault's mount pki. After the import, nginx serves Vault's URLs.
. "$TESTDATA/migrate.sh"
PATH=$(dirname "$VAULT"):$PATH:/usr/sbin
export HOME=$PWD VAULT_ADDR=http://127.0.0.1:8200 VAULT_TOKEN=root
vault server -dev -dev-root-token-id=root -dev-no-store-token -dev-listen-address=127.0.0.1:8200 >vault.log 2>&1 &
vault_pid=$!
eventually vault secrets enable -max-lease-ttl=87600h pki
vault write -field=certificate pki/root/generate/internal common_name='Vault root' ttl=87600h >root.pem
cp root.pem issuer.pem
vault write pki/config/urls crl_distribution_points=$VAULT_ADDR/v1/pki/crl ocsp_servers=$VAULT_ADDR/v1/pki/ocsp \
	issuing_certificates=$VAULT_ADDR/v1/pki/ca
vault write pki/roles/web allowed_domains=corp.test allow_subdomains=true client_flag=false ttl=72h max_ttl=720h
for name in server kept serial retired; do
	vault write -format=json pki/issue/web common_name=$name.corp.test >issued.json
	jq -r .data.certificate issued.json >$name.pem
	jq -r .data.private_key issued.json >$name.key
done
vault write pki/revoke certificate=@retired.pem

check_import() {
	check_statuses
	chancery cert show "$(vault list -format=json pki/certs/revoked | jq -r '.[0]')" | grep retired.corp.test
	kill $vault_pid
	wait $vault_pid || true
	openssl x509 -in root.pem -outform der -out legacy-ca.der
	local kid
	kid=$(basename "$(chancery issuer show legacy -o json | jq -r '.instances[0].crl_url')" .crl)
	{
		echo "daemon off; master_process off; pid $PWD/nginx.pid; events {} http { access_log off;"
		reference_block nginx | sed "s|KID|$kid|; s|http://pki[a-z.]*:7601|$public|; s|/etc/nginx|$PWD|"
		echo '}'
	} >nginx.conf
	nginx -e "$PWD/nginx.log" -c "$PWD/nginx.conf" >nginx.out 2>&1 &
	eventually curl -fsS $VAULT_ADDR/v1/pki/ca -o served-ca.der
	cmp served-ca.der legacy-ca.der
}

# old_urls_say CERT STATUS uses only the URLs in the certificate.
old_urls_say() {
	local url request verify=(openssl verify -crl_download -crl_check -CAfile root.pem "$1")
	url=$(openssl x509 -in "$1" -noout -ocsp_uri)
	openssl ocsp -CAfile root.pem -issuer root.pem -cert "$1" -url "$url" -reqout request.der | grep "$1: $2"
	request=$(base64 -w0 request.der | jq -Rr @uri)
	curl -fsS "$url/$request" -o response.der
	openssl ocsp -CAfile root.pem -issuer root.pem -cert "$1" -respin response.der -no_nonce | grep "$1: $2"
	if [[ $2 == good ]]; then "${verify[@]}"; else refused 'certificate revoked' "${verify[@]}"; fi
}

check_finally() {
	old_urls_say kept.pem good
	old_urls_say retired.pem revoked
	old_urls_say server.pem revoked

	reference_block toml >web.toml
	chancery profile set web --file web.toml
	chancery principal add web-1 --role signer:legacy
	chancery token create web-1 --out web.token
	local as_web=(env -u CHANCERY_CERT -u CHANCERY_CERT_KEY chancery --token-file web.token)
	"${as_web[@]}" cert issue --issuer legacy --profile web --dns a.b.corp.test --out web.pem --key-out web.key
	openssl verify -purpose sslserver -CAfile root.pem web.pem
	refused 'corp.test' "${as_web[@]}" cert issue --issuer legacy --profile web --dns corp.test --out bare.pem --key-out bare.key
	refused 'none of the roles' "${as_web[@]}" cert revoke "$(serial_of kept.pem)" --reason superseded
	"${as_web[@]}" cert renew kept.pem --key-file kept.key --profile web
}
