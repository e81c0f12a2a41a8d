package issuing_test

import (
	"context"
	"crypto/x509"
	"fmt"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// slowLog commits each proposal after a delay, when its sender has already timed out.
type slowLog struct {
	*cluster
	queue []delayedCommit
}

type delayedCommit struct {
	at     time.Time
	commit func() (state.Outcome, error)
}

func slowDownCommits(c *cluster, delay time.Duration) *slowLog {
	l := &slowLog{cluster: c}
	for _, m := range c.nodes {
		m.wrapPropose = func(commit func() (state.Outcome, error)) (state.Outcome, error) {
			l.queue = append(l.queue, delayedCommit{c.now().Add(delay), commit})
			return state.Outcome{}, fmt.Errorf("%w: %w", ledger.ErrIndeterminate, context.DeadlineExceeded)
		}
	}
	return l
}

func (l *slowLog) run(seconds int) {
	for range seconds {
		l.cluster.run(1)
		for len(l.queue) > 0 && !l.now().Before(l.queue[0].at) {
			must(l.queue[0].commit())
			l.queue = l.queue[1:]
		}
	}
}

func (c *cluster) crlNumber(issuer lifecycle.KeyID) uint64 {
	return c.View().CRLState(c.ca(issuer).KID, 0).Number
}

// checkListed fails unless every running node serves a CRL of corp with at least that many entries.
func (c *cluster) checkListed(entries int) {
	c.t.Helper()
	for n, m := range c.nodes {
		list := must(x509.ParseRevocationList(m.crl(c.ca("corp").KID, 0)))
		if !m.down && len(list.RevokedCertificateEntries) < entries {
			c.t.Errorf("node %d serves CRL %d with %d entries, and the log is at %d", n, list.Number, len(list.RevokedCertificateEntries), c.crlNumber("corp"))
		}
	}
}

func TestCRLIsPublishedAlthoughEveryCommitTimesOut(t *testing.T) {
	for _, seconds := range []int{2, 4, 12} {
		t.Run(fmt.Sprint(seconds), func(t *testing.T) {
			c := newSharedPKI(t)
			c.run(15)
			leaf, before := c.issue(c.live(), "corp"), c.crlNumber("corp")
			slow := slowDownCommits(c, time.Duration(seconds)*time.Second)
			must(c.revoke("ada", lifecycle.Superseded, leaf[0]))
			slow.run(seconds + 4)
			c.checkListed(1)
			slow.run(30)
			if got := c.crlNumber("corp"); got != before+1 {
				t.Errorf("the CRL number went from %d to %d", before, got)
			}
		})
	}
}

func TestSteadyRevocationsDoNotStarveSlowCRLs(t *testing.T) {
	c := newSharedPKI(t)
	c.run(15)
	var leaves []chain
	for range 12 {
		leaves = append(leaves, c.issue(c.live(), "corp"))
	}
	slow := slowDownCommits(c, 3*time.Second)
	for _, leaf := range leaves {
		must(c.revoke("ada", lifecycle.Superseded, leaf[0]))
		slow.run(1)
	}
	c.checkListed(1)
	slow.run(10)
	c.checkListed(len(leaves))
}

func TestStandbyWaitsForSlowHolder(t *testing.T) {
	c := newSharedPKI(t)
	c.run(15)
	leaf, before := c.issue(c.live(), "corp"), c.crlNumber("corp")
	for _, m := range c.nodes {
		m.syncTime, m.storeTime = time.Second, 7*time.Second
	}
	must(c.revoke("ada", lifecycle.Superseded, leaf[0]))
	c.run(9)
	c.checkListed(1)
	if got := c.crlNumber("corp"); got != before+1 {
		t.Errorf("the CRL number went from %d to %d", before, got)
	}
}

func TestSlowDisksDoNotDelayTakeoverFromDeadHolder(t *testing.T) {
	c := newSharedPKI(t)
	c.run(15)
	leaf := c.issue(c.live(), "corp")
	for _, m := range c.nodes {
		m.syncTime = time.Second
	}
	c.crlSigner("corp").down = true
	must(c.revoke("ada", lifecycle.Superseded, leaf[0]))
	c.run(7)
	c.checkListed(1)
}
