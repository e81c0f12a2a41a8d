package issuing

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRevocationListsOtherValidCertificates(t *testing.T) {
	for name, tc := range map[string]struct {
		revoke string
		reason lifecycle.Reason
		want   []string
	}{
		"the current certificate": {"current", lifecycle.CessationOfOperation, []string{"first", "second", "branch", "reissued"}},
		"a hold":                  {"current", lifecycle.CertificateHold, []string{"first", "second", "branch", "reissued"}},
		"a predecessor":           {"first", lifecycle.CessationOfOperation, []string{"second", "branch", "current"}},
		"a superseded one":        {"second", lifecycle.Superseded, []string{"first"}},
		// The same key is revoked with it, and the branch is among its Successors.
		"a compromise":                  {"current", lifecycle.KeyCompromise, []string{"first", "second"}},
		"another machine with its name": {"other machine", lifecycle.CessationOfOperation, nil},
	} {
		t.Run(name, func(t *testing.T) {
			f, key := build(t), newKey(t)
			f.keep()
			certs := map[string]*Issued{"expired": f.mustIssue(f.order(key, "a.test"))} // for 30 days
			f.ledger.Pass(t, 20*24*time.Hour)
			f.keep()
			for _, step := range [][2]string{{"expired", "first"}, {"first", "second"}} {
				var err error
				if certs[step[1]], err = f.renewWithKey(t, certs[step[0]], key); err != nil {
					t.Fatal(err)
				}
			}
			certs["branch"], _ = f.rekey(t, certs["second"], key)
			certs["current"], key = f.rekey(t, certs["second"], key)
			certs["reissued"] = f.mustIssue(f.order(key, "a.test"))
			certs["other machine"] = f.mustIssue(f.order(newKey(t), "a.test"))
			f.ledger.Pass(t, 11*24*time.Hour)

			f.revokeAs("admin", tc.reason, state.OK, certs[tc.revoke])
			service := authority.New(authority.Config{Ledger: f.ledger, Audit: f.journal, Clock: f.ledger.Clock().Now})
			described, err := service.DescribeRevoked(f.ledger.View(), []lifecycle.Serial{certs[tc.revoke].Serial})
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, name := range slices.Sorted(maps.Keys(certs)) {
				if slices.Contains(described[0].OtherValid, certs[name].Serial) {
					got = append(got, name)
				}
			}
			if len(got) != len(described[0].OtherValid) || !slices.Equal(got, slices.Sorted(slices.Values(tc.want))) {
				t.Errorf("lists %d certificates, %q; want %q", len(described[0].OtherValid), got, tc.want)
			}
		})
	}
}
