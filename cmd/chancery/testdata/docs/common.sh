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

# Starts a receiver on loopback and points the webhooks in the file $1 at it.
start_receiver() {
	perl - >received <<'END' &
use IO::Socket::INET; $| = 1;
my $s = IO::Socket::INET->new(Listen => 5, LocalAddr => "127.0.0.1") or die "listen: $!";
open my $port, ">", "port" or die; print $port $s->sockport, "\n"; close $port;
while (my $c = $s->accept) {
  my $length = 0;
  while (<$c>) { $length = $1 if /^content-length: *(\d+)/i; last if /^\r?$/ }
  read $c, my $event, $length; print "$event\n";
  print $c "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n"; close $c;
}
END
	eventually test -s port
	jq ".webhooks[].url = \"http://127.0.0.1:$(cat port)/hook\"" "$1" >local.json
	mv local.json "$1"
}
