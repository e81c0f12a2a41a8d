ssh-keygen -q -t ed25519 -N '' -f lead
chancery issuer create company --owner pki@example.com --reason TLS

become_lead() {
	unset CHANCERY_CERT CHANCERY_CERT_KEY
	chancery login --ssh-key lead --out lead.token
	export CHANCERY_TOKEN_FILE=lead.token
}

check_boundaries() {
	refused 'none of the roles' chancery key create payroll --purpose token --owner pay@example.com --reason test
	refused operator chancery principal add pay-ops --role operator:pay-receipts
	local issue=(chancery cert issue --token-file api.token --issuer company --profile pay)
	refused 'principal or person that requested' chancery cert revoke api.pem --reason superseded
	refused shop.corp.test "${issue[@]}" --dns shop.corp.test --out shop.pem --key-out shop.key
	chancery cert list --issuer company | grep api.pay.corp.test
	local why=(--owner pay@example.com --reason test)
	chancery key create pay-one --purpose artifact --custody singleton --node n2 "${why[@]}" 2>&1 | grep 'warning: *only node n2 .*can lose 0 more'
	chancery issuer create pay-ca "${why[@]}" 2>&1 | grep 'warning: *each node signs its own CRL of pay-ca.*can lose 0 more'
}
