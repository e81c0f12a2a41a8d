# Sourced after verifiers.sh, for that page's section on publishing.
# The test defines "download FILE", which prints the published copy.
unset -f chancery # so that each job is an agent, and not a subshell
chancery issuer show dev || chancery issuer create dev --owner o --reason r
trap 'for pid in $(jobs -p); do stop_agent "$pid"; done' EXIT

check_published() {
	local jwt request
	local verify=(openssl verify -crl_check_all -CAfile root.pem -CRLfile copy.pem -untrusted alice.pem alice.pem)
	jwt=$(echo '{"sub":"alice"}' | chancery jwt sign partners --claims -)
	chancery cert issue --issuer dev --profile client --cn alice --out alice.pem --key-out alice.key
	eventually download jwks.json
	eventually download crls.pem
	download jwks.json >copy.json
	download crls.pem >copy.pem
	chancery jwt verify --jwks copy.json "$jwt"
	"${verify[@]}"

	# A failed upload confirms nothing, and is retried.
	chmod -x publish
	request=$(chancery cert revoke alice.pem --reason keyCompromise -o name)
	eventually refused revoked "${verify[@]/copy.pem/crls.pem}"
	refused trusts chancery report revocations --cert alice.pem --verifiers --require loaded
	chmod +x publish
	chancery wait "$request" --for confirmed --timeout 3m
	chancery key replace partners --emergency --reason keyCompromise --wait confirmed --timeout 3m

	download crls.pem >copy.pem
	refused revoked "${verify[@]}"
	download jwks.json >new.json
	jq -s '[.[] | [.keys[].kid]]' copy.json new.json | check_json '.[1] != [] and .[1] - .[0] == .[1]'
}
