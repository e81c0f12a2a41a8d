package command

import (
	"crypto/sha256"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// SaltBytes is the length of IssueItem.Salt, which makes a bound serial number unpredictable.
const SaltBytes = 16

// boundFields are the fields of an IssueItem that determine which revocations end the certificate's
// renewals. Their encoding must never change, because Apply compares its hash with serial numbers.
type boundFields struct {
	_             struct{} `cbor:",toarray"`
	Salt          []byte
	At            lifecycle.Instant
	Requester     string
	Profile       string
	TokenID       string
	Source        lifecycle.Source
	Person        lifecycle.PersonID
	Admission     lifecycle.Admission
	Replaces      *lifecycle.Serial
	ByCertificate bool
}

// BoundSerial returns a serial number that ends in a hash of the item's salt, requester, profile,
// credential and person. The CA's signature then covers them. The hash has 64 bits, because a leader
// could try enough false values to match the 40 bits of the tag.
func (it *IssueItem) BoundSerial(at lifecycle.Instant) lifecycle.Serial {
	sum := sha256.Sum256(Marshal(&boundFields{Salt: it.Salt, At: at, Requester: it.Requester, Profile: it.Profile, TokenID: it.TokenID,
		Source: it.Source, Person: it.Person, Admission: it.Admission, Replaces: it.Replaces, ByCertificate: it.ByCertificate}))
	return it.tagAsBound(lifecycle.NewSerial(at, [13]byte(sum[:13])))
}

// tagAsBound omits the names for SSH. Released nodes do not tag SSH certificates, so a tag that a
// false name invalidates would make the certificate look like one of theirs.
func (it *IssueItem) tagAsBound(s lifecycle.Serial) lifecycle.Serial {
	if it.SSH() {
		return s.TaggedAsBound("", "")
	}
	return s.TaggedAsBound(it.Requester, it.Profile)
}

// HasBoundSerial reports whether the item's serial number has the tag of BoundSerial. The other fields
// may have been altered since.
func (it *IssueItem) HasBoundSerial() bool { return it.Serial == it.tagAsBound(it.Serial) }
