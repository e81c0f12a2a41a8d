package publish

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestBases(t *testing.T) {
	f := newFixture(t)
	own := map[lifecycle.NodeID]string{}
	for i, n := range f.View().Nodes() {
		addrs := n.Addrs
		addrs.Public = fmt.Sprintf("n%d.test:7601", i)
		own[n.ID] = "http://" + addrs.Public
		f.Must(t, &command.UpdateNode{ID: n.ID, Addrs: addrs, MaxFormat: n.MaxFormat, Version: n.Version, Driver: n.Driver, Incarnation: n.Incarnation})
		f.Must(t, &command.SetNodeRoles{ID: n.ID, Voter: true, Signer: true})
	}
	in := f.View().Nodes() // in the order of ids
	second := []string{own[in[1].ID], own[in[2].ID], own[in[0].ID]}
	settings := lifecycle.DefaultSettings()
	for _, c := range []struct {
		name  string
		more  []string
		want  []string
		doubt string
	}{
		{"", nil, second, "of single nodes"},
		{"http://pki.test:7601/", nil, slices.Concat([]string{"http://pki.test:7601"}, second), ""},
		{"https://pki.test", nil, slices.Concat(second, []string{"https://pki.test"}), "of single nodes"},
		{"http://pki.test", []string{"https://eu.test", "http://us.test"}, []string{"http://pki.test", "http://us.test", "https://eu.test"}, ""},
		{"", []string{"http://eu.test"}, []string{"http://eu.test"}, ""},
		{"https://pki.test", []string{"https://eu.test"}, []string{"https://pki.test", "https://eu.test"}, "only https"},
	} {
		settings.PublicURL, settings.PublicURLs = c.name, c.more
		f.Must(t, &command.SetSettings{Settings: settings})
		if got := Bases(f.View(), in[1].ID); !slices.Equal(got, c.want) {
			t.Errorf("%q and %q: %q, want %q", c.name, c.more, got, c.want)
		}
		if got := LookupWarning(f.View(), in[1].ID); (got == "") != (c.doubt == "") || !strings.Contains(got, c.doubt) {
			t.Errorf("%q and %q: %q, want %q", c.name, c.more, got, c.doubt)
		}
		if got, want := OneName(f.View(), in[1].ID), strings.HasPrefix(c.name, "http://"); got != want {
			t.Errorf("%q: one name %t", c.name, got)
		}
	}
}

// TestBasesOfARegion: a node names the address of its own region first.
func TestBasesOfARegion(t *testing.T) {
	f := newFixture(t)
	n := f.View().Nodes()[0]
	f.Must(t, &command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Region: "eu-west"})
	settings := lifecycle.DefaultSettings()
	settings.PublicURL, settings.PublicURLs = "http://pki.test", []string{"http://spare.test"}
	settings.RegionURLs = []string{"us-east=http://us.pki.test", "eu-west=http://eu.pki.test"}
	f.Must(t, &command.SetSettings{Settings: settings})
	if got, want := Bases(f.View(), n.ID), []string{"http://eu.pki.test", "http://pki.test", "http://spare.test"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	settings.PublicURL = ""
	f.Must(t, &command.SetSettings{Settings: settings})
	if other := f.View().Nodes()[1].ID; !OneName(f.View(), n.ID) || OneName(f.View(), other) {
		t.Error("only a node of a region with an address has a name for all nodes")
	}
	settings.PublicURL = "http://pki.test"
	f.Must(t, &command.SetSettings{Settings: settings})
	if got := Bases(f.View(), f.View().Nodes()[1].ID); got[0] != "http://pki.test" {
		t.Errorf("of a node without a region: %q", got)
	}
}

// TestKeyBase: keys go over TLS, whatever the name is at which CRLs are.
func TestKeyBase(t *testing.T) {
	f := newFixture(t)
	settings := lifecycle.DefaultSettings()
	for _, c := range [][3]string{
		{"", "https://n1:7601", "https://n1:7601"},
		{"http://pki.test", "https://n1:7601", "https://n1:7601"},
		{"https://pki.test/", "https://n1:7601", "https://pki.test"},
		{"http://pki.test", "http://n1:7601", "http://pki.test"}, // plain_public: whoever set it chose so
	} {
		settings.PublicURL = c[0]
		f.Must(t, &command.SetSettings{Settings: settings})
		if got := KeyBase(f.View(), c[1]); got != c[2] {
			t.Errorf("%q: %s, want %s", c[:2], got, c[2])
		}
	}
}
