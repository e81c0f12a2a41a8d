package command

import (
	"cmp"
	"errors"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// OfferTestCertificates starts a test. From this entry on, probes are given these unused spares. Only the
// leader itself proposes it.
type OfferTestCertificates struct {
	Serials []lifecycle.Serial `cbor:"1,keyasint"`
}

// Kind implements Body.
func (*OfferTestCertificates) Kind() Kind { return KindOfferTestCertificates }

// Check implements Body.
func (c *OfferTestCertificates) Check() error { return checkSerials(c.Serials) }

// RevokeTestCertificates revokes offered spares to complete a test, or certificates whose test identity
// has ended. Only the leader itself proposes it.
type RevokeTestCertificates struct {
	Serials []lifecycle.Serial `cbor:"1,keyasint"`

	// Suspended revokes all of them because their test identity is suspended. Apply cannot check that,
	// because it does not evaluate profiles. From Format 10 on.
	Suspended bool `cbor:"2,keyasint,omitempty" json:",omitempty"`
}

func (c *RevokeTestCertificates) format() uint64 { return format10If(c.Suspended) }

// Kind implements Body.
func (*RevokeTestCertificates) Kind() Kind { return KindRevokeTestCertificates }

// Check implements Body.
func (c *RevokeTestCertificates) Check() error { return checkSerials(c.Serials) }

// checkTest requires that a test certificate claims no caller's credential, and renews nothing.
func (it *IssueItem) checkTest() error {
	if it.Test == lifecycle.NotForTests {
		return nil
	}
	credential := cmp.Or(it.TokenID, it.RequestID, string(it.Source), string(it.Person), it.Admission.IDP)
	if it.Test > lifecycle.TestReserve || it.Profile != lifecycle.ProfileTest || credential != "" || it.Replaces != nil {
		return errors.New("a test certificate has a known use, its own profile, no caller and no predecessor")
	}
	return lifecycle.CheckName("consumer", it.Requester)
}
