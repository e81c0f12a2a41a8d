# Gives a real Vault and the cluster equivalent mounts, roles and logins. Source vault-programs.sh first.
# The files vault.json and chancery.json have the variables of each server's requests.
ssh-keygen -q -t ed25519 -N '' -f id
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout csr.key -subj /CN=csr.corp.test -out csr.pem

# variables SECRET_ID_FILE describes the server at VAULT_ADDR.
variables() {
	workload_jwt 3600 >valid.jwt
	workload_jwt -600 >expired.jwt
	jq -n --rawfile secret_id "$1" --rawfile ca "$VAULT_CACERT" --rawfile csr csr.pem --rawfile ssh_key id.pub \
		--rawfile jwt valid.jwt --rawfile expired_jwt expired.jwt '$ARGS.named + {address: env.VAULT_ADDR}'
}

chancery profile set people-ops --file - <<'END'
usage            = ["ssh-login"]
extended_usage   = ["permit-pty", "permit-user-rc"]
default_validity = "1h"
max_validity     = "2h"
names            = [{ requester = "web-agent", logins = ["web-agent", "deploy"] }]
END
chancery key create p384 --purpose artifact --alg ES384 "${why[@]}"
chancery principal grant web-agent --role signer:p384
chancery principal add build --role signer:legacy --jwt 'ci sub=job'
chancery principal add deploy --role signer:release --jwt 'ci sub=job ref=main'
variables secret-id >chancery.json

mkdir dev-tls
VAULT_ADDR=https://127.0.0.1:8210 VAULT_CACERT=$PWD/dev-tls/vault-ca.pem VAULT_TOKEN=root
env -u VAULT_CACERT vault server -dev-tls -dev-tls-cert-dir=dev-tls -dev-root-token-id=root -dev-no-store-token -dev-listen-address=127.0.0.1:8210 >vault.log 2>&1 &
eventually curl -fsS --cacert "$VAULT_CACERT" $VAULT_ADDR/v1/sys/health
eventually vault secrets enable -max-lease-ttl=87600h pki
vault write pki/root/generate/internal common_name=legacy key_type=ec ttl=87600h
vault write pki/config/urls crl_distribution_points=http://127.0.0.1:8210/v1/pki/crl
vault write pki/roles/web allowed_domains=corp.test allow_subdomains=true allow_ip_sans=false client_flag=false key_type=ec ttl=72h max_ttl=720h
vault secrets enable transit
vault write transit/keys/release type=ecdsa-p256
vault write transit/keys/p384 type=ecdsa-p384
vault secrets enable ssh
vault write ssh/config/ca key_type=ed25519
vault write ssh/roles/ops - <<'END'
{"key_type": "ca", "allow_user_certificates": true, "allowed_users": "web-agent,deploy", "default_user": "web-agent", "ttl": "1h", "max_ttl": "2h",
 "allowed_extensions": "permit-pty,permit-user-rc", "default_extensions": {"permit-pty": "", "permit-user-rc": ""}}
END
printf 'path "%s" { capabilities = ["read", "update"] }\n' 'pki/*' 'ssh/*' 'transit/*' 'sys/mounts/*' auth/token/create | vault policy write web -
vault auth enable approle
vault write auth/approle/role/web policies=web role_id=web
vault write -f -field=secret_id auth/approle/role/web/secret-id >vault-secret-id
vault auth enable jwt
vault write auth/jwt/config jwt_validation_pubkeys=@idp.pub
vault write auth/jwt/role/build role_type=jwt user_claim=sub bound_audiences=vault bound_subject=job
vault write auth/jwt/role/deploy role_type=jwt user_claim=sub bound_audiences=vault bound_subject=job policies=web
variables vault-secret-id >vault.json
