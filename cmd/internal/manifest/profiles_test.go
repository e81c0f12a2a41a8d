package manifest

import (
	"strings"
	"testing"
)

func TestUnchangedFileDoesNotWidenStoredRule(t *testing.T) {
	file := func(domain string) string {
		return `profiles.mail = { extended_usage = ["emailProtection"], names = [{ requester = "*", emails = ["*@` + domain + `"] }] }`
	}
	for _, tt := range []struct {
		stored, wanted    string
		changes, warnings int
	}{
		{"Corp.Test", "Corp.Test", 0, 1},
		{"Corp.Test", "corp.test", 1, 0},
		{"corp.test", "Corp.Test", 0, 0},
	} {
		s := stateOf(t, cluster+file(tt.stored), "admin")
		s.profiles["mail"].Terms.Names[0].Emails[0] = "*@" + tt.stored // as an earlier release stored it
		p, err := NewPlan(mustParse(t, file(tt.wanted)), s, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if len(p.Changes) != tt.changes || len(p.Warnings) != tt.warnings {
			t.Errorf("%+v: got changes %q and warnings %q", tt, summarize(p), strings.Join(p.Warnings, "; "))
		}
	}
}
