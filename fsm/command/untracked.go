package command

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// UntrackedItem revokes a certificate that has no row. The proposer has verified that the CA
// key signed it.
type UntrackedItem struct {
	ID           lifecycle.UntrackedID     `cbor:"1,keyasint" json:"id"`
	Reason       lifecycle.Reason          `cbor:"2,keyasint" json:"reason"`
	At           lifecycle.Instant         `cbor:"3,keyasint,omitempty" json:"at"` // the original date of a restored revocation; 0 = now
	InvalidityAt lifecycle.Instant         `cbor:"4,keyasint,omitempty" json:"invalidity_at,omitempty"`
	Comment      string                    `cbor:"5,keyasint,omitempty" json:"comment,omitempty"`
	NotAfter     lifecycle.Instant         `cbor:"6,keyasint,omitempty" json:"not_after,omitempty"`   // 0 = unknown
	SPKIHash     []byte                    `cbor:"7,keyasint,omitempty" json:"spki_hash,omitempty"`   // nil = unknown
	Scope        lifecycle.CompromiseScope `cbor:"8,keyasint,omitempty" json:"scope,omitempty"`       // only for a compromise
	Requester    string                    `cbor:"9,keyasint,omitempty" json:"requester,omitempty"`   // required for ScopeRequester
	SSHKey       []byte                    `cbor:"10,keyasint,omitempty" json:"ssh_key,omitempty"`    // the public key, for the KRL to list after a compromise
	SSHKeyID     []byte                    `cbor:"11,keyasint,omitempty" json:"ssh_key_id,omitempty"` // the KRL lists it in place of the serial number 0

	// Series extends the report of a compromised key to the renewals that the key has obtained. From Format 10 on.
	Series bool `cbor:"12,keyasint,omitempty" json:"series,omitempty"`

	Person lifecycle.PersonID `cbor:"-" json:"-"` // of a reapplied withdrawal; only Apply sets it
}

// Limits of an UntrackedItem.
const (
	maxSSHKeyBytes   = 4096 // twice the largest RSA key of OpenSSH
	maxSSHKeyIDBytes = 1024
)

func (it *UntrackedItem) check() error {
	if it.SPKIHash != nil {
		if err := hash("SPKI hash", it.SPKIHash); err != nil {
			return err
		}
	}
	switch key := sha256.Sum256(it.SSHKey); {
	case it.Scope > lifecycle.ScopeCluster, it.Scope != lifecycle.ScopeUnset && !it.Reason.IsCompromise():
		return fmt.Errorf("scope %d is not valid for reason %.40q", it.Scope, it.Reason)
	case len(it.SSHKey) > 0 && !bytes.Equal(key[:], it.SPKIHash):
		return errors.New("the SSH key does not match its hash")
	case bytes.IndexByte(it.SSHKeyID, 0) >= 0: // OpenSSH would reject the whole KRL
		return errors.New("an SSH key ID must not contain a NUL byte")
	}
	_, err := lifecycle.ParseReason(string(it.Reason))
	return cmp.Or(err, checkUntrackedID(it.ID), checkDates(it.At, it.InvalidityAt, it.NotAfter), text("comment", it.Comment, false),
		text("requester", it.Requester, it.Scope == lifecycle.ScopeRequester),
		size("SSH key", len(it.SSHKey), 0, maxSSHKeyBytes), size("SSH key ID", len(it.SSHKeyID), 0, maxSSHKeyIDBytes))
}

func checkUntrackedID(id lifecycle.UntrackedID) error {
	return cmp.Or(checkKID(id.KID), id.Serial.Check())
}

func checkDates(dates ...lifecycle.Instant) error {
	for _, at := range dates {
		if at < 0 || at > MaxInstant {
			return fmt.Errorf("dates must be between 1970 and 9999, got %s", at)
		}
	}
	return nil
}
