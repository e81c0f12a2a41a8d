package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestRestoreLosesRotatedCA in integration covers a CA whose parent survives.
func TestLostRootWarnsUntilExpiry(t *testing.T) {
	for _, format := range []uint64{command.Format4, command.Format5} {
		p, n := pkitest.NewPKIWithFormat(t, format, 1), newNode(t)
		p.Revoke(p.Issue(0, "a.test").Serial(), lifecycle.KeyCompromise)
		p.Revoke(p.Issue(0, "b.test").Serial(), lifecycle.Superseded)
		e := historyOf(t, n.ledger.View(), p.Ledger.View(), n.ledger.NodeID())
		last := e.Proven[len(e.Proven)-1].Record.Certificate
		if last.CA == nil || last.CA.KID != p.Root.KID {
			t.Errorf("format %d: the record names the CA certificate %+v, want one signed by the root", format, last.CA)
		}
		plan, v := restoreOn(t, e, n.ledger.View())
		if !slices.ContainsFunc(plan.Manual, func(m Manual) bool { return strings.Contains(m.Next, "distrust that CA") }) {
			t.Errorf("format %d: no remedy in %+v", format, plan.Manual)
		}
		problems := func(now lifecycle.Instant) []health.Problem {
			return health.Cluster{View: v, Now: now}.IssuerProblems(new(health.Dependents))
		}
		if got := problems(p.Ledger.Clock().At()); len(got) != 1 || got[0].Code != health.RevocationLost || got[0].Critical {
			t.Errorf("format %d: got %+v, want one warning", format, got)
		}
		if got := problems(last.NotAfter + 1); len(got) != 0 {
			t.Errorf("format %d: after expiry, got %+v", format, got)
		}
	}
}
