package provision

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// An adopted key belongs to another tool. It is found by its locator, not by the instance's
// CKA_ID, and is never changed or erased.

func (h holding) adopted() bool { return h.v.Provenance() == lifecycle.Adopted }

// adoptedVersions returns every adopted version, in any state.
func adoptedVersions(view *state.View) (adopted []*lifecycle.Version) {
	view.EachKey("", func(k *lifecycle.Key) bool {
		if k.Custody == lifecycle.Shared {
			adopted = append(adopted, slices.DeleteFunc(view.Versions(k.ID), func(v *lifecycle.Version) bool { return v.Provenance() != lifecycle.Adopted })...)
		}
		return true
	})
	return adopted
}

// isAdopted reports whether an object has the public key of one of the versions.
func isAdopted(versions []*lifecycle.Version, o hsm.Object) bool {
	return slices.ContainsFunc(versions, func(v *lifecycle.Version) bool { return bytes.Equal(v.Shared.SPKI, o.SPKI) })
}

func (r *Reconciler) locate(ctx context.Context, view *state.View, v *lifecycle.Version) (hsm.Object, error) {
	store, err := r.custodian()
	if err != nil {
		return hsm.Object{}, err
	}
	ctx, cancel := withDeviceTimeout(ctx)
	defer cancel()
	o, err := store.Locate(ctx, hsm.Ref{Locator: hsm.Locator(v.Object()), SPKI: v.Shared.SPKI, Alg: view.Key(v.Key).ForVersion(v.Number).Alg})
	o.SPKI = v.Shared.SPKI // the token may have no public object; the proof of possession decides
	return o, err
}

func (r *Reconciler) adopt(ctx context.Context, view *state.View, t *lifecycle.Transfer) error {
	v := view.Version(t.Key, t.Version)
	o, err := r.locate(ctx, view, v)
	if err == nil {
		err = r.bindCopy(ctx, view, v, t.CKAID, o)
	}
	if errors.Is(err, hsm.ErrMismatch) || errors.Is(err, hsm.ErrSignature) {
		return unacceptable{fmt.Errorf("%s does not match the public key", v.Object())}
	}
	if errors.Is(err, hsm.ErrDenied) || errors.Is(err, hsm.ErrNotVisible) {
		// Nothing depends on this node yet, so fail the adoption instead of retrying it.
		return unacceptable{errors.New(err.Error())}
	}
	return err
}

// checkAdopted is the inventory of one adopted instance. It returns an error if the key store did
// not answer.
func (r *Reconciler) checkAdopted(ctx context.Context, view *state.View, h holding) error {
	switch o, err := r.locate(ctx, view, h.v); {
	case err == nil:
		r.checkPresent(ctx, view, h, []hsm.Object{o})
	case isPermanent(err):
		why := printable(err.Error())
		r.setQuarantine(h.i, why)
		r.report(ctx, h, lifecycle.Lost, why)
	default:
		return err
	}
	return nil
}

// discoverAdopted makes this node a holder of the adopted keys that have appeared in its key store.
func (r *Reconciler) discoverAdopted(ctx context.Context, view *state.View, versions []*lifecycle.Version) {
	for _, v := range versions {
		if !view.MayAdopt(v, r.Ledger.NodeID()) || view.OpenTransfer(v.Key, v.Number, r.Ledger.NodeID()) != nil {
			continue
		}
		r.yieldToUrgent(ctx)
		t := lifecycle.Transfer{Key: v.Key, Version: v.Number}
		rand.Read(t.CKAID[:])
		if err := r.adopt(ctx, view, &t); err != nil && !errors.Is(err, hsm.ErrNotFound) {
			r.unreported = r.unreported || !isPermanent(err)
			r.Log.Warn("cannot adopt key", "key", v.Key, "version", v.Number, "err", err)
		}
	}
}
