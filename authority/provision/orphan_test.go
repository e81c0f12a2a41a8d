package provision

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// stray makes a key pair that no intent asked for.
func (f *fixture) stray(id byte, label string) lifecycle.CKAID {
	f.t.Helper()
	o, err := f.lens.Generate(hsmtest.Context(f.t), hsm.Spec{ID: hsm.ObjectID{id}, Label: label, Alg: lifecycle.ES256})
	if err != nil {
		f.t.Fatal(err)
	}
	return lifecycle.CKAID(o.ID)
}

// removing has an orphan removed by the goroutine that owns the partition.
func (f *fixture) removing(id lifecycle.CKAID) error {
	f.t.Helper()
	ctx, cancel := context.WithCancel(hsmtest.Context(f.t))
	go f.r.Run(ctx)
	err := f.r.RemoveOrphan(ctx, id)
	cancel()
	<-f.r.done
	f.restart()
	f.pass()
	return err
}

// bindAs registers the public key of another node's instance.
func (f *fixture) bindAs(i *lifecycle.Instance, o hsm.Object) {
	f.t.Helper()
	kid, err := publish.Thumbprint(o.SPKI)
	if err != nil {
		f.t.Fatal(err)
	}
	f.Must(f.t, &command.BindInstance{Key: i.Key, Version: i.Version, Node: i.Node, CKAID: i.CKAID, SPKI: o.SPKI, KID: kid, Driver: "soft"})
}

func TestOrphansAreExplained(t *testing.T) {
	f := newFixture(t)
	f.made("k")
	f.stray(1, "k/1")
	f.stray(2, "of another program")
	f.pass()
	got := f.r.Orphans()
	if len(got) != 2 || f.r.State().Orphans != 2 {
		t.Fatalf("orphans %+v", got)
	}
	if o := got[0]; o.Key != "k" || o.Version != 1 || o.Kind != "P-256" || o.KID == "" || o.FirstSeenAt != f.Clock().At() || o.Node != "" {
		t.Errorf("one that its label names: %+v", o)
	}
	if o := got[1]; o.Key != "" || o.Label != "of another program" || !strings.Contains(o.Why, "another program") {
		t.Errorf("one that nothing names: %+v", o)
	}
	f.stray(3, "k/2")
	f.stray(4, "k/3")
	f.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	f.Must(t, &command.RecordLostVersions{Versions: []lifecycle.LostVersion{{Key: "k", Version: 3}}})
	f.pass()
	for _, o := range f.r.Orphans() {
		if want := map[uint64]string{2: "chancery key rotate k --from-keystores", 3: "cannot come back"}[o.Version]; !strings.Contains(o.Why, want) {
			t.Errorf("after a recovery, %s: %s", o.Label, o.Why)
		}
	}
	since := got[0].FirstSeenAt
	f.Clock().Advance(DefaultInterval)
	f.restart()
	f.pass()
	if got := f.r.Orphans(); got[0].FirstSeenAt != since {
		t.Errorf("after a start it was first seen at %s, not %s", got[0].FirstSeenAt, since)
	}
}

// TestRemoveOrphan: what somebody names by its id goes, and nothing that a row needs.
func TestRemoveOrphan(t *testing.T) {
	f := newFixture(t)
	f.made("k")
	id, other := f.stray(1, "x"), f.stray(2, "y")
	f.pass()
	var needed *Needed
	if err := f.removing(f.mine("k").CKAID); !errors.As(err, &needed) || !strings.Contains(needed.Why, "k version 1 on node1") {
		t.Errorf("a pair in use: %v", err)
	}
	if err := f.removing(lifecycle.CKAID{9}); !errors.Is(err, hsm.ErrNotFound) {
		t.Errorf("an id that nothing has: %v", err)
	}
	f.SetStale(true)
	if err := f.removing(id); err == nil || f.objects() != 3 {
		t.Errorf("removed on a state that nobody confirmed: %v, %d left", err, f.objects())
	}
	f.SetStale(false)
	if err := f.removing(id); err != nil {
		t.Fatal(err)
	}
	if left := f.r.Orphans(); len(left) != 1 || left[0].ID != other || f.objects() != 2 {
		t.Errorf("left over: %+v, %d key pairs", left, f.objects())
	}
	f.expect("the key in use", "k", lifecycle.Ready)
}

// TestOrphansOfThePast: pairs of a removed node on the same token, and pairs that were
// erased and came back, are orphans that say whose they were.
func TestOrphansOfThePast(t *testing.T) {
	f := newFixture(t)
	f.made("erased")
	gone := f.mine("erased")
	object, err := f.lens.Find(hsmtest.Context(t), hsm.ObjectID(gone.CKAID))
	if err != nil {
		t.Fatal(err)
	}
	f.erasing("erased")
	f.pass()
	f.expect("erased", "erased", lifecycle.Erased)
	orphan, err := f.r.owners(f.View()).classify(object) // as an old copy of the token shows it
	if err != nil || orphan.Key != "erased" || orphan.Node != "node1" || !strings.Contains(orphan.Why, "was erased") {
		t.Errorf("one that came back: %+v, %v", orphan, err)
	}

	f.key("k")
	theirs := f.View().Instance("k", 1, f.nodes[1])
	pair, err := f.lens.Generate(hsmtest.Context(t), hsm.Spec{ID: hsm.ObjectID(theirs.CKAID), Label: "k/1", Alg: lifecycle.EdDSA})
	if err != nil {
		t.Fatal(err)
	}
	f.bindAs(theirs, pair)
	var needed *Needed
	if _, err := f.r.owners(f.View()).classify(pair); !errors.As(err, &needed) {
		t.Errorf("a pair of a member on a shared token: %v", err)
	}
	for _, s := range []lifecycle.NodeStatus{lifecycle.Quarantined, lifecycle.Removed} {
		f.Must(t, &command.SetNodeStatus{ID: f.nodes[1], Status: s})
	}
	if orphan, err := f.r.owners(f.View()).classify(pair); err != nil || orphan.Node != "node2" || !strings.Contains(orphan.Why, "an earlier node node2, which was removed") {
		t.Errorf("a pair of a removed node: %+v, %v", orphan, err)
	}
}

// TestRefusedPairCanBeRemoved: a pair that its token does not protect stands in the way of
// a better one until it is removed.
func TestRefusedPairCanBeRemoved(t *testing.T) {
	f, grants := newFixture(t), protected
	f.lens.KeyStore = token{f.lens.KeyStore, &grants}
	grants.Extractable, grants.NeverExtractable = true, false
	f.key("k")
	f.pass()
	f.Clock().Advance(time.Hour / 10)
	f.r.pass(hsmtest.Context(t)) // finds it, between two inventories
	o := f.r.Orphans()
	if len(o) != 1 || o[0].Key != "k" || !strings.Contains(o[0].Why, "CKA_EXTRACTABLE") {
		t.Fatalf("orphans %+v", o)
	}
	if err := f.removing(o[0].ID); err != nil {
		t.Fatal(err)
	}
	grants = protected
	f.pass()
	f.expect("made again by a token that protects it", "k", lifecycle.Ready)
	if o := f.r.Orphans(); len(o) != 0 {
		t.Errorf("orphans %+v", o)
	}
}

func TestOrphanCountClearsAfterCatchingUp(t *testing.T) {
	f := newFixture(t)
	old := f.View()
	f.made("k")
	f.restart()
	f.r.inventory(t.Context(), old, nil)
	if n := f.r.State().Orphans; n != 1 {
		t.Fatalf("%d orphans in the old state, want 1", n)
	}
	f.r.pass(t.Context())
	if n := f.r.State().Orphans; n != 0 {
		t.Errorf("%d orphans after catching up, want 0", n)
	}
}
