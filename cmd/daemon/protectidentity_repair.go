package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Timing of watchIdentityKey.
const (
	identityKeyCheckEvery = 5 * time.Minute // while the key store is healthy and has the key
	identityKeyTimeout    = 5 * time.Minute // of one check, which may list the key store
	identityKeyGrace      = time.Minute     // before status reports a key store that cannot be read
)

var (
	errIdentityKeyGone = errors.New("the key is gone from the key store")
	errKeyPairsGone    = errors.New("key pairs are missing too")
)

// watchIdentityKey checks that the key store still has the key that the node needs for its next start.
// It replaces a lost key if that is safe, and otherwise makes status report it.
func (d *Daemon) watchIdentityKey(ctx context.Context) {
	ks, ok := d.store.(identityKeyStore)
	if !ok || ks.Driver() == hsm.DriverSoft { // a software key store derives the key from a secret in memory
		return
	}
	checked := time.Now()
	var failingSince time.Time
	for {
		background.Sleep(ctx, identityCheckEvery)
		if ctx.Err() != nil {
			return
		}
		due := !failingSince.IsZero() || !ks.Health().OK || time.Since(checked) >= identityKeyCheckEvery
		if !due || !d.files.store.Encrypts() {
			continue
		}
		err := d.repairIdentityKey(ctx, ks)
		checked = time.Now()
		if err == nil || ctx.Err() != nil {
			failingSince = time.Time{}
		} else if failingSince.IsZero() {
			failingSince = checked
		}
		d.reportIdentityKey(err, !failingSince.IsZero() && checked.Sub(failingSince) >= identityKeyGrace)
	}
}

// reportIdentityKey makes status show the result of repairIdentityKey. An error that does not prove
// a loss is shown only if it is persistent.
func (d *Daemon) reportIdentityKey(err error, persistent bool) {
	if err == nil {
		d.identityKeyTrouble.Store(nil)
		return
	}
	if !persistent && !errors.Is(err, errIdentityKeyGone) {
		return
	}
	advice := "Restore the key store. If it is permanently lost, replace the node: chancery node token --replace " + d.config.NodeName
	if errors.Is(err, errKeyPairsGone) {
		advice = "Restore the key store's backup. Otherwise run chancery node reprovision " + d.config.NodeName +
			", and do not restart the node until this problem is gone"
	}
	trouble := background.Line(err.Error(), 300) + ". " + advice
	if d.identityKeyTrouble.Swap(&trouble) == nil {
		d.log.Error("the node cannot start again without the key of its identity", "err", err, "advice", advice)
	}
}

// repairIdentityKey returns nil if ks can decrypt the secret files. If ks has lost their key, it first
// encrypts them with a new one, using the old key in memory.
//
// It does not do that while ks lacks a key pair that the cluster relies on. The operator may then still
// restore a backup of the key store, which has the old key and would erase the new one.
func (d *Daemon) repairIdentityKey(ctx context.Context, ks identityKeyStore) error {
	ctx, cancel := context.WithTimeout(ctx, identityKeyTimeout)
	defer cancel()
	keys, err := ks.IdentityKeys(ctx)
	if err != nil {
		return err
	}
	gone, err := d.files.store.NeedsOtherKeys(keys)
	for _, key := range keys {
		clear(key)
	}
	if err != nil || !gone {
		return err
	}
	if err := checkKeyPairsPresent(ctx, ks, d.node.View(), d.node.NodeID()); err != nil {
		return fmt.Errorf("%w, and %w", errIdentityKeyGone, err)
	}
	converted, err := d.encryptWithKeyOf(ctx, ks)
	if err != nil {
		return fmt.Errorf("%w, and cannot be replaced: %w", errIdentityKeyGone, err)
	}
	d.log.Warn("encrypted the node's secrets again, because the key store lost their key", "files", converted)
	return nil
}

// checkKeyPairsPresent returns errKeyPairsGone if ks lacks a key pair that no operator has given up. It
// queries ks itself, because the node's last inventory may be older than the loss.
func checkKeyPairsPresent(ctx context.Context, ks hsm.KeyStore, view *state.View, self lifecycle.NodeID) error {
	objects, err := ks.Inventory(ctx)
	if err != nil {
		return fmt.Errorf("its key pairs cannot be listed: %w", err)
	}
	present := map[lifecycle.CKAID]bool{}
	for _, o := range objects {
		present[lifecycle.CKAID(o.ID)] = true
	}
	for key, versions := range authority.LostInstances(view, self, true) {
		for _, version := range versions {
			if v := view.Version(key, version); v.Provenance() == lifecycle.Adopted { // it has another program's CKA_ID
				if err := checkAdoptedPresent(ctx, ks, view, v); err != nil {
					return err
				}
			} else if !present[view.Instance(key, version, self).CKAID] {
				return errKeyPairsGone
			}
		}
	}
	return nil
}

func checkAdoptedPresent(ctx context.Context, ks hsm.KeyStore, view *state.View, v *lifecycle.Version) error {
	custodian, ok := ks.(hsm.Custodian)
	if !ok {
		return errKeyPairsGone
	}
	_, err := custodian.Locate(ctx, hsm.Ref{Locator: hsm.Locator(v.Object()), SPKI: v.Shared.SPKI, Alg: view.Key(v.Key).ForVersion(v.Number).Alg})
	switch {
	case errors.Is(err, hsm.ErrNotFound), errors.Is(err, hsm.ErrMismatch):
		return errKeyPairsGone
	case err != nil:
		return fmt.Errorf("the adopted key %s cannot be located: %w", v.Key, err)
	}
	return nil
}
