package softkey

import (
	"context"
	"crypto/sha256"

	"github.com/chancery-project/chancery/authority/hsm"
)

var _ hsm.IdentityKeeper = (*Store)(nil)

// IdentityKeys implements hsm.IdentityKeeper. The key is derived from the key file or passphrase,
// because the store's own files are in the data directory. The derivation must never change.
func (s *Store) IdentityKeys(context.Context) ([][]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, hsm.ErrClosed
	}
	ring := keyring{kind: s.ring.kind}
	ring.use(s.ring.secret)
	if s.ring.clean != nil {
		ring.use(s.ring.clean)
	}
	salt := sha256.Sum256([]byte("chancery-identity-key/1\n" + s.clusterID))
	d := derivation{kind: ring.kind, salt: [saltSize]byte(salt[:saltSize])}
	if d.kind == fromPassphrase {
		d.passes, d.memoryKiB, d.lanes = 3, 64<<10, 2
	}
	key, err := ring.derive(d)
	if err != nil {
		return nil, err
	}
	return [][]byte{key.secret[:]}, nil
}

// CreateIdentityKey implements hsm.IdentityKeeper. A derived key always exists.
func (s *Store) CreateIdentityKey(context.Context) error { return nil }
