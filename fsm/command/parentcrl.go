package command

import (
	"cmp"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// MaxParentCRLBytes allows about 1,200 entries. The state stores every imported CRL in a withdrawal
// record, and an offline CA revokes only a few CAs.
const MaxParentCRLBytes = 64 << 10

// ImportParentCRL stores the CRL of a CA outside the cluster that is above an external issuer, and
// revokes the CA certificates that the CRL lists. Apply verifies the CRL's signature.
type ImportParentCRL struct {
	Issuer  lifecycle.KeyID `cbor:"1,keyasint"`
	CRL     []byte          `cbor:"2,keyasint"` // DER
	Comment string          `cbor:"3,keyasint,omitempty"`
}

// Kind implements Body.
func (*ImportParentCRL) Kind() Kind { return KindImportParentCRL }

// Check implements Body.
func (c *ImportParentCRL) Check() error {
	return cmp.Or(lifecycle.CheckName("issuer", string(c.Issuer)), size("the CRL", len(c.CRL), 1, MaxParentCRLBytes), text("comment", c.Comment, false))
}

func (c *ImportParentCRL) statement(in *intentLines) {
	in.text("issuer", string(c.Issuer))
	in.text("crl-sha256", sha256Hex(c.CRL))
	in.text("comment", c.Comment)
}

func (c *ImportParentCRL) target() (lifecycle.KeyID, []uint64) { return c.Issuer, nil }
