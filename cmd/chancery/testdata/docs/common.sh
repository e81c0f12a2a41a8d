# Sourced before every page by docs_test.go.

# eventually retries a hidden command for a minute. Use it for the test's own fixtures and for
# events that no command starts, never for a wait that a reader would need too.
eventually() {
	local deadline=$((SECONDS + 60))
	until "$@"; do
		((SECONDS < deadline)) || return 1
		sleep 0.1
	done
}

# stop_agent PID waits for the agent to exit, because it writes to the page's directory as it stops.
stop_agent() { kill "$1" && eventually exited "$1"; }
exited() { ! grep -qs . "/proc/$1/cmdline"; }

# refused PATTERN COMMAND... checks that a command fails with a matching message.
refused() {
	local output
	if output=$("${@:2}" 2>&1); then
		echo "succeeded: ${*:2}"
		return 1
	fi
	echo "$output"
	grep -q -- "$1" <<<"$output"
}

# check_json FILTER checks the JSON on stdin. Unlike `jq -e` in jq 1.6, it fails on empty input.
check_json() { jq -en "input | $1"; }
