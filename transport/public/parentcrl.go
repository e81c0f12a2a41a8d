package public

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// pathParentCRL is the pattern of wire.ParentCRLPath.
const pathParentCRL = "/parent-crl/{file}"

// parentCRL serves the CRL of an external CA. A CRL contains its own dates, so the age of the state
// does not matter.
func (c *call) parentCRL() error {
	p, path := c.Public, c.r.URL.Path
	err := c.awaitChange(path, func() (string, error) {
		row, err := findParentCRL(p.Ledger.View(), path)
		if err != nil {
			return "", err
		}
		return parentCRLETag(row), nil
	})
	if err != nil {
		return err
	}
	if err := c.awaitCRLGates(); err != nil {
		return err
	}
	row, err := findParentCRL(c.Ledger.View(), path)
	if err != nil {
		return err
	}
	c.w.Header()["Cache-Control"] = briefly
	if !c.respondIfUnchanged(parentCRLETag(row)) {
		c.body(crlType, row.DER)
	}
	return nil
}

func parentCRLETag(row *lifecycle.ParentCRL) string {
	sum := sha256.Sum256(row.DER)
	return `"` + hex.EncodeToString(sum[:16]) + `"`
}

// findParentCRL returns the CRL at a URL path, unless the node must withhold it.
func findParentCRL(v *state.View, path string) (*lifecycle.ParentCRL, error) {
	var found *lifecycle.ParentCRL
	for _, row := range v.ParentCRLs() {
		// Any CA can copy a key identifier, so the path belongs to the first one that used it.
		if row.KeyID != nil && wire.ParentCRLPath(row.KeyID) == path && (found == nil || row.First < found.First) {
			found = row
		}
	}
	if found == nil {
		return nil, wire.Errorf(wire.NotFound, "there is no path %.100q", path)
	}
	return found, checkParentCRLConfirmed(v, found)
}

// checkParentCRLConfirmed fails while a recovery holds an issuer below the CRL.
func checkParentCRLConfirmed(v *state.View, row *lifecycle.ParentCRL) error {
	if !v.AwaitsConfirmation() {
		return nil
	}
	var below []lifecycle.KeyID
	for _, ca := range v.CACerts("") {
		if slices.Contains(v.CRLsAbove(ca), row) || slices.Contains(v.FormerParentCRLs(ca, v.Clock()), row) {
			below = append(below, ca.Issuer)
		}
	}
	return transport.CheckConfirmed(v, below...)
}

// parentCRLs returns the CRLs of the external CAs above the issuers' unexpired CA certificates.
func parentCRLs(v *state.View, issuers []lifecycle.KeyID, now lifecycle.Instant) (crls []*lifecycle.ParentCRL) {
	if len(v.ParentCRLs()) == 0 { // avoids reading the links of thousands of retired CAs
		return nil
	}
	for _, issuer := range issuers {
		for _, ca := range v.CACerts(issuer) {
			for _, row := range append(v.CurrentLink(ca).ParentCRLs, v.FormerParentCRLs(ca, now)...) {
				if now <= v.RevocationDataUntil(ca) && !slices.Contains(crls, row) {
					crls = append(crls, row)
				}
			}
		}
	}
	return crls
}
