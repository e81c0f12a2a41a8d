package authority

import (
	"context"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// existingCA validates the CA that a spec imports or adopts. It returns nil for a new CA.
func (spec *IssuerSpec) existingCA(now lifecycle.Instant) (*pki.ExistingCA, error) {
	switch sharing := spec.Key.Sharing; {
	case sharing == nil || len(sharing.PublicKey) == 0:
		if spec.CRL != nil || spec.NoCRL {
			return nil, Refuse(state.Invalid, "", "crl and no_crl apply only to an existing CA")
		}
		return nil, nil
	case (spec.CRL != nil) == spec.NoCRL:
		return nil, Refuse(state.Invalid, "add --crl FILE, or --no-crl if it has never revoked a certificate", "an existing CA requires exactly one of crl and no_crl")
	}
	ca, err := pki.CheckExistingCA(spec.Key.Sharing.Chain, now)
	if err != nil {
		return nil, Refuse(state.Invalid, "", "%v", err)
	}
	return ca, nil
}

// DefaultTerms returns the settings of the issuer if the spec has none.
func (spec *IssuerSpec) DefaultTerms(now lifecycle.Instant) lifecycle.IssuerTerms {
	if ca, _ := spec.existingCA(now); ca != nil { // CreateIssuer reports the error
		return ca.Terms(spec.Key.Name)
	}
	return lifecycle.DefaultIssuerTerms(lifecycle.IssuerKind(spec.Kind), spec.Key.Name)
}

// planImport adds an existing CA to the command that creates its issuer.
func planImport(v *state.View, c *command.CreateIssuer, ca *pki.ExistingCA, crl *lifecycle.ImportedCRL) error {
	fixed := ca.Terms(string(c.Key.Name))
	fixed.PathLen = c.Terms.PathLen // the cluster can enforce a smaller one
	if !state.SameCertifiedTerms(fixed, c.Terms) {
		return Refuse(state.Invalid, "create an issuer below it to set them", "an existing CA keeps its certificate, so its subject, validity and name constraints cannot be set")
	}
	c.Imported = &lifecycle.ImportedCA{Subject: fixed.CommonName, MaxPathLen: ca.MaxPathLen, CRL: crl}
	if name := ca.Cert.Subject.CommonName; name != "" && lifecycle.Printable(name) {
		c.Imported.Subject = name
	}
	c.Key.Sharing.Chain = [][]byte{ca.Cert.Raw}
	for _, above := range ca.Above {
		c.Key.Sharing.Chain = append(c.Key.Sharing.Chain, above.Raw)
	}
	parent, err := signingCA(v, ca.Cert)
	if parent != nil && ca.Kind() == lifecycle.ExternalIssuer {
		c.Imported.ParentKID = parent.KID
		c.Imported.MaxPathLen = max(0, min(ca.MaxPathLen, v.Issuer(parent.Issuer).PathLen-1))
		c.Terms.PathLen = min(c.Terms.PathLen, c.Imported.MaxPathLen)
	}
	return err
}

// ImportCRL adds a batch of revocations to an imported CA. A batch can only add revocations, so the
// leader relies on the client to verify the CRL, except as described at NeedsCRLFile.
func (s *Service) ImportCRL(ctx context.Context, req Request, batch *command.ImportCRL) (Result, error) {
	return s.ImportCRLWithPart(ctx, req, batch, nil)
}

// ImportCRLWithPart is ImportCRL for a request that may also contain a part of the CRL file.
func (s *Service) ImportCRLWithPart(ctx context.Context, req Request, batch *command.ImportCRL, part *CRLPart) (Result, error) {
	defer func() { s.approvedCRLs.evict(s.View()) }()
	return s.change(ctx, req, permission.IssuerEdit, batch.Issuer, func(v *state.View) (command.Body, []command.RowRef, error) {
		return batch, nil, s.approvedCRLs.check(v, batch, part, s.Now())
	})
}
