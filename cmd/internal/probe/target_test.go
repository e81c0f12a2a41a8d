package probe

import (
	"crypto/tls"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestTarget(t *testing.T) {
	hash, seen := regexp.MustCompile(`\([0-9a-f]{4}\)$`), map[string]bool{}
	for _, c := range []struct{ url, command, want string }{
		{url: "ssh://probe@127.0.0.1", want: "ssh://probe@127.0.0.1"},
		{url: "127.0.0.1:8443=https://a.test/x,y", want: "127.0.0.1:8443=https://a.test/x,y"},
		{url: "https://a.test/x?key=secret", want: "https://a.test/x (hash)"},
		{url: "https://a.test/x?key=secret2", want: "https://a.test/x (hash)"},
		{url: "https://a.test/" + strings.Repeat("x.", 200), want: "https://a.test/" + strings.Repeat("x.", 52) + "x (hash)"},
		{command: "./probe-updater", want: "command ./probe-updater"},
		{command: "mariadb -psecret", want: "command mariadb (hash)"},
		{command: "cd $CHANCERY_TEST && \\\n  PGPASSWORD=secret timeout 5 psql -c ''", want: "command psql (hash)"},
		{command: "cd $CHANCERY_TEST && { timeout 2 openvpn --client & } | grep -q Peer", want: "command openvpn (hash)"},
		{command: "sh /etc/probe secret", want: "command /etc/probe (hash)"},
		{command: "PGPASSWORD='a secret b' psql", want: "command (hash)"},
		{command: `PGPASSWORD=a\ secret psql`, want: "command (hash)"},
	} {
		got := newProber(t, Config{URL: c.url, Command: c.command}).Target()
		if hash.ReplaceAllString(got, "(hash)") != c.want || seen[got] {
			t.Errorf("%+v: got %q", c, got)
		}
		seen[got] = true
	}
}

func TestServerNameApartFromAddress(t *testing.T) {
	address := serveTLS(t, new(tls.Config), func(w http.ResponseWriter, r *http.Request) {
		if r.TLS.ServerName != "intranet.test" || r.Host != "intranet.test" || r.URL.RawQuery != "a=b" {
			t.Errorf("a request for %s at %s, with the server name %s", r.URL, r.Host, r.TLS.ServerName)
		}
		http.Error(w, authenticate(r, current), http.StatusUnauthorized)
	})
	check(t, newProber(t, Config{URL: address + "=https://intranet.test/me?a=b"}).Run(t.Context(), signedSamples(lifecycle.ForToken)), "tested")

	for _, url := range []string{"127.0.0.1=https://a.test/", ":443=https://a.test/", "127.0.0.1:0=https://a.test/", "secret@127.0.0.1:1=https://a.test/", "127.0.0.1:1="} {
		if _, err := New(t.Context(), Config{URL: url}); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", url, err)
		}
	}
}
