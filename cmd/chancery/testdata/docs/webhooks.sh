received() {
	jq -Rr 'split(".")[1] | gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson | "\(.kind) \(.key) \(.webhook)"' received |
		grep -x "$1 bundles siem"
}

check_delivery() {
	chancery key create bundles --purpose artifact --owner web@example.com --reason 'sign bundles'
	chancery key revoke bundles --reason superseded
	eventually received key.revoked
	received key.created
	echo '{"webhooks": []}' >none.json
	chancery cluster set --file none.json
}
