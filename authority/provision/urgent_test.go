package provision

import (
	"context"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// stalledListing is a key store whose inventory waits for release.
type stalledListing struct {
	hsm.KeyStore
	began, release chan struct{}
}

func (s stalledListing) Inventory(ctx context.Context) ([]hsm.Object, error) {
	close(s.began)
	<-s.release
	return s.KeyStore.Inventory(ctx)
}

// duringInventory restarts the node, and calls meanwhile while its first pass lists the key store.
func (f *fixture) duringInventory(meanwhile func()) {
	store := stalledListing{f.store, make(chan struct{}), make(chan struct{})}
	f.restart()
	f.r.Store = store
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.pass()
	}()
	<-store.began
	meanwhile()
	close(store.release)
	<-done
}

func (f *fixture) secondVersionIntents() []command.Intent {
	return []command.Intent{{Node: f.nodes[0], CKAID: ledgertest.CKAID("second version")}}
}

func TestEmergencyDoesNotWaitForInventory(t *testing.T) {
	for name, fenceOpen := range map[string]bool{"open fence": true, "settled fence": false} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.HoldFences(fenceOpen)
			f.made("k")
			f.duringInventory(func() {
				f.Must(t, &command.Replace{Key: "k", Version: 2, Reason: lifecycle.KeyCompromise, Instances: f.secondVersionIntents()})
				if !fenceOpen {
					f.Clock().Advance(turnEvery)
				}
				f.eventually("the replacement is active", func() bool { return f.View().Key("k").Active == 2 })
			})
			if s := f.r.State(); s.Orphans+s.Missing > 0 {
				t.Errorf("the new key pair confused the inventory: %+v", s)
			}
		})
	}
}

func TestKeyPairsAreCheckedAtFirstUse(t *testing.T) {
	f, grants := newFixture(t), protected
	f.lens.KeyStore = token{f.lens.KeyStore, &grants}
	for _, name := range []lifecycle.KeyID{"a", "b", "c"} {
		f.made(name)
	}
	f.duringInventory(func() {
		if err := f.r.CheckUsable("b", 1); err != nil || !f.r.StoreChecked() {
			t.Errorf("signing waits for the inventory: %v", err)
		}
		grants.Extractable = true
		if f.r.CheckUsable("c", 1) == nil {
			t.Error("an extractable key pair may sign before the inventory")
		}
	})
	if f.r.CheckUsable("b", 1) == nil {
		t.Error("the first check overrides the inventory")
	}
}

func TestEmptyStoreIsNotCheckedBeforeInventory(t *testing.T) {
	f, grants := newFixture(t), protected
	f.lens.KeyStore = token{f.lens.KeyStore, &grants}
	f.made("k")
	f.lens.hidden[hsm.ObjectID(f.mine("k").CKAID)] = true
	f.duringInventory(func() {
		if f.r.StoreChecked() {
			t.Error("a wiped key store counts as checked")
		}
	})
}
