package issuing_test

import (
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// After a restore, no node has a copy of a shared CA, and new key pairs have no CA certificate.
func TestRevokedCAWithoutHoldersReportsTheRevocation(t *testing.T) {
	c, mid := newRevocableCluster(t)
	for _, m := range c.nodes {
		c.log.Must(t, &command.Revoke{Key: "mid", Node: m.id, Reason: lifecycle.CessationOfOperation})
	}
	c.createIssuer("low", "mid", lifecycle.Distributed, 0)
	c.log.Must(t, c.rootCRL(1, mid, lifecycle.PrivilegeWithdrawn))
	for _, issuer := range []string{"mid", "low"} {
		if _, err := c.tryIssue(c.live(), issuer, "a.test", pkitest.Key(t)); authority.CodeOf(err) != state.KeyRevoked {
			t.Errorf("%s: got %v, want %s", issuer, err, state.KeyRevoked)
		}
	}
}
