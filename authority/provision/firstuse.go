package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// firstUseTimeout limits how long a signature waits for the check of its key pair.
const firstUseTimeout = 5 * time.Second

// firstUse lets a node sign before its first inventory has ended. A key pair may have lost its protection
// while the node was down, so until then each is checked when it is first used.
type firstUse struct {
	inventoried atomic.Bool // set after the inventory has quarantined what it rejects
	storeFound  atomic.Bool // a key pair has passed, so the key store is not empty or another node's
	passed      sync.Map    // of versionID
	running     singleflight.Group
}

// StoreChecked reports whether the key store has shown since the start that it is fit for signing.
func (r *Reconciler) StoreChecked() bool {
	return !r.checksFirstUse() || r.firstUse.storeFound.Load()
}

func (r *Reconciler) checksFirstUse() bool {
	return !r.firstUse.inventoried.Load() && r.Store.Driver() != hsm.DriverSoft
}

// CheckUsable returns why this node must not sign with its instance of a version, or nil. Before the
// first inventory has ended, it may call the key store.
func (r *Reconciler) CheckUsable(key lifecycle.KeyID, version uint64) error {
	if r.checksFirstUse() {
		view := r.Ledger.View()
		i := view.Instance(key, version, r.Ledger.NodeID())
		if i == nil {
			return errors.New("it has no key pair")
		}
		h := holding{i, view.Version(key, version), view.Key(key).ForVersion(version)}
		if err := r.checkFirstUse(context.Background(), view, h); err != nil {
			return fmt.Errorf("check its key pair after the start: %w", err)
		}
	}
	if !r.Usable(key, version) {
		return errors.New("its key pair is in quarantine, or was not found in the key store")
	}
	return nil
}

// checkStore checks one key pair before the first inventory, which reports any failure.
func (r *Reconciler) checkStore(ctx context.Context, view *state.View, mine []holding) {
	if r.StoreChecked() {
		return
	}
	if n := slices.IndexFunc(mine, func(h holding) bool { return h.wanted() && h.i.StoreCondition() == lifecycle.Ready }); n >= 0 {
		if err := r.checkFirstUse(ctx, view, mine[n]); err != nil {
			r.Log.Info("signing waits for the inventory of the key store", "err", err)
		}
	}
}

func (r *Reconciler) checkFirstUse(ctx context.Context, view *state.View, h holding) error {
	id := versionID{h.i.Key, h.i.Version}
	if _, ok := r.firstUse.passed.Load(id); ok {
		return nil
	}
	_, err, _ := r.firstUse.running.Do(labelOf(id.key, id.version), func() (any, error) {
		return nil, r.inspect(ctx, view, h)
	})
	if err == nil {
		r.firstUse.passed.Store(id, true)
		r.firstUse.storeFound.Store(true)
	}
	return err
}

// inspect applies the inventory's checks to one key pair, and changes nothing.
func (r *Reconciler) inspect(ctx context.Context, view *state.View, h holding) (err error) {
	ctx, cancel := context.WithTimeout(ctx, firstUseTimeout)
	defer cancel()
	var o hsm.Object
	if h.adopted() {
		o, err = r.locate(ctx, view, h.v)
	} else {
		o, err = r.find(ctx, h.i.CKAID)
	}
	if err != nil {
		return err
	}
	if why := r.defect(h, []hsm.Object{o}, attributes(r.Store.Driver(), o.Attributes)); why != "" {
		return errors.New(why)
	}
	return nil
}
