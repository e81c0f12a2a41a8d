package bootstrap

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestParsePeers(t *testing.T) {
	got, err := ParsePeers(" N1.Example.test. , 192.0.2.1:07700,2001:DB8:0::1,")
	if want := (Peers{"n1.example.test:7602", "192.0.2.1:7700", "[2001:db8::1]:7602"}); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	for list, want := range map[string]string{
		"":                      "empty",
		"a,b":                   "odd number",
		"a,b,A:7602":            "twice",
		"a,b,c,d,e,f,g,h,i,j,k": "at most 9",
		"a:0":                   "port",
		"0.0.0.0":               "not a host name",
		"a b c":                 "not a host name",
		"https://a:7602":        "not a host name",
		"a\"\nb":                "not a host name",
	} {
		if _, err := ParsePeers(list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", list, err, want)
		}
	}
}

func FuzzParsePeers(f *testing.F) {
	f.Add("a.example.test,[2001:db8::1]:1,192.0.2.1")
	f.Fuzz(func(t *testing.T, list string) {
		peers, err := ParsePeers(list)
		if err != nil {
			return
		}
		if again, err := ParsePeers(peers.String()); err != nil || !slices.Equal(again, peers) {
			t.Errorf("%v is parsed as %v, %v", peers, again, err)
		}
	})
}

func TestFindLocal(t *testing.T) {
	peers := Peers{"n1.eu.test:1", "n1.us.test:1", "n2.eu.test:1", "192.0.2.1:1", "192.0.2.2:1"}
	for _, c := range []struct {
		hostname, ip string
		want         Address
	}{
		{"N1.us.test", "192.0.2.9", "n1.us.test:1"},
		{"n2", "192.0.2.9", "n2.eu.test:1"},
		{"n2", "192.0.2.2", "192.0.2.2:1"},
		{"n1", "192.0.2.9", ""},
		{"192", "192.0.2.9", ""},
	} {
		got, ok := peers.FindLocal(c.hostname, []netip.Addr{netip.MustParseAddr(c.ip)})
		if ok != (c.want != "") || ok && got != c.want {
			t.Errorf("FindLocal(%s, %s) = %s, %v; want %q", c.hostname, c.ip, got, ok, c.want)
		}
	}
}
