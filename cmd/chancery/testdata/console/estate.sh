# Creates the estate of TestConsoleTrustMap in the current directory. OWNER, VERIFIER and MACHINE are
# the names to test with.

as() {
	token=$1.token
	shift
	env -u CHANCERY_CERT -u CHANCERY_CERT_KEY CHANCERY_TOKEN_FILE="$token" chancery "$@"
}

# verifier NAME KEY [FLAG...] registers a consumer that reports once.
verifier() {
	name=$1 key=$2
	shift 2
	chancery consumer register "$name" --key "$key" --owner "$OWNER" --contact "$OWNER" --out "$name.enrolment"
	chancery consumer enrol "$name" --enrolment "$name.enrolment" --out "$name.token"
	as "$name" consumer run "$name" --once --instance "$MACHINE" --out "$name.out" "$@"
}

chancery issuer create corp-root --custody singleton --root --owner pki@example.com --reason 'company root'
chancery issuer create web-ca --custody distributed --parent corp-root --owner "$OWNER" --reason TLS
for team in data mesh pay; do
	chancery issuer create $team-ca --custody distributed --parent corp-root --owner $team@example.com --reason TLS
done
chancery issuer show corp-root --roots root.pem
chancery key create releases --custody distributed --purpose artifact --owner "$OWNER" --reason 'release files'
chancery key create pay-receipts --purpose token --owner pay@example.com --reason receipts
chancery key create logins --custody distributed --purpose ssh --owner infra@example.com --reason logins

chancery principal add cert-manager --role signer:web-ca --role signer:mesh-ca
chancery principal add db-operator --role signer:data-ca
chancery principal add pat --role 'admin:pay-*' --role 'signer:pay-*'
chancery token create pat --out pat.token
as pat principal add pay-api --role 'signer:pay-*'

for host in www.web shop.web cdn.web db.data old.data a.mesh b.mesh api.pay; do
	chancery cert issue --issuer "${host#*.}-ca" --dns $host.test --out $host.pem --key-out $host.key
done
ssh-keygen -q -t ed25519 -N '' -f id
chancery ssh sign logins --public-key id.pub --login root --out id-cert.pub

verifier "$VERIFIER" web-ca --format crl --roots root.pem
verifier postgres data-ca --format crl --roots root.pem
verifier pay-gateway pay-ca --format crl --roots root.pem
verifier mirror releases
chancery consumer register envoy --key mesh-ca --owner mesh@example.com
chancery cert revoke old.data.pem --reason superseded
chancery key replace releases --emergency --reason keyCompromise
if as pat key rotate releases; then exit 1; fi

# A team lead can run the commands that the map and Slack suggest.
as pat report revocations
as pat cert list --issuer pay-ca --status good --leaf | grep api.pay.test
as pat events --kind key.created | grep pay-receipts
as pat rotation list --state all | grep pay-receipts
