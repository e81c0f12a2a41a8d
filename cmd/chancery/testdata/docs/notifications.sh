# The page's first messages wait until its stand-in starts, as after an outage.
check_stand_in() {
	python3 receiver.py >stand-in.log &
	local stand_in=$!
	eventually grep '^cert.revoked: certificate .* for chat.test$' stand-in.log
	chancery cluster set webhooks=none
	stop_agent "$stand_in"
}

# Creates something to remind of before the webhook exists, so that no list changes after its first message.
start_slack() {
	start_receiver teams.json
	local carol=(--owner carol@example.com --reason test)
	chancery issuer create legacy --root --validity 20d "${carol[@]}"
	chancery issuer create foreign --root --validity 20d --owner other@example.com --reason test
	chancery key create leaked --purpose artifact --owner other@example.com --reason test
	chancery consumer register edge --owner web@example.com --key leaked --out enrolment
	chancery key revoke leaked --reason keyCompromise
	chancery key create bundles --purpose artifact "${carol[@]}"
}

# The receiver gets Slack's JSON and signed events, one on each line.
has_message() { grep '^{' received | jq -r .text | grep -- "$1"; }

has_event() {
	grep -v '^{' received |
		jq -Rr 'split(".")[1] | gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson | "\(.kind) \(.key) \(.webhook)"' |
		grep -x "$1 plugins siem"
}

# use_receiver FILE points the file's webhooks at the receiver of start_slack.
use_receiver() {
	jq ".webhooks[].url = \"http://127.0.0.1:$(<port)/hook\"" "$1" >local.json
	mv local.json "$1"
}

# hides_url COMMAND... checks that a command prints the webhook without its URL's path.
hides_url() { "$@" >printed 2>&1 && grep '#redacted' printed && ! grep /hook printed; }

check_messages() {
	eventually has_message 'consumer edge, key leaked'
	eventually has_message 'Roots to renew: 1$'
	has_message '^legacy'

	hides_url chancery cluster show
	hides_url chancery cluster set webhooks=none --plan
	hides_url chancery export
	chancery export >all.toml
	chancery apply -f all.toml --check
	sed 's/notice = "30d"/notice = "31d"/' all.toml >longer.toml
	hides_url chancery apply -f longer.toml
	chancery cluster show -o json | check_json '.settings.webhooks[0].url | endswith("/hook")'

	for empty in '[]' '[""]' null; do
		jq "{settings: (.webhooks[0].owners = $empty)}" teams.json >empty.json
		refused owners chancery cluster set --file empty.json
		refused owners chancery apply -f empty.json
	done

	chancery principal add carol --role auditor
	chancery principal revoke carol --compromised --plan | grep 'carol@example.com still owns'
	chancery principal revoke carol | grep 'carol@example.com still owns these keys: bundles, legacy'
}

check_delivery() {
	chancery key create plugins --purpose artifact --owner other@example.com --reason 'sign plugins'
	chancery key revoke plugins --reason superseded
	eventually has_event key.revoked
	has_event key.created
	chancery cluster set --file teams.json # for check_handover
}

check_handover() {
	chancery key list --owner web@example.com -o json | check_json '[.items[].name] == ["bundles", "legacy"]'
	local handover=(chancery key reassign --from web@example.com --to new@example.com --comment test)

	chancery principal add reader --role auditor
	chancery token create reader --out reader.token
	refused '0 changed, 2 refused' env CHANCERY_CERT= CHANCERY_CERT_KEY= CHANCERY_TOKEN_FILE=reader.token "${handover[@]}"

	ssh-keygen -q -t ed25519 -N '' -f ann
	chancery principal add ann --ssh-key ann.pub --role approver
	jq -n '{approvals: [{verb: ("key.policy", "principal.write", "cluster.write"), needs: 1, approvers: ["ann"]}]}' >rules.json
	chancery cluster set --file rules.json
	refused '2 awaiting approval' "${handover[@]}"
	refused '2 awaiting approval' "${handover[@]}"
	chancery proposal list -o json | check_json '.items | length == 2'
	eventually has_message 'proposal p-.* key.policy bundles'

	refused 'waiting for approval' chancery cluster set approvals=none --comment test
	hides_url chancery proposal list -o json
}
