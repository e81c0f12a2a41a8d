package command

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// SignatureItem identifies one signature without revealing it.
type SignatureItem struct {
	TBS []byte `cbor:"1,keyasint"` // SHA-256 of the signed bytes
	Sig []byte `cbor:"2,keyasint"` // SHA-256 of the signature in its released form
}

// SignatureGroup has the signatures of one request. All of them are recorded, or none.
type SignatureGroup struct {
	Key       lifecycle.KeyID `cbor:"1,keyasint"`
	Version   uint64          `cbor:"2,keyasint"`
	KID       string          `cbor:"3,keyasint"` // of the node's instance of Version
	Principal string          `cbor:"4,keyasint"`
	TokenID   string          `cbor:"5,keyasint,omitempty"` // "" = the caller used a certificate
	RequestID string          `cbor:"6,keyasint,omitempty"`
	Items     []SignatureItem `cbor:"7,keyasint"`

	Admission lifecycle.Admission `cbor:"8,keyasint,omitzero"`  // how a caller without a token was admitted; from Format 4 on
	Person    lifecycle.PersonID  `cbor:"9,keyasint,omitempty"` // who authenticated as Principal; from Format 6 on
}

func (g *SignatureGroup) check() error {
	if err := cmp.Or(checkVersion(g.Key, g.Version), checkKID(g.KID), lifecycle.CheckPrincipalName(g.Principal)); err != nil {
		return err
	}
	if g.TokenID != "" {
		if err := tokenID(g.TokenID); err != nil {
			return err
		}
	}
	if err := cmp.Or(checkAdmission(g.Admission), checkPerson(g.Person, g.Admission.PersonSub), text("request id", g.RequestID, false)); err != nil {
		return err
	}
	if len(g.Items) == 0 {
		return fmt.Errorf("a request without a signature is recorded")
	}
	if err := count("signatures of one request", len(g.Items), MaxGroupItems); err != nil {
		return err
	}
	for _, it := range g.Items {
		if len(it.TBS) != sha256.Size || len(it.Sig) != sha256.Size {
			return fmt.Errorf("a signature is recorded without the SHA-256 of what was signed and of itself")
		}
	}
	return nil
}

// RecordSignatures records signatures before they are released, those of each request only if
// its right to sign still exists in this entry. A node proposes it. It has no request id: a
// repetition records the signatures again, but they are released only once.
type RecordSignatures struct {
	Node   lifecycle.NodeID `cbor:"1,keyasint"` // whose instances signed them
	Groups []SignatureGroup `cbor:"2,keyasint"`
}

func (*RecordSignatures) Kind() Kind { return KindRecordSignatures }

func (c *RecordSignatures) Check() error {
	if err := lifecycle.CheckNodeID(c.Node); err != nil {
		return err
	}
	if len(c.Groups) == 0 {
		return fmt.Errorf("no signatures are recorded")
	}
	if err := count("requests", len(c.Groups), MaxGroups); err != nil {
		return err
	}
	for i := range c.Groups {
		if err := c.Groups[i].check(); err != nil {
			return err
		}
	}
	return nil
}

// checkKID validates an RFC 7638 SHA-256 thumbprint.
func checkKID(kid string) error {
	if raw, err := base64.RawURLEncoding.Strict().DecodeString(kid); err != nil || len(raw) != sha256.Size {
		return fmt.Errorf("kid %q is not the base64url of a SHA-256", kid)
	}
	return nil
}

func (c *RecordSignatures) format() uint64 {
	if slices.ContainsFunc(c.Groups, func(g SignatureGroup) bool { return g.Admission.PersonSub != "" }) {
		return Format7
	}
	return format6If(slices.ContainsFunc(c.Groups, func(g SignatureGroup) bool { return g.Person != "" }))
}
