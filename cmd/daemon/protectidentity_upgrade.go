package daemon

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Timing of encryptIdentityLater and watchIdentityKey.
const (
	identityCheckEvery = 10 * time.Second
	identityRetry      = 10 * time.Minute
)

// encryptIdentityLater encrypts the plaintext identity of an existing node, as soon as
// mayEncryptIdentity allows it. The node keeps serving meanwhile.
func (d *Daemon) encryptIdentityLater(ctx context.Context) {
	if !d.awaitsEncryption() {
		return
	}
	reports := func() []cluster.Report { return d.node.Survey(ctx).Reports }
	for ctx.Err() == nil {
		if !mayEncryptIdentity(d.node.View().Cluster(), reports) {
			background.Sleep(ctx, identityCheckEvery)
			continue
		}
		err := d.encryptIdentity(ctx)
		if err == nil || ctx.Err() != nil {
			d.identityTrouble.Store(nil)
			d.identitySettled.Store(err == nil)
			return
		}
		d.log.Warn("encrypt the node's secrets", "err", err)
		d.identityTrouble.Store(new(background.Line(err.Error(), 300) + ". To leave it in plaintext, set protect_identity = false under [keystore]"))
		background.Sleep(ctx, identityRetry)
	}
}

// awaitsEncryption reports whether the identity is in plaintext until encryptIdentityLater succeeds.
func (d *Daemon) awaitsEncryption() bool {
	return d.config.protectsIdentityByDefault() && !d.identitySettled.Load() && !d.files.store.Encrypts()
}

// mayEncryptIdentity reports whether a node may start to depend on its key store. A downgrade must no
// longer be possible, and a backup must exist, because losing all key stores would then lose all nodes.
func mayEncryptIdentity(c *lifecycle.Cluster, reports func() []cluster.Report) bool {
	if c == nil || c.Format < command.Format10 || c.Settings.Backup == nil {
		return false
	}
	return slices.ContainsFunc(reports(), func(r cluster.Report) bool { return r.BackupMS != 0 })
}

// encryptIdentity encrypts the secret files of a running node, unless its key store cannot hold a key.
func (d *Daemon) encryptIdentity(ctx context.Context) error {
	ks, ok := d.store.(identityKeyStore)
	if !ok {
		return nil
	}
	converted, err := d.encryptWithKeyOf(ctx, ks)
	if errors.Is(err, hsm.ErrNoNotes) {
		d.log.Info("the node's secrets stay in plaintext, because the key store cannot hold a key for them", "reason", err)
		return nil
	}
	if err == nil {
		d.log.Info("encrypted the node's secrets; earlier copies of data_dir still expose them", "files", converted)
	}
	return err
}

// identityKeyStore is a key store that may hold an identity encryption key.
type identityKeyStore interface {
	hsm.KeyStore
	hsm.IdentityKeeper
}

// encryptWithKeyOf encrypts the secret files with the identity key of ks, which it creates if
// necessary. It returns the files that it rewrote.
func (d *Daemon) encryptWithKeyOf(ctx context.Context, ks identityKeyStore) ([]identity.SecretFile, error) {
	if err := ks.CreateIdentityKey(ctx); err != nil {
		return nil, err
	}
	if ks.Driver() == hsm.DriverPKCS11 {
		syscall.Sync() //nolint:errcheck,nolintlint // as in unlock; it returns no error on Linux
	}
	keys, err := ks.IdentityKeys(ctx)
	if err != nil {
		return nil, err
	}
	converted, err := d.files.store.StartEncrypting(keys)
	for _, key := range keys {
		clear(key)
	}
	return converted, err
}
