lead=(chancery --context ./pay-lead.context)

check_boundaries() {
	refused 'none of the roles' "${lead[@]}" key create payroll --purpose token --owner pay@example.com --reason test
	refused operator "${lead[@]}" principal add pay-ops --role operator:pay-receipts
	refused 'principal or person that requested' "${lead[@]}" cert revoke api.pay.corp.test.pem --reason superseded
	refused shop.corp.test chancery --context ./pay-api.context cert issue shop.corp.test --issuer dev --profile pay
	"${lead[@]}" cert list --issuer dev | grep api.pay.corp.test
	local why=(--owner pay@example.com --reason test)
	"${lead[@]}" key create pay-one --purpose artifact --custody singleton --node n2 "${why[@]}" 2>&1 | grep 'warning: *only node n2 .*can lose 0 more'
	"${lead[@]}" issuer create pay-lab --custody distributed "${why[@]}" 2>&1 | grep 'warning: *each node signs its own CRL of pay-lab.*can lose 0 more'
	chancery token create pay-lead --out lead.token
}

check_client_certificate() {
	local cert=orders.pay.corp.test.pem
	openssl verify -purpose sslclient -CAfile root.pem -untrusted "$cert" "$cert"
	openssl verify -purpose sslserver -CAfile root.pem -untrusted "$cert" "$cert"
	openssl x509 -in "$cert" -noout -subject -nameopt RFC2253 | grep -x 'subject=CN=orders.pay.corp.test'
	refused shop.corp.test chancery --context ./pay-orders.context cert issue shop.corp.test --issuer dev --profile pay
}

check_verifier() {
	export CHANCERY_CONTEXT=./pay-lead.context
	chancery consumer register pay-ledger --again --out again.token 2>&1 | grep 'again.token --context-out'
	chancery consumer enrol pay-ledger --enrolment again.token --context-out again.context
	chancery consumer show pay-ledger | grep 'tokens for JWTs'
	refused 'ask an admin or operator' chancery consumer register pay-edge --key dev --probe-as chancery-probe --owner pay@example.com
	chancery consumer retire pay-ledger --comment test
	unset CHANCERY_CONTEXT
}

check_confined() {
	chancery status -o json | check_json '[.notices[] | select(.subject | startswith("pay-")) | .code + " " + .subject] == ["team_root pay-lab-root"]'
	unset CHANCERY_CERT CHANCERY_CERT_KEY
	local issue=(chancery cert issue --token-file lead.token --issuer pay-ca --out own.pem --key-out own.key)
	refused shop.corp.test "${issue[@]}" --dns shop.corp.test
	refused 10.1.2.3 "${issue[@]}" --ip 10.1.2.3
	refused spiffe://corp.test "${issue[@]}" --profile workload --uri spiffe://corp.test/shop
	refused ceo@corp.test "${issue[@]}" --profile client --email ceo@corp.test
	refused codeSigning "${issue[@]}" --profile code --dns api.pay.corp.test
	"${issue[@]}" --dns api.pay.corp.test
}
