# A root in Vault's mount pki, from which a Vault agent renews a certificate every few seconds. The
# nodes then take over Vault's TLS certificate, and n1 the address in the old certificates' URLs.
. "$TESTDATA/production.sh"
. "$TESTDATA/migrate.sh"
install_production
cp prod/escrow.pub .

PATH=$(dirname "$VAULT"):$PATH
old_urls=http://127.0.0.1:8200/v1/pki
export HOME=$PWD VAULT_ADDR=https://localhost:8210 VAULT_CACERT=$PWD/tls/vault-ca.pem VAULT_TOKEN=root
mkdir dev-tls
vault server -dev-tls -dev-tls-cert-dir=dev-tls -dev-root-token-id=root -dev-no-store-token -dev-listen-address=127.0.0.1:8210 >vault.log 2>&1 &
vault_pid=$!
eventually curl -fsS --cacert dev-tls/vault-ca.pem $VAULT_ADDR/v1/sys/health
cp -r dev-tls tls # Vault deletes them when it exits
eventually vault secrets enable -max-lease-ttl=87600h pki
vault write -field=certificate pki/root/generate/internal common_name='Vault root' ttl=87600h >root.pem
cp root.pem issuer.pem
vault write pki/config/urls crl_distribution_points=$old_urls/crl ocsp_servers=$old_urls/ocsp issuing_certificates=$old_urls/ca
vault write pki/roles/web allowed_domains=corp.test allow_subdomains=true client_flag=false ttl=72h max_ttl=720h
for name in server kept serial late retired; do
	vault write -format=json pki/issue/web common_name=$name.corp.test >issued.json
	jq -r .data.certificate issued.json >$name.pem
	jq -r .data.private_key issued.json >$name.key
done
vault write pki/revoke certificate=@retired.pem

vault policy write web - <<<'path "pki/issue/web" { capabilities = ["update"] }'
vault auth enable approle
vault write auth/approle/role/web policies=web
vault read -field=role_id auth/approle/role/web/role-id >role-id
mkdir agent
vault write -f -field=secret_id auth/approle/role/web/secret-id >agent/secret-id
cat >agent.hcl <<'END'
auto_auth {
  method "approle" {
    config = {
      role_id_file_path                   = "role-id"
      secret_id_file_path                 = "agent/secret-id"
      remove_secret_id_file_after_reading = false
    }
  }
}
template_config { lease_renewal_threshold = 0.1 }
template {
  contents    = "{{ with secret \"pki/issue/web\" \"common_name=agent.corp.test\" \"ttl=1m\" }}{{ .Data.certificate }}\n{{ .Data.private_key }}{{ end }}"
  destination = "agent/tls.pem"
  exec { command = ["sh", "-c", "openssl verify -CAfile root.pem agent/tls.pem && openssl x509 -in agent/tls.pem -noout -serial >>agent/renewals"] }
}
END

# start_agent ADDRESS starts or restarts the agent.
start_agent() {
	if [[ ${agent_pid:-} ]]; then stop_agent "$agent_pid"; fi
	env -u VAULT_TOKEN VAULT_ADDR="$1" vault agent -config agent.hcl >>agent.log 2>&1 &
	agent_pid=$!
}

# agent_renews waits for two more certificates that verify against Vault's root.
agent_renews() {
	: >agent/renewals
	eventually awk 'END { exit NR < 2 }' agent/renewals || { tail agent.log && false; }
}

start_agent $VAULT_ADDR
agent_renews

check_import() {
	check_statuses
	chancery cert show "$(vault list -format=json pki/certs/revoked | jq -r '.[0]')" | grep retired.corp.test
	for n in 1 2 3; do
		start_node $n CHANCERY_LISTEN_VAULT="127.0.0.1:820$((n - 1))" \
			CHANCERY_TLS_BROWSER_CERT="$PWD/tls/vault-cert.pem" CHANCERY_TLS_BROWSER_KEY="$PWD/tls/vault-key.pem"
		eventually node_ready $n
	done
}

# The agent gets a new address and credential. Its configuration and CA file stay.
check_login() {
	agent_renews
	cp secret-id agent/secret-id
	start_agent https://localhost:8201
	kill $vault_pid
	wait $vault_pid || true
	agent_renews
	chancery cert show "$(tail -n 1 agent/renewals | cut -d= -f2)" | grep web-agent
}

# old_urls_say CERT STATUS uses only the URLs in the certificate.
old_urls_say() {
	local verify=(openssl verify -crl_download -crl_check -CAfile root.pem "$1")
	ocsp_says "$(openssl x509 -in "$1" -noout -ocsp_uri)" "$1" "$2"
	if [[ $2 == good ]]; then "${verify[@]}"; else refused 'certificate revoked' "${verify[@]}"; fi
}

check_finally() {
	old_urls_say kept.pem good
	old_urls_say retired.pem revoked
	old_urls_say server.pem revoked
	curl -fsS $old_urls/ca | cmp - <(openssl x509 -in root.pem -outform der)

	old_urls_say late.pem good
	chancery cert revoke late.pem --reason superseded
	old_urls_say late.pem revoked
	agent_renews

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
