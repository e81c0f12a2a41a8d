admin=("CHANCERY_CERT=$CHANCERY_CERT" "CHANCERY_CERT_KEY=$CHANCERY_CERT_KEY")

# check_identity NAME FLAG... checks that the flag overrides a credential in the environment.
check_identity() { env "${admin[@]}" chancery auth whoami -o name "${@:2}" | grep -x "$1"; }

# leave_dev_environment replaces the variables of make dev with the files of an installation.
leave_dev_environment() {
	cp "$CHANCERY_CA" ca.pem
	cp "$CHANCERY_CERT" admin.crt
	cp "$CHANCERY_CERT_KEY" admin.key
	unset CHANCERY_ADDR CHANCERY_ADDRS CHANCERY_CA CHANCERY_CERT CHANCERY_CERT_KEY
}

# token_id FILE prints the ID of the token in a context file.
token_id() { chancery --context "./$1" auth whoami -o text | sed -nE 's/.*token ([0-9a-f]+),.*/\1/p'; }

# check_revoked checks that only the certificate from before the renewal is revoked.
check_revoked() {
	chancery cert status before.pem 2>&1 | grep -i revoked
	chancery cert status kiosk.corp.test.pem
}
