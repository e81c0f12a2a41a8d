package authority

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A crlReport has the serial numbers that an imported CRL reports as compromised. An import revokes no key,
// so it warns about each unrevoked key pair that has such a certificate, if the caller may read the key.
type crlReport struct {
	view    *state.View
	caller  *lifecycle.Principal
	serials map[lifecycle.RawSerial]bool
}

func newCRLReport(v *state.View, principal string, entries []lifecycle.CRLEntry) crlReport {
	r := crlReport{view: v, caller: v.Principal(principal), serials: map[lifecycle.RawSerial]bool{}}
	for _, entry := range entries {
		if entry.Reason.IsCompromise() {
			r.serials[entry.Serial] = true
		}
	}
	return r
}

// parentCRLWarnings returns the warnings for an accepted CRL of an external CA.
func parentCRLWarnings(v *state.View, principal string, der []byte) []string {
	crl, _ := lifecycle.ReadCRL(der) // Apply has parsed it
	return newCRLReport(v, principal, crl.Entries).caWarnings(func(own state.LinkCert) bool {
		cert, err := lifecycle.ReadCertificate(own.DER)
		return err == nil && bytes.Equal(cert.Issuer, crl.Issuer)
	})
}

// importedCRLWarnings returns the warnings for an accepted batch of an imported CA's CRL.
func importedCRLWarnings(v *state.View, principal string, batch *command.ImportCRL) []string {
	ca := v.CACert(batch.Issuer, lifecycle.ImportedVersion, "")
	if ca == nil {
		return nil
	}
	r := newCRLReport(v, principal, batch.Entries)
	warnings := r.caWarnings(func(own state.LinkCert) bool { return own.ID.KID == ca.KID })
	for _, entry := range batch.Entries {
		serial, ok := lifecycle.SerialOf(entry.Serial.Bytes())
		if !ok || !r.serials[entry.Serial] {
			continue
		}
		row, err := v.Certificate(serial)
		if err != nil {
			return append(warnings, unknownKeysWarning(err))
		}
		if row != nil && row.IssuerKID == ca.KID && row.Instance != "" { // a code or timestamp certificate
			warnings = r.appendWarning(warnings, entry.Serial, row.Instance)
		}
	}
	return warnings
}

// caWarnings returns the warnings about CA keys. covers reports whether the CRL's signer issued a certificate.
func (r crlReport) caWarnings(covers func(state.LinkCert) bool) (warnings []string) {
	if len(r.serials) == 0 {
		return nil
	}
	for _, ca := range r.view.CACerts("") {
		links, err := r.view.CALinks(ca)
		if err != nil {
			return append(warnings, unknownKeysWarning(err))
		}
		for _, link := range links {
			if own := link.Own(); r.serials[own.ID.Serial] && covers(own) {
				warnings = r.appendWarning(warnings, own.ID.Serial, ca.KID)
			}
		}
	}
	return slices.Compact(warnings)
}

func (r crlReport) appendWarning(warnings []string, serial lifecycle.RawSerial, kid string) []string {
	pair := r.view.UnrevokedKeyPair(kid)
	if pair == nil || !access.Decide(r.caller, access.KeyRead, pair.Key).Allowed {
		return warnings
	}
	return append(warnings, fmt.Sprintf("the CRL reports certificate %s of %s as compromised, and the import does not revoke that key: %s",
		serial, health.KeyPairName(r.view, pair), health.RevokeCompromisedHint(r.view, pair)))
}
