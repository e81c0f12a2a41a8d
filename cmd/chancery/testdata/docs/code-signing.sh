unset P11_KIT_SERVER_PID
trap 'stop_agent $P11_KIT_SERVER_PID' EXIT
. "$TESTDATA/layout.sh"
if [[ -n ${DEV:-} ]]; then
	echo 'correct horse battery staple' >passphrase
	chancery ceremony init kit --name 'Example Root CA' --permit-dns example.com --password-file passphrase
	chancery cluster bootstrap prod --peers 127.0.0.1 --tls-host pki.example.com --kit kit.pub --no-wait
	chancery cluster set-kit --kit kit.pub --yes
	# The page's directory stands in for the USB stick, and options for the responses to prompts.
	chancery() {
		[[ $1/$2 != ceremony/run ]] || set -- "$@" --yes --password-file passphrase
		command chancery "${@#/media/usb/}"
	}
fi

# check_lifetime verifies a timestamp nine years from now.
check_lifetime() {
	openssl ts -query -data prod/root.pem -cert -out later.tsq
	curl -fsS -H 'Content-Type: application/timestamp-query' --data-binary @later.tsq http://pki.example.com:7601/tsa/release-tsa -o later.tsr
	openssl ts -verify -queryfile later.tsq -in later.tsr -CAfile prod/root.pem -attime "$(date -d '9 years' +%s)"
}

check_revoked() {
	curl -sS -H 'Content-Type: application/timestamp-query' --data-binary @app.tsq \
		http://pki.example.com:7601/tsa/tsa -o refused.tsr
	openssl ts -reply -in refused.tsr -text | grep 'tsa version 1 was revoked (keyCompromise)'
}
