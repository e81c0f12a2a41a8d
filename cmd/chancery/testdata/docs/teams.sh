ssh-keygen -q -t ed25519 -N '' -f lead
chancery issuer create company --owner pki@example.com --reason TLS

become_lead() {
	admin=("CHANCERY_CERT=$CHANCERY_CERT" "CHANCERY_CERT_KEY=$CHANCERY_CERT_KEY")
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
	chancery issuer create pay-lab "${why[@]}" 2>&1 | grep 'warning: *each node signs its own CRL of pay-lab.*can lose 0 more'
}

check_verifier() {
	# The page does not keep what enrol printed, so enrol again.
	chancery consumer register pay-ledger --again --out again.enrolment 2>&1 | grep 'again.enrolment --context-out'
	chancery consumer enrol pay-ledger --enrolment again.enrolment --context-out again.context 2>enrolled
	eval "$(sed -n 's/.*until an admin runs: //p' enrolled)"
	chancery consumer show pay-ledger | grep 'tokens for JWTs'
	refused 'ask an admin or operator' chancery consumer register pay-edge --key company --probe-as chancery-probe --owner pay@example.com
	chancery consumer retire pay-ledger --comment test
}

# The pages share a cluster without a kit, so a root in the cluster stands in for the offline one.
use_online_root() {
	unset CHANCERY_TOKEN_FILE
	export "${admin[@]}"
	sed -i 's/^external .*/parent = "company-root"/; s/^escrow .*/no_escrow = true/' pay-ca.toml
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
