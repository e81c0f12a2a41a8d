package lifecycle

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
)

// RecoveryAdminName is the principal that has the kit's recovery key.
const RecoveryAdminName = "recovery"

// Kit identifies the keys in a cluster's offline kit. Status compares the hashes with the admins,
// backup recipients and escrow keys that a restore would need. Hashes are the hex SHA-256 of a DER
// SubjectPublicKeyInfo.
type Kit struct {
	RecoveryKeySHA256 string `cbor:"1,keyasint" json:"recovery_key_sha256"`
	BackupRecipient   string `cbor:"2,keyasint" json:"backup_recipient"`
	EscrowKeySHA256   string `cbor:"3,keyasint" json:"escrow_key_sha256"`
	RootKeySHA256     string `cbor:"4,keyasint,omitempty" json:"root_key_sha256,omitempty"` // empty if the kit has no root

	// EscrowKey is the public key of EscrowKeySHA256, as DER SubjectPublicKeyInfo. New keys are
	// escrowed to it by default. It is nil if only the hash was recorded. From Format 10 on.
	EscrowKey []byte `cbor:"5,keyasint,omitempty" json:"escrow_key,omitempty"`
}

// EscrowKey returns the public escrow key of the cluster's kit, as DER SubjectPublicKeyInfo. It returns
// nil if there is no kit, or if only the key's hash was recorded.
func (c *Cluster) EscrowKey() []byte {
	if c.Kit == nil || len(c.Kit.EscrowKey) == 0 {
		return nil
	}
	return c.Kit.EscrowKey
}

// KitIsReplaced reports whether a recovery has found that the recorded kit was replaced. That kit may
// have leaked, and stays recorded until an admin records its successor.
func (c *Cluster) KitIsReplaced() bool {
	return c.Kit != nil && slices.Contains(c.FormerKitKeys, c.Kit.RecoveryKeySHA256)
}

// SameKeys reports whether both records identify the same kit, with or without its EscrowKey.
func (k *Kit) SameKeys(other *Kit) bool {
	return k.RecoveryKeySHA256 == other.RecoveryKeySHA256 && k.BackupRecipient == other.BackupRecipient &&
		k.EscrowKeySHA256 == other.EscrowKeySHA256 && k.RootKeySHA256 == other.RootKeySHA256
}

// Check validates the form of the fields. k may be nil.
func (k *Kit) Check() error {
	if k == nil {
		return nil
	}
	hashes := []string{k.RecoveryKeySHA256, k.EscrowKeySHA256}
	if k.RootKeySHA256 != "" {
		hashes = append(hashes, k.RootKeySHA256)
	}
	for _, hash := range hashes {
		if b, err := hex.DecodeString(hash); err != nil || len(b) != sha256.Size || hex.EncodeToString(b) != hash {
			return fmt.Errorf("kit: %.80q is not a SHA-256 hash in lower-case hex", hash)
		}
	}
	if len(k.EscrowKey) > 0 && fmt.Sprintf("%x", sha256.Sum256(k.EscrowKey)) != k.EscrowKeySHA256 {
		return errors.New("kit: escrow_key_sha256 is not the hash of escrow_key")
	}
	if err := (&Backup{Recipients: []string{k.BackupRecipient}}).Check(); err != nil {
		return fmt.Errorf("kit: %w", err)
	}
	return nil
}
