# Real clients of Vault, on the cluster that vault-clients.md has set up.
why=(--custody shared --no-escrow --owner it@example.com --reason test)
chancery key create people --purpose ssh "${why[@]}"
chancery key create release --purpose artifact "${why[@]}"
chancery principal grant web-agent --role signer:people --role signer:release
PATH=$(dirname "$VAULT"):$PATH
export HOME=$PWD VAULT_ADDR=${CHANCERY_VAULT##*,} VAULT_CACERT=$CHANCERY_CA
VAULT_TOKEN=$(vault write -field=token auth/approle/login role_id=any secret_id=@secret-id)
export VAULT_TOKEN

idp=https://127.0.0.1:1
openssl genrsa -out idp.key 2048
openssl pkey -in idp.key -pubout -out idp.pub
chancery idp add ci --issuer $idp --audience vault --jwks idp.pub

base64url() { basenc --base64url -w0 | tr -d =; }

# workload_jwt SECONDS prints a JWT with the claims sub=job and ref=main.
workload_jwt() {
	local header claims
	header=$(printf '{"alg":"RS256"}' | base64url)
	claims=$(printf '{"iss":"%s","aud":"vault","sub":"job","ref":"main","iat":%d,"exp":%d}' $idp "$EPOCHSECONDS" $((EPOCHSECONDS + $1)) | base64url)
	printf %s "$header.$claims."
	printf %s "$header.$claims" | openssl dgst -sha256 -sign idp.key | base64url
}

check_cli() {
	vault status
	vault token lookup
	openssl req -new -newkey rsa:2048 -nodes -keyout cli.key -subj /CN=cli.corp.test -out cli.csr
	vault write -field=certificate pki/sign/web csr=@cli.csr common_name=cli.corp.test >cli.pem
	openssl verify -verify_hostname cli.corp.test -CAfile root.pem cli.pem
	vault write pki/revoke certificate=@cli.pem
	refused revoked chancery cert status cli.pem
	refused 'Code: 400' vault write pki/issue/web common_name=www.example.org
	refused 'Code: 405' vault read secret/db

	ssh-keygen -q -t ed25519 -N '' -f id
	refused 'unknown role' vault write -field=signed_key ssh/sign/sftp-only public_key=@id.pub valid_principals=web-agent
	vault write -field=signed_key ssh/sign/ssh-login public_key=@id.pub valid_principals=web-agent >id-cert.pub
	curl -fsS --cacert "$VAULT_CACERT" "$VAULT_ADDR/v1/ssh/public_key" >people.pub
	ssh-keygen -Lf id-cert.pub | grep -F "$(ssh-keygen -lf people.pub | cut -d' ' -f2)"
	vault ssh -mode=ca -role=ssh-login -public-key-path=id.pub -private-key-path=id -host-key-mount-point=ssh -ssh-executable=true web-agent@127.0.0.1
}

check_hvac() {
	/usr/bin/python3 - <<'END'
import base64, os, pathlib
import hvac

client = hvac.Client(os.environ["VAULT_ADDR"], token="", verify=os.environ["VAULT_CACERT"])
client.auth.approle.login("any", pathlib.Path("secret-id").read_text().strip())
issued = client.secrets.pki.generate_certificate("web", "hvac.corp.test")["data"]
pathlib.Path("hvac.pem").write_text(issued["certificate"])
pathlib.Path("hvac.key").write_text(issued["private_key"])

signed, other = (base64.b64encode(text).decode() for text in (b"signed", b"other"))
transit = client.secrets.transit
signature = transit.sign_data("release", signed)["data"]["signature"]
assert transit.verify_signed_data("release", signed, signature=signature)["data"]["valid"]
assert not transit.verify_signed_data("release", other, signature=signature)["data"]["valid"]
END
	openssl verify -verify_hostname hvac.corp.test -CAfile root.pem hvac.pem
	cmp <(openssl pkey -in hvac.key -pubout) <(openssl x509 -in hvac.pem -noout -pubkey)
}

check_cosign() {
	local verify=("$COSIGN" verify-blob --insecure-ignore-tlog --bundle bundle)
	echo release >blob
	"$COSIGN" sign-blob --yes --use-signing-config=false --tlog-upload=false --bundle bundle --key hashivault://release blob
	chancery key export release --out release.pub
	"${verify[@]}" --key release.pub blob
	"${verify[@]}" --key hashivault://release blob
	refused signature "${verify[@]}" --key hashivault://release root.pem
}

check_terraform() {
	local -x CHECKPOINT_DISABLE=1
	cat >main.tf <<'END'
variable "skip_child_token" { default = true }
provider "vault" { skip_child_token = var.skip_child_token }

resource "vault_pki_secret_backend_cert" "issued" {
  backend     = "pki"
  name        = "web"
  common_name = "terraform.corp.test"
  revoke      = true
}

resource "vault_pki_secret_backend_sign" "signed" {
  backend     = "pki"
  name        = "web"
  common_name = "cli.corp.test"
  csr         = file("cli.csr")
}

output "certificate" { value = vault_pki_secret_backend_cert.issued.certificate }
END
	"$TERRAFORM" init -plugin-dir "$TERRAFORM_PLUGINS"
	refused 'child tokens' "$TERRAFORM" apply -auto-approve -var skip_child_token=false
	"$TERRAFORM" apply -auto-approve
	"$TERRAFORM" plan -detailed-exitcode
	"$TERRAFORM" output -raw certificate >terraform.pem
	openssl verify -verify_hostname terraform.corp.test -CAfile root.pem terraform.pem
	"$TERRAFORM" destroy -auto-approve
	refused revoked chancery cert status terraform.pem
}

check_revoked_token() {
	chancery token revoke "$(chancery token list -o json | jq -r '.items[] | select(.principal == "web-agent").id')"
	refused 'Code: 403' vault write pki/issue/web common_name=late.corp.test
}
