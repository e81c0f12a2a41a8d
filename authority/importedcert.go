package authority

import (
	"bytes"
	"context"
	"fmt"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// AuthorizeImport allows the batches of a certificate import. It is the only step of the import
// that callers sign and that approvers approve.
func (s *Service) AuthorizeImport(ctx context.Context, req Request, c *command.AuthorizeImport) (Result, error) {
	return s.change(ctx, req, permission.IssuerEdit, c.Issuer, func(v *state.View) (command.Body, []command.RowRef, error) {
		_, _, lines, _ := command.IntentOf(c)
		digest := command.IntentDigest(lines)
		for _, p := range v.Proposals() {
			waiting := !p.Status.Ended() && p.ExpiresAt > s.Now() && p.Epoch == v.Cluster().Epoch
			if waiting && p.IntentDigest == digest && req.BreakGlass == "" && !req.DryRun {
				return nil, nil, Refuse(state.ApprovalRequired, "chancery proposal show "+p.ID, "the import of these certificates is waiting for proposal %s", p.ID)
			}
		}
		return c, nil, nil
	})
}

// ImportCertificates verifies and records one batch of an authorized import.
func (s *Service) ImportCertificates(ctx context.Context, req Request, c *command.ImportCertificates) (Result, error) {
	return s.change(ctx, req, permission.IssuerEdit, c.Issuer, func(v *state.View) (command.Body, []command.RowRef, error) {
		if err := c.Check(); err != nil {
			return nil, nil, Refuse(state.Invalid, "", "%v", err)
		}
		row := v.CACert(c.Issuer, lifecycle.ImportedVersion, "")
		if row == nil || !v.Issuer(c.Issuer).IsImported(row.Version) {
			return c, nil, nil // the dry run has the error
		}
		ca, err := userinput.ParseCertificate(row.DER)
		if err != nil {
			return nil, nil, fmt.Errorf("parse the CA certificate of %s: %w", c.Issuer, err)
		}
		for i, der := range c.Certificates {
			switch cert, err := userinput.ParseCertificate(der); {
			case err != nil:
				return nil, nil, Refuse(state.Invalid, "", "certificate %d: %v", i+1, err)
			case !pki.SignedBy(cert, ca):
				return nil, nil, Refuse(state.Invalid, "", "the imported key of %s did not sign the certificate %s", c.Issuer, userinput.Described(cert))
			case bytes.Equal(cert.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo):
				return nil, nil, Refuse(state.Invalid, "", "certificate %d is the CA's own certificate", i+1)
			}
		}
		return c, nil, nil
	})
}

// PresentImported returns an imported certificate in the form in which it is revoked or released.
func PresentImported(v *state.View, c *state.Imported) (PresentedCertificate, error) {
	cert, err := userinput.ParseCertificate(c.DER)
	if err != nil {
		return PresentedCertificate{}, fmt.Errorf("parse imported certificate %s: %w", c.ID.Serial, err)
	}
	return PresentedCertificate{Cert: cert, Issuer: v.CACertByKID(c.ID.KID).Issuer, ID: c.ID}, nil
}
