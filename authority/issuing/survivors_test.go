package issuing

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestStatusListsSurvivorsOfEarlierRevocations(t *testing.T) {
	for reason, want := range map[lifecycle.Reason]struct {
		level       string
		beforeRaise lifecycle.Reason
		survivor    lifecycle.CertState
	}{
		lifecycle.KeyCompromise:      {"problem", lifecycle.CessationOfOperation, lifecycle.CertRevoked},
		lifecycle.PrivilegeWithdrawn: {"notice", lifecycle.PrivilegeWithdrawn, lifecycle.CertRevoked},
		lifecycle.CertificateHold:    {"notice", lifecycle.CertificateHold, lifecycle.CertHeld},
	} {
		t.Run(string(reason), func(t *testing.T) {
			f := buildWithFormat(t, command.Format9)
			f.keep()
			lists := new(health.RevocationLists)
			wantHints := func(survivor *Issued, want ...string) {
				t.Helper()
				h := health.Cluster{View: f.ledger.View(), Now: f.ledger.Clock().At(), Lists: lists}
				status := health.Status{Cluster: h, Keys: h.ScanKeys(), Dependents: new(health.Dependents)}
				var got []string
				for level, findings := range map[string][]health.Finding{"problem": status.Findings(), "notice": status.Notices()} {
					for _, found := range findings {
						if found.Code != "renewals_survive_revocation" {
							continue
						}
						got = append(got, level+": "+found.Hint)
						if !strings.HasSuffix(found.Message, "(1): "+survivor.Serial.String()) {
							t.Errorf("the message %q does not list %s alone", found.Message, survivor.Serial)
						}
					}
				}
				if !slices.Equal(got, want) {
					t.Errorf("status reports %q, want %q", got, want)
				}
			}
			renewed := func(name string) (old, successor *Issued) {
				key := newKey(t)
				old = f.mustIssue(f.order(key, name))
				successor, _ = f.rekey(t, old, key)
				return old, successor
			}
			superseded, _ := renewed("b.test")
			f.revokeAs("admin", lifecycle.Superseded, state.OK, superseded)
			stolen, thief := renewed("a.test")
			wantHints(thief)

			f.revokeAs("admin", reason, state.OK, stolen)
			wantHints(thief, fmt.Sprintf("%s: chancery cert revoke %s --reason %s", want.level, thief.Serial, want.beforeRaise))
			f.ledger.Must(t, &command.RaiseFormat{Format: command.Format10})
			wantHints(thief, fmt.Sprintf("%s: chancery cert revoke %s --reason %s", want.level, stolen.Serial, reason))

			f.revokeAs("admin", reason, state.OK, stolen)
			if got := f.storedCert(thief).State; got != want.survivor {
				t.Errorf("after the suggested command, the survivor is %s", got)
			}
			wantHints(thief)
		})
	}
}
