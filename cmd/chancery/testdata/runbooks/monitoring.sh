# Functions that check the package's alert rules and dashboard. Prometheus runs on the machine
# monitor, and scrapes n1, n2 and n3 throughout every scenario.
#
# Prometheus does not follow the cluster's clock, so start_prometheus shortens the durations in the
# rules, and changes nothing else: "for" becomes 0s, evaluation intervals 1s, and the windows of
# rate() 10s. check_rule_timing tests the unmodified file.

PROMETHEUS=http://monitor.example.com:9090/api/v1
DASHBOARD=/run/shared/dashboard.json

# start_prometheus uses another job name than the manual, because the rules must not depend on it.
start_prometheus() {
	dpkg-deb --extract chancery_*.deb package
	cp package/usr/share/chancery/chancery.dashboard.json $DASHBOARD
	sed -E 's/^( +for:) .*/\1 0s/; s/^( +interval:) .*/\1 1s/; s/(rate\([^[]+)\[[0-9]+m\]/\1[10s]/g' \
		package/usr/share/chancery/chancery.rules.yml | sudo tee /etc/prometheus/chancery.rules.yml >/dev/null
	sudo tee /etc/prometheus/prometheus.yml >/dev/null <<-'END'
		global: {scrape_interval: 2s, evaluation_interval: 1s}
		rule_files: [chancery.rules.yml]
		scrape_configs:
		  - job_name: pki
		    static_configs: [{targets: ["n1:7604", "n2:7604", "n3:7604"]}]
	END
	sudo systemctl start prometheus
	eventually curl -fs $PROMETHEUS/rules -o /dev/null
}

# check_rule_timing FILE runs promtool's unit tests on the rules as the package ships them.
check_rule_timing() {
	cp "$1" package/usr/share/chancery
	promtool test rules "package/usr/share/chancery/${1##*/}"
}

promql() { curl -fsS $PROMETHEUS/query --data-urlencode "query=$1" | jq -c .data.result; }
has_data() { [[ $(promql "$1") == '[{'* ]]; }

# alerts prints "SEVERITY NAME" or "SEVERITY NAME:CODE" for each firing alert. It fails if Prometheus
# could not evaluate a rule. The harness runs it after every step.
alerts() {
	curl -fsS $PROMETHEUS/rules | jq -r '
		[.data.groups[].rules[] | if .health == "err" then error("\(.name): \(.lastError)") else .alerts[]? end]
		| map(select(.state == "firing").labels | "\(.severity) \([.alertname, .code // empty] | join(":"))") | unique[]'
}

# await_evaluation returns once all rules have been evaluated on new scrapes.
await_evaluation() {
	eventually has_data "min(timestamp(up)) > $EPOCHREALTIME"
	eventually evaluated_after "$EPOCHSECONDS"
}
evaluated_after() {
	curl -fsS $PROMETHEUS/rules | jq -e --argjson t "$1" 'all(.data.groups[]; .lastEvaluation[:19] + "Z" > ($t | todate))' >/dev/null
}

# outage ALERT... checks that these critical alerts fire. An ALERT is a NAME or NAME:CODE.
outage() {
	local alert
	await_evaluation
	for alert; do
		eventually is_firing "critical $alert" || { echo "$alert does not fire"; alerts; return 1; }
	done
}
is_firing() { alerts | grep -E "^$1(:|$)" >/dev/null; }

# problems CODE... checks that status settles on exactly these problems, and that the alerts agree.
# A CODE that ends with "?" may be absent. Without problems, it also runs the dashboard's queries.
problems() {
	eventually has_problems "$@" 2>/dev/null || { chancery status; return 1; }
	await_evaluation
	# The nodes cache some metrics for a minute, which is all that one eventually allows.
	eventually alerts_match_status || eventually alerts_match_status || { chancery status; alerts; return 1; }
	(($#)) || check_dashboard
}
has_problems() {
	[[ $(chancery status -o json | jq --arg codes "$*" '
		[$codes | scan("\\S+")] as $all
		| [$all[] | select(endswith("?")) | rtrimstr("?")] as $optional
		| ([.problems[].code] | unique) - $optional == [$all[] | select(endswith("?") | not)]') == true ]]
}

# alerts_match_status wants an alert for each problem, except for that of the caller's own certificate,
# which no node knows. Any other critical alert needs a critical problem, or one of the two warnings
# that have critical alerts.
alerts_match_status() {
	local firing status
	firing=$(alerts) || return
	status=$(chancery status -o json 2>/dev/null) || true
	jq -en --arg firing "$firing" --argjson status "${status:-null}" '
		($firing | split("\n")) as $alerts
		| [$status.problems[] | select(.code != "credential_expiring" or (.subject // "") != "")] as $problems
		| ($problems | map("\(.severity) \(.code)") | unique) == ($alerts | map(select(test("Problem:")) | sub(" .*:"; " ")) | unique)
		and (all($alerts[]; startswith("critical") | not) or any($problems[]; .severity == "critical" or (.code | IN("node_unreachable", "no_active_version"))))' >/dev/null
}

check_dashboard() {
	local queries query
	queries=$(jq -er '.panels[].targets[].expr | gsub("\\$__rate_interval"; "1m")' $DASHBOARD)
	while read -r query; do
		eventually has_data "$query" || { echo "no data: $query"; return 1; }
	done <<<"$queries"
}
