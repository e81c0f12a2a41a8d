package lifecycle

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// Kit identifies the keys in a cluster's offline kit. It grants nothing: status compares it with the
// admins, backup recipients and escrow keys that a restore would need. Hashes are the hex SHA-256 of a
// DER SubjectPublicKeyInfo.
type Kit struct {
	RecoveryKeySHA256 string `cbor:"1,keyasint" json:"recovery_key_sha256"`
	BackupRecipient   string `cbor:"2,keyasint" json:"backup_recipient"`
	EscrowKeySHA256   string `cbor:"3,keyasint" json:"escrow_key_sha256"`
	RootKeySHA256     string `cbor:"4,keyasint,omitempty" json:"root_key_sha256,omitempty"` // empty if the kit has no root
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
	if err := (&Backup{Recipients: []string{k.BackupRecipient}}).Check(); err != nil {
		return fmt.Errorf("kit: %w", err)
	}
	return nil
}
