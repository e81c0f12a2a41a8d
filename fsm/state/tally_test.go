package state_test

import (
	"bytes"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// tally is a node's report that its instance of version 1 has released so much, as of a
// line of its ledger.
func (f *fixture) tally(node int, seq, released uint64) *command.ReportTally {
	return &command.ReportTally{Node: f.nodes[node], Seq: seq, Hash: ledgerHash(seq), At: f.l.Clock().At(),
		Items: []command.TallyItem{{Key: ci, Version: 1, KID: f.instance(1, node).KID, Released: released, Open: 1, LastAt: f.l.Clock().At()}}}
}

func ledgerHash(seq uint64) []byte { return bytes.Repeat([]byte{byte(seq)}, 32) }

func confirmPurpose(f *fixture, ahead lifecycle.Milliseconds) *command.ConfirmPurpose {
	return &command.ConfirmPurpose{Key: ci, Reason: "signs the nightly builds", ConfirmBy: f.l.Clock().At().Add(ahead)}
}

func TestTallies(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(f.tally(0, 7, 3))
	f.ok(f.tally(0, 7, 3)) // its answer was lost
	f.ok(f.tally(1, 5, 10))
	v := f.l.View()
	if got := v.Tally(ci, 1, f.nodes[0]); got == nil || got.Released != 3 || got.Open != 1 || got.LastAt == 0 || got.Seq != 7 {
		t.Errorf("tally %+v", got)
	}
	if all := v.Tallies(ci); len(all) != 2 || v.Tally(ci, 1, f.nodes[2]) != nil {
		t.Errorf("%d tallies", len(all))
	}
	if h := v.LedgerHead(f.nodes[0]); h.Seq != 7 || !bytes.Equal(h.Hash, ledgerHash(7)) || h.Released != 3 || h.At == 0 || len(h.Breaks) != 0 {
		t.Errorf("head %+v", h)
	}
	if l := f.lastLeaf(); l.Kind != "signature.tallied" || l.Count != 10 || l.Node != f.nodes[1] {
		t.Errorf("leaf %+v", l)
	}

	// What contradicts the report before.
	f.no(state.Invalid, f.tally(0, 6, 3))
	f.no(state.Invalid, f.tally(0, 8, 2))
	forged := f.tally(0, 7, 4)
	forged.Hash = ledgerHash(9)
	f.no(state.Invalid, forged)
	foreign := f.tally(0, 9, 4)
	foreign.Items[0].KID = f.instance(1, 1).KID
	f.no(state.InstanceNotHere, foreign)
	gone := f.tally(0, 9, 4)
	gone.Items[0].Version = 2
	f.no(state.InstanceNotHere, gone)
}

// TestTallyInParts: the head moves with the last part, so that after a crash between
// them nothing is taken for counted.
func TestTallyInParts(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(f.tally(0, 7, 3))
	part := f.tally(0, 12, 5)
	part.More = true
	f.ok(part)
	if h, got := f.l.View().LedgerHead(f.nodes[0]), f.l.View().Tally(ci, 1, f.nodes[0]); h.Seq != 7 || h.Released != 5 || got.Seq != 12 || got.Released != 5 {
		t.Errorf("head %+v, tally %+v", h, got)
	}
	f.ok(f.tally(0, 12, 5))
	if h := f.l.View().LedgerHead(f.nodes[0]); h.Seq != 12 || h.Released != 5 {
		t.Errorf("head %+v", h)
	}
}

func TestLedgerBreaks(t *testing.T) {
	f := newFixture(t).active(1)
	f.ok(f.tally(0, 70, 30))
	known := f.l.View().LedgerHead(f.nodes[0]).At
	f.pass(lifecycle.Hour)
	anew := &command.ReportTally{Node: f.nodes[0], Seq: 1, Hash: ledgerHash(1), At: f.l.Clock().At(), Anew: true}
	o := f.ok(anew)
	h := f.l.View().LedgerHead(f.nodes[0])
	if len(h.Breaks) != 1 || h.Breaks[0] != (lifecycle.LedgerBreak{At: anew.At, KnownAt: known, Seq: 70, Index: o.Index}) || h.Seq != 1 || h.Released != 30 {
		t.Errorf("head %+v", h)
	}
	f.no(state.Invalid, f.tally(0, 2, 1)) // the count goes on
	f.ok(f.tally(0, 2, 31))
	if h = f.l.View().LedgerHead(f.nodes[0]); h.Released != 31 || h.Seq != 2 || len(h.Breaks) != 1 {
		t.Errorf("head %+v", h)
	}
	for range 40 {
		f.ok(anew)
	}
	if h = f.l.View().LedgerHead(f.nodes[0]); len(h.Breaks) != 16 {
		t.Errorf("%d breaks are kept", len(h.Breaks))
	}
}

func TestConfirmPurpose(t *testing.T) {
	f := newFixture(t).active(1)
	before := f.l.View().Key(ci)
	f.no(state.Invalid, confirmPurpose(f, 0))
	f.no(state.Invalid, confirmPurpose(f, command.MaxConfirmAhead+lifecycle.Day))
	other := confirmPurpose(f, lifecycle.Day)
	other.Key = "other"
	f.no(state.KeyNotFound, other)
	c := confirmPurpose(f, 365*lifecycle.Day)
	f.ok(c)
	k := f.l.View().Key(ci)
	if k.ConfirmBy != c.ConfirmBy || k.Reason != c.Reason || k.PolicyVersion != before.PolicyVersion || k.Owner != before.Owner {
		t.Errorf("key %+v", k)
	}
	if l := f.lastLeaf(); l.Kind != "key.confirmed" || l.Key != ci || l.After != c.ConfirmBy.String() {
		t.Errorf("leaf %+v", l)
	}
}

func TestAcknowledgeJournalLoss(t *testing.T) {
	f := newFixture(t).active(1)
	acknowledge := &command.AcknowledgeJournalLoss{Node: f.nodes[0], Comment: "the disk was replaced"}
	f.no(state.Conflict, acknowledge)
	f.ok(f.tally(0, 7, 3))
	lost := f.tally(0, 1, 0)
	lost.Anew, lost.Items = true, nil
	f.ok(lost)
	if f.l.View().LedgerHead(f.nodes[0]).UnacknowledgedBreak() == nil {
		t.Fatal("the loss was not recorded")
	}
	f.ok(acknowledge)
	if h := f.l.View().LedgerHead(f.nodes[0]); h.UnacknowledgedBreak() != nil || len(h.Breaks) != 1 {
		t.Errorf("got %+v, want one acknowledged loss", h)
	}
	f.no(state.Conflict, acknowledge)
}
