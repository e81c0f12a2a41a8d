# Two Vault agents behind HAProxy, one with a secret ID and one with a JWT, renew a certificate every
# few seconds. Neither is ever restarted. Source vault-programs.sh first.
chancery issuer create corp --parent legacy "${why[@]}"
chancery profile set corp-web --file web.toml
chancery cluster set vault_mounts=pki=corp
chancery principal grant web-agent --role signer:corp
chancery principal add web-job --role signer:corp --jwt 'ci sub=job ref=main'
chancery principal add build --role signer:release --jwt 'ci sub=job'

# All requests go to n1 while it is up.
IFS=, read -ra listeners <<<"${CHANCERY_VAULT//https:\/\//}"
cat >haproxy.cfg <<END
listen vault
  bind 127.0.0.1:8200
  timeout connect 5s
  timeout client 70s
  timeout server 70s
  server n1 ${listeners[0]} check
  server n2 ${listeners[1]} check backup
END
PATH=$PATH:/usr/sbin haproxy -f haproxy.cfg >haproxy.log 2>&1 &
VAULT_ADDR=https://127.0.0.1:8200
eventually vault status

# start_agent METHOD CONFIG starts an agent with its files in the directory METHOD. Whenever it replaces
# its certificate, both the old and the new one must verify, or there was a gap.
start_agent() {
	mkdir "$1"
	cat >"$1/check" <<END
for file in $1/*.pem; do
	openssl verify -CAfile root.pem -untrusted \$file \$file || touch invalid
done
cp $1/tls.pem $1/previous.pem
echo >>$1/renewals
END
	cat >"$1/agent.hcl" <<END
auto_auth {
  method "$1" { config = { $2 } }
  sink "file" { config = { path = "$1/login" } }
}
template_config { lease_renewal_threshold = 0.01 }
template {
  contents    = "{{ with secret \"pki/issue/web\" \"common_name=$1.corp.test\" \"ttl=2m\" }}{{ .Data.certificate }}\n{{ .Data.issuing_ca }}{{ end }}"
  destination = "$1/tls.pem"
  exec { command = ["sh", "$1/check"] }
}
END
	env -u VAULT_TOKEN vault agent -config "$1/agent.hcl" >"$1/log" 2>&1 &
	agents+=($!)
}

# agents_renew waits for two certificates from each agent, because the first may predate the call.
agents_renew() {
	truncate -s 0 {approle,jwt}/renewals
	for method in approle jwt; do
		eventually awk 'END { exit NR < 2 }' $method/renewals || { tail -n 30 $method/log && false; }
	done
	[[ ! -e invalid ]]
}

echo any >role-id
start_agent approle 'role_id_file_path = "role-id", secret_id_file_path = "secret-id", remove_secret_id_file_after_reading = false'
workload_jwt 45 >job.jwt
start_agent jwt 'role = "web-job", path = "job.jwt", remove_jwt_after_reading = false'

# The new JWT arrives only after the login has expired, so the agent has to recover from failures.
check_expired_login() {
	eventually test -s jwt/tls.pem
	VAULT_TOKEN=$(cat jwt/login) eventually refused 'just before signing' sh -c 'sleep 2; vault token lookup'
	workload_jwt 3600 >job.jwt
	agents_renew
}

check_rotated_credential() {
	local old
	old=$(cut -d_ -f2 secret-id)
	chancery token create web-agent --out next-secret-id
	mv next-secret-id secret-id
	chancery token revoke "$old"
	agents_renew
}

ca_key_of() { openssl x509 -in "$1" -noout -ext authorityKeyIdentifier; }

check_rotated_ca() {
	local old
	old=$(ca_key_of approle/tls.pem)
	chancery key rotate corp --wait published
	chancery key activate corp --early --comment test --wait fenced
	agents_renew
	[[ $(ca_key_of approle/tls.pem) != "$old" && $(ca_key_of jwt/tls.pem) != "$old" ]]
	vault read -field=certificate pki/cert/crl >crls.pem
	openssl verify -crl_check_all -CRLfile crls.pem -CAfile root.pem -untrusted jwt/tls.pem jwt/tls.pem
}

check_lost_node() {
	chancery dev kill n1 --dir "$DEV"
	agents_renew
}

stop_agents() {
	for pid in "${agents[@]}"; do stop_agent "$pid"; done
}
