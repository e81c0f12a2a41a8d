package pki

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestAppleLifetimeWarning(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256).issuing(t, lifecycle.ES256, nil)
	for _, tt := range []struct {
		usage         string
		ttl, backdate lifecycle.Milliseconds
		warns         bool
	}{
		{"serverAuth", 825 * lifecycle.Day, lifecycle.Backdate, false},
		{"serverAuth", 825 * lifecycle.Day, 2 * lifecycle.Hour, true},
		{"serverAuth", 826 * lifecycle.Day, lifecycle.Backdate, true},
		{"clientAuth", 826 * lifecycle.Day, lifecycle.Backdate, false},
	} {
		terms := clientProfile(lifecycle.NameRule{Requester: "*", DNS: []string{"*.corp.test"}}).Terms
		terms.ExtendedUsage, terms.MaxValidity, terms.Backdate = []string{tt.usage}, tt.ttl, tt.backdate
		d, err := ca.Draft(Order{Request: request(t, keyOf(t, KeyP256), "", Names{DNS: []string{"a.corp.test"}}), Requester: webSigner,
			Profile: NewProfile("long", 1, terms), Serial: serial(t), Now: now.Add(lifecycle.Day), TTL: tt.ttl})
		if err != nil {
			t.Fatal(err)
		}
		for _, warnings := range [][]string{d.Warnings, ProfileWarnings(&terms)} {
			if got := strings.Join(warnings, "\n"); strings.Contains(got, "825 days") != tt.warns {
				t.Errorf("%+v: got %q", tt, got)
			}
		}
	}
}
