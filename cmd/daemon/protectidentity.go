package daemon

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/remote"
	"github.com/chancery-project/chancery/cluster/identity"
)

// ErrIdentityUnavailable is returned when the node's identity needs a key from the key store, and
// the key store cannot be opened or lacks that key.
var ErrIdentityUnavailable = errors.New("the node's identity is protected by its key store")

var errNoIdentityKey = errors.New("keystore.protect_identity: this token cannot store data objects: remove the setting")

// identityUnavailable adds the next step to the reason why the identity cannot be decrypted.
func (c *Config) identityUnavailable(cause error) error {
	if errors.Is(cause, hsm.ErrLocked) {
		return cause // it already specifies the fix
	}
	if !founded(c.DataDir) {
		return &identityError{cause, "A new node needs its key store to encrypt its identity, so fix that and retry. To do without encryption, set protect_identity = false under [keystore]"}
	}
	restore := "Connect the node's PKCS#11 token"
	switch c.KeyStore.Driver {
	case hsm.DriverSoft:
		restore = "Restore the node's key_file or passphrase_file"
	case hsm.DriverAWSKMS:
		restore = "Restore the node's access to its identity key in AWS KMS"
	}
	return &identityError{cause, fmt.Sprintf("%s and retry. If it is permanently lost, replace the node: chancery node token --replace %s. "+
		"If the cluster has no other node left, run chancery restore", restore, c.NodeName)}
}

// identityError is an ErrIdentityUnavailable.
type identityError struct {
	cause  error
	advice string
}

func (e *identityError) Error() string {
	return fmt.Sprintf("%v: %v. %s", ErrIdentityUnavailable, e.cause, e.advice)
}

func (e *identityError) Unwrap() []error { return []error{ErrIdentityUnavailable, e.cause} }

// protectsIdentityByDefault reports whether protect_identity is on only because nothing sets it. The
// node then accepts a key store that cannot encrypt, and an existing node waits; see encryptIdentityLater.
func (c *Config) protectsIdentityByDefault() bool {
	return c.KeyStore.ProtectIdentity && c.identityUnset
}

// identityNeedsKeyStore reports whether secret files are encrypted, or are about to be.
func (p *nodeFiles) identityNeedsKeyStore(c Config) (bool, error) {
	encrypted, _, err := p.store.ListSecrets()
	waits := c.protectsIdentityByDefault() && founded(p.dir.Root())
	return len(encrypted) > 0 || (c.KeyStore.ProtectIdentity && !waits), err
}

// unlock gives p.store the identity encryption keys from ks. If protect_identity is set, it creates
// a key to encrypt with, unless files depend on a key that ks lacks.
func (p *nodeFiles) unlock(ctx context.Context, c Config, ks hsm.KeyStore) error {
	keeper, ok := ks.(hsm.IdentityKeeper)
	encrypted, _, err := p.store.ListSecrets()
	if err != nil {
		return err
	}
	optional := c.protectsIdentityByDefault() && len(encrypted) == 0
	if !ok && optional {
		return nil
	}
	if !ok {
		return errNoIdentityKey
	}
	isToken, known := ks.Driver() == hsm.DriverPKCS11, 0
	if len(encrypted) > 0 || !c.KeyStore.ProtectIdentity {
		// On a token, the files may depend on a public object, which must not encrypt new secrets.
		if known, err = p.loadIdentityKeys(ctx, c, ks, encrypted); err != nil || !c.KeyStore.ProtectIdentity || !isToken {
			return err
		}
	}
	switch err := keeper.CreateIdentityKey(ctx); {
	case err != nil && known > 0:
		return nil // the key in use is better than plaintext; keystore check reports a public one
	case optional && (errors.Is(err, hsm.ErrNoNotes) || errors.Is(err, hsm.ErrDenied)):
		return nil // encryptIdentityLater tries again, and status reports a denial
	case errors.Is(err, hsm.ErrNoNotes):
		return fmt.Errorf("%w: %w", errNoIdentityKey, err)
	case err != nil:
		return c.identityUnavailable(err)
	}
	n, err := p.loadIdentityKeys(ctx, c, ks, encrypted)
	if isToken && n > known {
		// Software tokens do not sync their files. The key must be durable before anything is
		// encrypted with it.
		syscall.Sync()
	}
	return err
}

// loadIdentityKeys gives p.store the keys that ks has, checks that they decrypt the encrypted files,
// and returns their number. It does not change ks.
func (p *nodeFiles) loadIdentityKeys(ctx context.Context, c Config, ks hsm.KeyStore, encrypted []identity.SecretFile) (int, error) {
	keeper, ok := ks.(hsm.IdentityKeeper)
	if !ok {
		return 0, errNoIdentityKey
	}
	keys, err := keeper.IdentityKeys(ctx)
	if err != nil {
		return 0, c.identityUnavailable(err)
	}
	wrongStore := c.identityUnavailable(fmt.Errorf("key store %q does not have the key that encrypted %s", ks.Health().Token, p.dir.Identity()))
	if len(keys) == 0 {
		return 0, wrongStore
	}
	p.store, err = p.store.WithKeys(keys, c.KeyStore.ProtectIdentity)
	for _, key := range keys {
		clear(key)
	}
	if err != nil || len(encrypted) == 0 {
		return len(keys), err
	}
	// Other errors are reported when the file is used.
	secret, err := p.store.ReadSecret(encrypted[0])
	clear(secret)
	if errors.Is(err, identity.ErrEncrypted) {
		return 0, wrongStore
	}
	return len(keys), nil
}

// unlockOffline is unlock for a command that has not opened the key store. It does not touch the key
// store unless the identity needs it.
func (p *nodeFiles) unlockOffline(c Config, clusterID string) (err error) {
	if needed, err := p.identityNeedsKeyStore(c); err != nil || !needed {
		return err
	}
	// The driver may wait for minutes, and only its warnings say why.
	level := "warn"
	if c.KeyStore.Driver == hsm.DriverSoft && c.identityUnset {
		level = "error" // it never waits, and the server logs its warning
	}
	log, err := newLogger(Log{Level: level, Format: c.Log.Format})
	if err != nil {
		return err
	}
	ctx := context.Background() // the driver has its own timeouts
	ks, err := c.openKeyStore(ctx, p.dir.Keys(), clusterID, remote.Open, log)
	if err != nil {
		return c.identityUnavailable(err)
	}
	defer func() { err = errors.Join(err, ks.Close()) }()
	return p.unlock(ctx, c, ks)
}

// openKeyStoreAndIdentity opens the key store, loads the identity, and encrypts or decrypts the
// secret files to match protect_identity. The running server no longer needs the key store for them.
func (d *Daemon) openKeyStoreAndIdentity(ctx context.Context) error {
	c, p := d.config, d.files
	protected, err := p.identityNeedsKeyStore(c)
	if err != nil {
		return err
	}
	d.store, err = c.awaitKeyStore(ctx, d.log,
		func(open openRemote) (hsm.KeyStore, error) {
			ks, err := c.openKeyStore(ctx, p.dir.Keys(), p.member.ClusterID, open, d.log)
			if err != nil && protected {
				return nil, c.identityUnavailable(err)
			}
			return ks, err
		},
		func(ks hsm.KeyStore) error {
			if !protected {
				return nil // the node can serve while its token is absent
			}
			return p.unlock(ctx, c, ks)
		})
	if err != nil {
		return err
	}
	if err := p.loadIdentity(); err != nil {
		return err
	}
	if err := p.writeOwnerProof(); err != nil { // the next start tries again
		d.log.Warn("a recovery could not authenticate the revocations in this data directory", "err", err)
	}
	if !protected {
		return nil
	}
	switch converted, err := p.store.ConvertSecrets(); {
	case err != nil:
		return fmt.Errorf("apply keystore.protect_identity: %w", err)
	case len(converted) == 0:
	case c.KeyStore.ProtectIdentity:
		d.log.Info("encrypted the node's secrets; earlier copies of data_dir still expose them", "files", converted)
	default:
		d.log.Warn("decrypted the node's secrets, because keystore.protect_identity is off", "files", converted)
	}
	return nil
}
