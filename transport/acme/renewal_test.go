package acme

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestRenewalWindowFollowsTheChain(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fixture)
		within lifecycle.Milliseconds
	}{
		"issuing node removed": {func(f *fixture) {
			for _, status := range []lifecycle.NodeStatus{lifecycle.Quarantined, lifecycle.Removed} {
				f.ledger.Must(f, &command.SetNodeStatus{ID: f.ledger.NodeID(), Status: status, Reason: "lost"})
			}
		}, lifecycle.Day},
		"root compromised": {func(f *fixture) {
			f.ledger.Must(f, &command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixtureWithFormat(t, command.Format9)
			leaf, _ := f.account("web-01").obtain(newKey(t), nil, "db.corp.test")
			v, now := f.ledger.View(), f.ledger.Clock().At()
			for _, ca := range v.CACerts("") {
				f.ledger.Must(t, &command.AllocateCRL{Node: ca.Node, KID: ca.KID, Number: 1, TBSHash: make([]byte, 32), ThisUpdate: now, NextUpdate: now.Add(3 * lifecycle.Day), AtIndex: v.Position().Index})
			}
			c.change(f)
			if w, err := f.acme.Renewal("corp", certID(leaf)); err != nil || w.From >= w.To || w.To > now.Add(c.within) {
				t.Errorf("window = %+v, %v; want it to end by %s", w, err, now.Add(c.within))
			}
		})
	}
}

func TestRenewalWindowWaitsForALongerChain(t *testing.T) {
	validity := lifecycle.DefaultIssuerTerms(lifecycle.IssuingIssuer, "corp").CAValidity
	age := time.Duration(validity-10*lifecycle.Day) * time.Millisecond
	f := newFixtureAt(t, command.MaxFormat, time.Now().Add(-age))
	f.ledger.Pass(t, age) // nothing renews the CA in this test
	end := f.ledger.View().CACerts("corp")[0].NotAfter
	leaf, _ := f.account("web-01").obtain(newKey(t), nil, "db.corp.test")
	for range 10*4 - 1 {
		f.ledger.Pass(t, 6*time.Hour)
		now := f.ledger.Clock().At()
		if w, err := f.acme.Renewal("corp", certID(leaf)); err != nil || w.From <= now || w.To > end {
			t.Fatalf("at %s, the window is %+v, %v; but no certificate can outlast %s", now, w, err, end)
		}
	}
}
