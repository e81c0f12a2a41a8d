package public

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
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
	if err := c.CRLGate.CheckNode(); err != nil {
		return withheldError(err)
	}
	if err := c.StartGate.Await(c.r.Context()); err != nil {
		return withheldError(err)
	}
	v := c.Ledger.View()
	var found *lifecycle.ParentCRL
	for _, row := range v.ParentCRLs() {
		// Any CA can copy a key identifier, so the path belongs to the first one that used it.
		if row.KeyID != nil && wire.ParentCRLPath(row.KeyID) == c.r.URL.Path && (found == nil || row.First < found.First) {
			found = row
		}
	}
	if found == nil {
		return wire.Errorf(wire.NotFound, "there is no path %.100q", c.r.URL.Path)
	}
	if err := checkParentCRLConfirmed(v, found); err != nil {
		return err
	}
	sum := sha256.Sum256(found.DER)
	etag, h := `"`+hex.EncodeToString(sum[:16])+`"`, c.w.Header()
	h["Etag"], h["Cache-Control"] = []string{etag}, briefly
	if matches(c.r.Header["If-None-Match"], etag) {
		c.status = http.StatusNotModified
		c.w.WriteHeader(c.status)
		return nil
	}
	c.body(crlType, found.DER)
	return nil
}

// checkParentCRLConfirmed fails while a recovery holds an issuer below the CRL.
func checkParentCRLConfirmed(v *state.View, row *lifecycle.ParentCRL) error {
	if !v.AwaitsConfirmation() {
		return nil
	}
	var below []lifecycle.KeyID
	for _, ca := range v.CACerts("") {
		if slices.Contains(v.CRLsAbove(ca), row) {
			below = append(below, ca.Issuer)
		}
	}
	return transport.CheckConfirmed(v, below...)
}

// parentCRLs returns the CRLs of the external CAs above an issuer's unexpired CA certificates.
func parentCRLs(v *state.View, name lifecycle.KeyID, now lifecycle.Instant) (crls []*lifecycle.ParentCRL) {
	for _, issuer := range v.ChainIssuers(name, now) {
		for _, ca := range v.CACerts(issuer) {
			for _, row := range v.CRLsAbove(ca) {
				if now <= ca.NotAfter && !slices.Contains(crls, row) {
					crls = append(crls, row)
				}
			}
		}
	}
	return crls
}
