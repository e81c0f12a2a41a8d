package api

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// newUnstoredCluster returns a cluster where corp on the second node has only unstored
// certificates, which are valid for an hour.
func newUnstoredCluster(t *testing.T) *pkiCluster {
	c := newPKICluster(t)
	ca := c.ledger.View().CACert("corp", 1, c.pki.Nodes[1])
	c.ledger.Must(t, &command.ReserveUnstored{Node: ca.Node, KID: ca.KID, Until: c.clock.At().Add(lifecycle.Hour)})
	return c
}

func TestRolloverWithUnstoredCertificates(t *testing.T) {
	c := newUnstoredCluster(t)
	c.pki.MoveToNewRoot("root2", 2)
	c.signCRLs()
	c.wantProblems("signer")
	path := wire.Path(wire.PathRevoke, "root")
	plan := get[wire.Operation](t, c.ask("admin", "POST", path+"?"+wire.QueryPlan+"=true", retireRoot))
	if !strings.Contains(strings.Join(plan.Warnings, "\n"), "store = false") {
		t.Errorf("warnings = %q", plan.Warnings)
	}
	get[wire.Operation](t, c.ask("admin", "POST", path, retireRoot))
	c.wantProblems("signer", "warning certificates_unverifiable corp")
	c.advance(time.Hour + time.Minute)
	c.wantProblems("signer")
}

func TestLostCAWithUnstoredCertificates(t *testing.T) {
	c := newUnstoredCluster(t)
	c.remove(1)
	s := get[wire.Status](t, c.ask("signer", "GET", wire.PathStatus, nil))
	for _, p := range s.Problems {
		if p.Code == "reissue_deadline" {
			return
		}
	}
	t.Errorf("the lost CA is not reported: %+v", s.Problems)
}
