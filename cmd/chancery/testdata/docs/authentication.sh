chancery issuer create services --owner pki@example.com --reason TLS
cp "$CHANCERY_CA" ca.pem
cp "$CHANCERY_CERT" admin.crt
cp "$CHANCERY_CERT_KEY" admin.key
unset CHANCERY_ADDR CHANCERY_ADDRS CHANCERY_CA CHANCERY_CERT CHANCERY_CERT_KEY
export HOME=$PWD
mkdir .ssh
ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519
cp .ssh/id_ed25519.pub dana.pub

# check_identity NAME FLAG... checks that the flag overrides a credential in the environment.
check_identity() {
	CHANCERY_CERT=admin.crt CHANCERY_CERT_KEY=admin.key chancery auth whoami -o name "${@:2}" | grep -x "$1"
}
