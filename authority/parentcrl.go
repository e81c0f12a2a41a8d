package authority

import (
	"bytes"
	"context"
	"fmt"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// ImportParentCRL stores the CRL of an external CA above an issuer. The CRL must be valid now,
// because verifiers reject every certificate below a CRL that is not.
func (s *Service) ImportParentCRL(ctx context.Context, req Request, body *command.ImportParentCRL) (Result, error) {
	r, err := s.change(ctx, req, access.IssuerEdit, body.Issuer, func(v *state.View) (command.Body, []command.RowRef, error) {
		if _, err := FindIssuer(v, string(body.Issuer)); err != nil {
			return nil, nil, err
		}
		switch crl, err := lifecycle.ReadCRL(body.CRL); {
		case err != nil:
			return nil, nil, Refuse(state.Invalid, "openssl crl -in FILE -noout -text", "%v", err)
		case crl.ThisUpdate > s.Now().Add(lifecycle.Minute):
			return nil, nil, Refuse(state.Invalid, "check the clock of the machine that signed it", "the CRL is not valid before %s", crl.ThisUpdate)
		case crl.NextUpdate < s.Now():
			return nil, nil, Refuse(state.Invalid, "have the parent sign a new CRL", "the CRL expired at %s", crl.NextUpdate)
		}
		return body, nil, nil
	})
	if err == nil {
		r.Warnings = reportedCAWarnings(s.View(), req.Caller.Principal, body.CRL)
	}
	return r, err
}

// reportedCAWarnings lists the unrevoked CA keys that have a certificate which an accepted CRL reports
// as compromised. It omits those that the principal may not read.
func reportedCAWarnings(v *state.View, principal string, der []byte) (warnings []string) {
	crl, _ := lifecycle.ReadCRL(der) // Apply has parsed it
	compromised := map[lifecycle.RawSerial]bool{}
	for _, entry := range crl.Entries {
		compromised[entry.Serial] = entry.Reason.IsCompromise()
	}
	for _, ca := range v.CACerts("") {
		pair := v.UnrevokedKeyPair(ca.KID)
		if pair == nil || !access.Decide(v.Principal(principal), access.KeyRead, ca.Issuer).Allowed {
			continue
		}
		links, err := v.CALinks(ca)
		if err != nil {
			return append(warnings, unknownKeysWarning(err))
		}
		for _, link := range links {
			own := link.Own()
			if !compromised[own.ID.Serial] {
				continue
			}
			if cert, err := lifecycle.ReadCertificate(own.DER); err == nil && bytes.Equal(cert.Issuer, crl.Issuer) {
				warnings = append(warnings, fmt.Sprintf("the CRL reports certificate %s of %s as compromised, and the import does not revoke that key: %s",
					own.ID.Serial, health.KeyPairName(v, pair), health.RevokeCompromisedHint(v, pair)))
			}
		}
	}
	return warnings
}
