# Starts a receiver on loopback and points webhooks.json at it.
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
	jq ".webhooks[].url = \"http://127.0.0.1:$(cat port)/hook\"" webhooks.json >local.json
	mv local.json webhooks.json
}

received() {
	jq -Rr 'split(".")[1] | gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson | "\(.kind) \(.key) \(.webhook)"' received |
		grep -x "$1 bundles chat"
}

check_delivery() {
	chancery key create bundles --purpose artifact --owner web@example.com --reason 'sign bundles'
	chancery key revoke bundles --reason superseded
	eventually received key.revoked
	received key.created
	echo '{"webhooks": []}' >none.json
	chancery cluster set --file none.json
}
