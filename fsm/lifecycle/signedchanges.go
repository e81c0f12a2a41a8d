package lifecycle

import "fmt"

// SignedChanges is the setting that decides whether Apply trusts the leader about who requested a
// change. The zero value acts as SignaturesOptional, and means that no admin of an upgraded cluster
// has chosen yet.
type SignedChanges string

// The values of the setting signed_changes.
const (
	SignaturesOptional SignedChanges = "optional"
	SignaturesRequired SignedChanges = "required"
)

// Check validates the setting.
func (s SignedChanges) Check() error {
	if s != "" && s != SignaturesOptional && s != SignaturesRequired {
		return fmt.Errorf("signed_changes must be %s or %s, got %.40q", SignaturesOptional, SignaturesRequired, string(s))
	}
	return nil
}

// RequiresSignatures reports whether Apply rejects commands without the signature of their class.
func (s Settings) RequiresSignatures() bool { return s.SignedChanges == SignaturesRequired }

// CanSignChanges reports whether the principal has a credential that can sign. The state has only
// the hash of a client certificate's key, so it assumes a supported key type.
func (p *Principal) CanSignChanges() bool { return len(p.SSHKeys)+len(p.Certs) > 0 }

// RejectedEntries describes the committed entries that lacked a valid signature. A correct leader
// proposes none, because its dry run rejects them.
type RejectedEntries struct {
	Count uint64 `cbor:"1,keyasint"`

	// The most recent entry. Its proposer chose Actor and Node, so they may be false.
	Index   uint64  `cbor:"2,keyasint"`
	Term    uint64  `cbor:"3,keyasint,omitempty"`
	At      Instant `cbor:"4,keyasint"`
	Command string  `cbor:"5,keyasint"`
	Actor   string  `cbor:"6,keyasint"`
	Node    NodeID  `cbor:"7,keyasint,omitempty"`
}
