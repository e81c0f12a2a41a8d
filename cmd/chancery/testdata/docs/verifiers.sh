chancery key create plugins --purpose artifact --custody shared --no-escrow --owner ops@example.com --reason updates

# run_agent [FLAG...] runs the page's configuration as the unit would, but in this directory.
run_agent() {
	local options
	read -ra options < <(sed -n 's,/usr/local/bin/,./,; s/^OPTIONS=//p' consumer-updater.env)
	exec chancery consumer run updater --token-file consumer-updater.token "${options[@]}" "$@"
}

probe_once() { (run_agent --once); }

start_agent() {
	sed -i 's,/var/lib/chancery-consumer/updater/,,' probe-updater
	chmod +x probe-updater
	eventually probe_once # a node signs the sample in the background
	run_agent >agent.log 2>&1 &
	agent=$!
	trap 'stop_agent $agent' EXIT
}

await_probe() {
	chancery wait "$(chancery report revocations --key plugins -o json | jq -r '.items[0].request_id')" --for tested --timeout 5m
}

check_dropped() {
	chancery log list --kind consumer.dropped -o json | check_json 'any(..; .consumer? == "updater")'
}
